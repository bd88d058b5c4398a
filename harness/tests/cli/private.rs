//! A run can be forwarded: no value of a user's files is in it, and its folder repeats the same load or none.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Output;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::folder::Folder;
use crate::{assert_exit, assert_fails, files_with, queuebench, record, text, with_profile, words};

/// Every planted value has it. It has only letters, so no escaping changes it.
pub(crate) const MARK: &str = "Confidential";
const LATEST: &str = "reports/runs/latest";
const STEADY: &str = "[[phase]]\nname = 'steady'\nmodel = 'open'\nrate = '100/s'\nduration = '200ms'\n";

/// The mark as it is, in lower case, in hexadecimal, as a list of bytes, and in base64 at each of the three offsets.
fn forms_of_mark() -> Vec<String> {
    let hex = Vec::from_iter(MARK.bytes().map(|byte| format!("{byte:02x}"))).concat();
    let bytes = Vec::from_iter(MARK.bytes().map(|byte| byte.to_string())).join(",");
    let mut forms = vec![MARK.to_owned(), MARK.to_lowercase(), hex.to_uppercase(), hex, bytes];
    for offset in 0..3 {
        forms.push(STANDARD.encode(&MARK[offset..offset + 9]));
    }
    forms
}

/// Exports the latest run in `dir` in every format. Asserts that the mark is in no file of any run there, in no export, and in
/// none of the `outputs`.
#[track_caller]
pub(crate) fn assert_has_no_mark(dir: &Path, outputs: &[Output]) {
    let mut said = String::new();
    for output in outputs {
        said += &text(&output.stdout);
        said += &text(&output.stderr);
    }
    for format in ["html", "md", "csv", "json", "openmetrics", "omb", "junit"] {
        let export = queuebench(dir, &["report", LATEST, "--format", format]);
        said += &text(&export.stdout);
        said += &text(&export.stderr);
    }
    for form in forms_of_mark() {
        assert_eq!(files_with(&dir.join("reports"), &form), Vec::<PathBuf>::new(), "{form}");
        assert!(!said.contains(&form), "{form}: {said}");
    }
}

/// Writes a file that only its owner can read. `§` stands for the mark.
pub(crate) fn plant(dir: &Path, name: &str, content: &str) {
    let path = dir.join(name);
    fs::write(&path, content.replace('§', MARK)).expect("the file is written");
    fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("the file is ours");
}

/// A load with the keys and bodies of `trace.csv`. `rest` follows the keys of its only phase.
fn load_of_trace(top: &str, rest: &str) -> Folder {
    let dir = with_profile(&format!(
        "name = 'private'\ntrials = 1\n{top}\nworkload.payload = {{ kind = 'trace', path = 'trace.csv' }}\n{STEADY}{rest}"
    ));
    plant(dir.path(), "trace.csv", "timestamp,key,payload\n1,§-ada,§ order\n2,§-bob,§ bill\n");
    dir
}

/// Gives `queuebench run` the arguments of a shell's line.
fn run_with(dir: &Folder, line: &str) -> Output {
    let arguments = shlex::split(&format!("run {line}")).expect("a line for a shell");
    queuebench(dir.path(), &Vec::from_iter(arguments.iter().map(String::as_str)))
}

