//! The core and the crate of profiles keep their shape: imports run one way.

use std::path::{Path, PathBuf};

/// Each module may import only from those before it.
const CORE_MODULES: &str = "allowance line runtime counts event consistency store cluster plan_clock plan recorder ledger messages \
                            handler user_code trial_config client trial operation shard_output guard queue_trial subject";
const PROFILE_MODULES: &str = "added_backends threads store cluster profile description";

/// The files of a module, without those that have only tests.
fn files(path: &Path) -> Vec<PathBuf> {
    let mut found = vec![path.with_extension("rs")];
    for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
        let inner = entry.path();
        if inner.is_file() && !inner.ends_with("tests.rs") {
            found.extend(files(&inner.with_extension("")));
        }
    }
    found
}

/// The first name of each path that begins with `crate::`, outside comments and tests.
fn imports(source: &str) -> Vec<&str> {
    let before_tests = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let mut names = Vec::new();
    for line in before_tests.lines().filter(|line| !line.trim_start().starts_with("//")) {
        for path in line.split("crate::").skip(1) {
            let is_separator = |character: char| !character.is_alphanumeric() && character != '_';
            let words = path.split(is_separator).filter(|word| !word.is_empty());
            names.extend(words.take(if path.starts_with('{') { usize::MAX } else { 1 }));
        }
    }
    names
}

#[test]
fn imports_run_one_way() {
    assert_imports_follow(CORE_MODULES, "src");
    assert_imports_follow(PROFILE_MODULES, "../profile/src");
}

fn assert_imports_follow(order: &str, folder: &str) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let modules: Vec<&str> = order.split_whitespace().collect();
    let declared = std::fs::read_to_string(source.join("lib.rs")).expect("a crate has its root");
    for name in declared.lines().filter_map(|line| line.trim_start_matches("pub ").strip_prefix("mod ")) {
        assert!(modules.contains(&name.trim_end_matches(';')), "`mod {name}` needs a place in the order");
    }
    let mut backwards = Vec::new();
    for (place, module) in modules.iter().enumerate() {
        for file in files(&source.join(module)) {
            let text = std::fs::read_to_string(&file).expect("a module has its file");
            for import in imports(&text).into_iter().filter(|import| modules[place + 1..].contains(import)) {
                backwards.push(format!("{} imports {import}", file.display()));
            }
        }
    }
    assert!(backwards.is_empty(), "{backwards:#?}");
}
