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
const NUMERICS: [&str; 2] = ["histograms", "sort"];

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
                .chain(["Subject", "Trial"].into_iter().filter(is_imported))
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
        let (_, rest) = manifest.split_once("[dependencies]").unwrap();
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

Each entry of `warnings` in the [record](record.md) has one of [these codes](#codes). A later version may add codes.

A report shows a warning in one of three ways:

- If the warning could change the answer, it is a *caveat*, and says what to do. The two gravest stand right below the answer,
  and any others below the table. A busy machine is none if every subject meets the objective anyway, or if it disturbed no
  rate that decides a lead or the end of a curve.
- If it only concerns this run, it is under \"Notes on this run\".
- If it is true of most runs, only the record has it. The next section lists those.

## What is true of most runs

| fact | code |
|---|---|
| On a machine with fewer than four cores, servers and load compete for the cores. Expect more speed where each has its own. | `cores-shared` |
| In a closed phase, each message waits for the response to an earlier one. Its latency then follows from the number in flight. Read latencies from an open phase instead. | `closed-model-percentiles` |
| Trials of one subject often differ by half or more. The interval below a figure shows how much. | `unstable-trials` |
| Other work may [disturb](../method/trials.md#disturbance) some trials. The figures leave those out if enough others ran undisturbed. | `disturbed-trials` |
| The harness may be the limit in a few trials. A figure is the median of all trials, so those few hardly move it. | `generator-limited` |
| The warm-up and the trials each have a time limit. If reaching it could change the answer, the report says \"Not warm\" or \"Inconclusive\". | `not-warm`, `budget-spent` |
| The in-process queue promises no durability, and the threads of the harness limit its speed. Its CPU time and memory include those of the harness. | `durability-differs`, `generator-limited`, `embedded-resources` |
| Subjects that need the same server share it, as `nats` and `composite` do. The memory of each then includes that of the other. | `memory-shared` |
| A load test runs its trials in your process. Such trials agree more closely than fresh processes would. The CPU time of the harness includes that of your code. | `shared-process` |
| A run of one or two trials ranks no subjects, so it measures the harness's own delay only briefly. | `short-calibration` |
| A capacity search may have fewer than three trials at a rate. It confirms the rate that it found with further trials of its own. | `too-few-trials` |

## Codes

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
