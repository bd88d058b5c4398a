//! The crate keeps its shape: imports point one way, the record stays out of the later steps, and the manual lists every warning.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use queuebench_reports::statistics::WarningCode;

/// Each may import only from those before it.
const FOLDERS: [&str; 7] = ["text", "record", "run", "conclusion", "words", "views", "entry"];
/// What `lib.rs` takes from the crate below this one.
const NUMERICS: [&str; 1] = ["histograms"];

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The code of a module and of those below it, without tests, comments and the re-exports of released paths.
fn sources(module: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let file = module.with_extension("rs");
    if let Ok(text) = fs::read_to_string(&file) {
        let before_tests = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let code: String = before_tests.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        let statements = code.split_inclusive(';').filter(|statement| !statement.contains("pub use crate::"));
        found.push((file, statements.collect()));
    }
    for entry in fs::read_dir(module).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.extension().is_some_and(|ending| ending == "rs")
            && !path.to_string_lossy().ends_with("tests.rs")
        {
            found.extend(sources(&path.with_extension("")));
        }
    }
    found
}

/// The first name of each path that begins with `crate::`, also within braces.
fn imported(code: &str) -> Vec<&str> {
    fn first_name(path: &str) -> &str {
        path.trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
    }
    let mut names = Vec::new();
    for rest in code.split("crate::").skip(1) {
        names.push(first_name(rest));
        let mut depth = 0;
        for (at, character) in rest.char_indices() {
            match character {
                '{' => depth += 1,
                '}' => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                break;
            }
            if depth == 1 && matches!(character, '{' | ',') {
                names.push(first_name(&rest[at + 1..]));
            }
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

#[test]
fn imports_point_one_way() {
    assert_eq!(imported("use crate::{a::{b, c}, d}; crate::e::f(g, h)"), ["a", "d", "e"]);
    let mut against = Vec::new();
    for (index, folder) in FOLDERS.iter().enumerate() {
        let files = sources(&root().join("src").join(folder));
        assert!(files.len() > 1, "{folder} has no files");
        for (file, code) in files {
            let is_allowed = |name: &&str| FOLDERS[..=index].contains(name) || NUMERICS.contains(name);
            let names = imported(&code).into_iter().filter(|name| !is_allowed(name));
            against.extend(names.map(|name| format!("{} imports from {name}", file.display())));
        }
    }
    assert!(against.is_empty(), "{against:#?}");
}

#[test]
fn all_source_is_in_one_of_the_folders() {
    for entry in fs::read_dir(root().join("src")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        assert!(
            name == "lib" || FOLDERS.contains(&name),
            "{} belongs into one of {FOLDERS:?}",
            path.display()
        );
    }
}

/// The compiler keeps the statistics, and the run inside the conclusion, from these steps. This keeps them from taking
/// a run, a measured subject or a trial in another way.
#[test]
fn the_steps_after_the_conclusion_take_no_run() {
    let mut takers = Vec::new();
    for folder in ["words", "views"] {
        for (file, code) in sources(&root().join("src").join(folder)) {
            let code = code.replace("openmetrics::Run", "");
            let imports = code.split(';').filter(|statement| statement.contains("queuebench_model::"));
            let is_imported =
                |name: &&str| imports.clone().any(|statement| names(statement).any(|it| it == *name));
            let found = ["::decode(", ".runs()", ".record()"]
                .into_iter()
                .filter(|sign| code.contains(sign))
                .chain(["System", "Trial"].into_iter().filter(is_imported))
                .chain(names(&code).find(|name| *name == "Run"));
            takers.extend(found.map(|sign| format!("{} has `{sign}`: ask the conclusion", file.display())));
        }
    }
    assert!(takers.is_empty(), "{takers:#?}");
}

/// A threshold in the words could contradict the table. Whole numbers may limit a layout, such as the names in a sentence.
#[test]
fn the_words_have_no_thresholds() {
    assert_eq!(thresholds("const LEVEL: f64 = 1.1; if a > 1.5 * b && c <= 0.0 {}"), [": f64 =", "1.5"]);
    let mut found = Vec::new();
    for (file, code) in sources(&root().join("src/words")) {
        found.extend(
            thresholds(&code)
                .iter()
                .map(|sign| format!("{} has `{sign}`: let the conclusion judge", file.display())),
        );
    }
    assert!(found.is_empty(), "{found:#?}");
}

/// The constants of some code that are fractions, the thresholds that it borrows, and the fractions that it compares with.
fn thresholds(code: &str) -> Vec<&str> {
    let is_fraction =
        |statement: &str| names(statement).any(|name| name == "const") && statement.contains(": f64 =");
    let mut found =
        Vec::from_iter(code.split(';').filter(|statement| is_fraction(statement)).map(|_| ": f64 ="));
    found.extend(names(code).filter(|name| ["NOISE_THRESHOLD", "TRIALS_MIN", "LONG_S"].contains(name)));
    let tokens = Vec::from_iter(code.split('"').step_by(2).flat_map(str::split_whitespace));
    for pair in tokens.windows(2).filter(|pair| ["<", "<=", ">", ">="].contains(&pair[0])) {
        let number = pair[1].trim_end_matches([')', ',', ';']);
        // These three mean nothing, the whole, and one more digit.
        if number.contains('.') && number.parse::<f64>().is_ok() && !["0.0", "1.0", "10.0"].contains(&number)
        {
            found.push(number);
        }
    }
    found
}

/// The names in some code, without those in its strings.
fn names(code: &str) -> impl Iterator<Item = &str> {
    code.split('"').step_by(2).flat_map(|part| part.split(|c: char| !c.is_alphanumeric() && c != '_'))
}

/// Otherwise a changed caption would recompile the optimised crates. Their tests may, as the simulation does.
#[test]
fn the_crates_that_measure_do_not_depend_on_this_one() {
    let crates = fs::read_dir(root().join("../harness/crates")).unwrap().flatten().map(|entry| entry.path());
    for folder in crates.chain([root().join("crates/model")]) {
        let manifest = fs::read_to_string(folder.join("Cargo.toml")).unwrap();
        let Some((_, rest)) = manifest.split_once("[dependencies]") else { continue };
        let dependencies = rest.split("[dev-dependencies]").next().unwrap();
        assert!(!dependencies.contains("queuebench-reports"), "{}", folder.display());
    }
}

/// So the compiler keeps the record, the statistics and the conclusion from every output.
#[test]
fn the_outputs_depend_on_no_crate_of_ours() {
    let manifest = fs::read_to_string(root().join("crates/outputs/Cargo.toml")).unwrap();
    let (_, dependencies) = manifest.split_once("[dependencies]").unwrap();
    assert!(!dependencies.contains("queuebench"), "{dependencies}");
}

#[test]
fn the_manual_lists_every_warning() {
    let mut page = "# Warnings

<!-- Made by: QUEUEBENCH_GENERATE=1 cargo test --workspace --test public every_warning -->

A warning that could change the result stands below the summary, behind a `△`, and says what to do. Others are under \"Notes on this run\" on
the page. Those that are true of most runs, like `cores-shared`, are only in `warnings` of [the record](files.md). A later version may add codes.

| code | title | meaning |
|---|---|---|
"
    .to_owned();
    let mut codes: Vec<_> = WarningCode::all().collect();
    codes.sort_by_key(|code| code.as_str());
    for code in codes {
        assert_eq!(code.as_str().parse(), Ok(code), "two warnings share a code");
        writeln!(page, "| `{code}` | {} | {} |", code.title(), code.meaning()).unwrap();
    }
    let path = root().join("../docs/reference/warnings.md");
    if std::env::var_os("QUEUEBENCH_GENERATE").is_some() {
        fs::write(&path, &page).unwrap();
    }
    let is_current = fs::read_to_string(path).is_ok_and(|stored| stored == page);
    assert!(
        is_current,
        "docs/reference/warnings.md is out of date: run this test with QUEUEBENCH_GENERATE=1"
    );
}