fn load_of_order() -> Folder {
    let dir = with_profile(&format!(
        "name = 'private'\ntrials = 1\nworkload.payload = {{ kind = 'file', path = 'order.json' }}\n{STEADY}[subjects.memory]"
    ));
    plant(dir.path(), "order.json", r#"{"email":"§"}"#);
    dir
}

#[test]
fn evidence_numbers_the_keys_of_a_trace_and_a_sweep_over_files_has_no_value() {
    let dir = load_of_trace("drain_deadline = '1s'\nconsumer.work = '400ms'", "[subjects.memory]");
    let slow = queuebench(dir.path(), &words("run quick.toml"));
    let evidence = fs::read_to_string(dir.path().join(LATEST).join("evidence/memory-0.jsonl")).unwrap();
    assert!(evidence.contains(r#""key":"trace-key-1""#) && evidence.contains("trace-key-2"), "{evidence}");
    assert_has_no_mark(dir.path(), &[slow]);

    let dir = load_of_order();
    plant(dir.path(), "bill.json", r#"{"iban":"§"}"#);
    let swept = queuebench(dir.path(), &words("run quick.toml --sweep payload.path=order.json,bill.json"));
    assert_exit(&swept, 0);
    assert_has_no_mark(dir.path(), &[swept]);
    // The folder names the files where they are.
    crate::evidence::repeat_in(&dir.path().join(LATEST));
}

#[test]
fn a_stores_history_and_logs_have_no_key_of_a_trace() {
    let dir = load_of_trace("", "operation = 'mixed'\nin_flight = 8");
    let keys = "timestamp,key,payload\n1,§#1,a\n2,§#2,b\n3,page?§=1,c\n4,§ 50%,d\n";
    plant(dir.path(), "trace.csv", keys);
    let run = queuebench(dir.path(), &words("compare kv --backends kv --profile quick.toml --via native"));
    assert_exit(&run, 0);
    let history = dir.path().join(LATEST).join("histories/kv-0.jsonl");
    assert!(fs::read_to_string(history).unwrap().contains("/trace-key-1"));
    assert_has_no_mark(dir.path(), &[run]);
}

#[test]
fn the_payload_of_an_openmessaging_workload_is_only_named() {
    let dir = Folder::new();
    plant(dir.path(), "payload.data", &"§".repeat(10));
    let workload = "name: private\ntopics: 1\npartitionsPerTopic: 1\nmessageSize: 120\npayloadFile: payload.data\n\
                    subscriptionsPerTopic: 1\nconsumerPerSubscription: 1\nproducersPerTopic: 1\nproducerRate: 100\n\
                    warmupDurationMinutes: 0\ntestDurationMinutes: 1\n";
    plant(dir.path(), "workload.yaml", workload);
    let run = queuebench(
        dir.path(),
        &words("compare queues --backends memory --profile workload.yaml --duration 200ms"),
    );
    assert_exit(&run, 0);
    assert_eq!(record(dir.path())["profile"]["input"][0]["bytes"], 120);
    assert_has_no_mark(dir.path(), &[run]);
}

#[test]
fn an_error_names_the_line_and_quotes_no_value() {
    let dir = load_of_trace("", "[subjects.memory]");
    plant(dir.path(), "trace.csv", "timestamp,key,payload\n§,a,b\n");
    let dumped = r#"{"topic":"a","partition":0,"offset":0,"payload":"b","headers":"§"}"#;
    plant(dir.path(), "dump.json", dumped);
    let load =
        "load --at nats=127.0.0.1:1 --to orders --group billing --rate 1/s --dry-run --message dump.json";
    for (command, wanted) in [
        ("run quick.toml".to_owned(), "line 2: its time is neither"),
        (load.to_owned(), "line 1: a value of the wrong type"),
        (format!("compare queues --backends redis --dry-run --set redis.pasword={MARK}"), "pasword"),
    ] {
        let refused = queuebench(dir.path(), &words(&command));
        assert_fails(&refused, 2, wanted);
        assert!(!text(&refused.stderr).contains(MARK), "{}", text(&refused.stderr));
    }
}

#[test]
fn a_run_is_repeated_with_the_same_input_or_not_at_all() {
    let dir = load_of_order();
    assert_exit(&queuebench(dir.path(), &words("run quick.toml")), 0);
    let first = record(dir.path());
    // As `sha256sum order.json` prints it.
    assert_eq!(
        first["profile"]["input"][0]["sha256"],
        "b0d02e3712a10829f79d373f06fe0edef18b5bfa95593c21c245ee6bf4b37321"
    );
    let (_program, of_page) = first["command"].as_str().unwrap().rsplit_once(" run ").unwrap();
    let folder = format!("reports/runs/{}", first["id"].as_str().unwrap());
    let of_folder = format!("{folder}/profile.toml");
    let gated = format!("--baseline {folder} --gate '*.*.response_p95_us <= 100000x baseline'");
    assert_exit(&run_with(&dir, &format!("{of_page} --dry-run")), 0);
    // The baseline names the same file by another path.
    assert_exit(&run_with(&dir, &format!("{of_folder} {gated}")), 0);

    plant(dir.path(), "order.json", r#"{"email":"another"}"#);
    assert_fails(
        &run_with(&dir, of_page),
        2,
        "order.json has changed since the run that this command repeats",
    );
    assert_fails(&run_with(&dir, &of_folder), 2, "order.json: has changed");
    assert_fails(&run_with(&dir, &format!("quick.toml {gated}")), 2, "`workload.payload.content`");
    fs::remove_file(dir.path().join("order.json")).unwrap();
    assert_fails(&run_with(&dir, &of_folder), 2, "order.json: cannot be read");
}

#[test]
fn a_kept_input_has_the_mode_of_its_original() {
    let dir = load_of_order();
    plant(dir.path(), "bill.json", "{}");
    fs::set_permissions(dir.path().join("bill.json"), Permissions::from_mode(0o640)).unwrap();
    let sweep = "run quick.toml --sweep payload.path=order.json,bill.json --keep-inputs";
    assert_exit(&queuebench(dir.path(), &words(sweep)), 0);
    let latest = dir.path().join(LATEST);
    for (name, mode) in [("inputs/1-order.json", 0o600), ("inputs/2-bill.json", 0o640)] {
        assert_eq!(fs::metadata(latest.join(name)).unwrap().permissions().mode() & 0o777, mode, "{name}");
    }
    assert_eq!(files_with(&latest, MARK), [latest.join("inputs/1-order.json")]);
}
