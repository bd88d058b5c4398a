//! A script finds the keys and files that the releases wrote. Each test repeats the command of a stored run.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::{assert_exit, queuebench};
use crate::folder::Folder;

/// A key with one of these parts depends on the machine, the server's version, or what happened in the run.
const CIRCUMSTANTIAL: [&str; 19] = [
    "/environment/container_engine/",
    "/environment/cpu_governor",
    "/environment/cpu_stolen_share",
    "/settings/server.",
    "/settings/stages/ledgers/",
    "/extra/bottleneck",
    "/extra/client_error",
    "/extra/cores",
    "/extra/disturbance/",
    "/extra/left_out",
    "/extra/rejected: ",
    "/extra/warned_phases.",
    "/extra/witness/not_verified",
    "/disk_bytes_",
    "/disturbed_share",
    "/network_bytes_per_message",
    "/phase_cpu_us_per_message",
    "/recovery_us",
    "/subject_open_files",
];

/// Adds the path of every key below `path`. The elements of a list share one path.
fn add_keys(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(table) => {
            for (key, value) in table {
                let below = format!("{path}/{key}");
                add_keys(value, &below, found);
                found.insert(below);
            }
        }
        Value::Array(list) => list.iter().for_each(|element| add_keys(element, path, found)),
        _ => {}
    }
}

/// Adds every file below `folder`, the keys of its JSON files, and the columns and metrics of its CSV files.
fn add_contents(folder: &Path, path: &str, found: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).expect("a folder").flatten() {
        let name = format!("{path}/{}", entry.file_name().to_string_lossy());
        let file = entry.path();
        let read = || fs::read_to_string(&file).expect("a text");
        match file.extension().and_then(|ending| ending.to_str()) {
            _ if file.is_dir() => add_contents(&file, &name, found),
            Some("json") => add_keys(&serde_json::from_str(&read()).expect("JSON"), &name, found),
            Some("csv") => {
                let table = read();
                let mut rows = table.lines();
                let head = rows.next().expect("a heading");
                let metric = head.split(',').position(|column| column == "metric").expect("a metric");
                found.insert(format!("{name}/{head}"));
                found.extend(rows.filter_map(|row| Some(format!("{name}/{}", row.split(',').nth(metric)?))));
            }
            _ => {}
        }
        found.insert(name);
    }
}

fn contents(folder: &Path) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    add_contents(folder, "", &mut found);
    found
}

/// The charts that a release wrote for a stored run, without those that need figures which a machine may not give.
fn charts_of(id: &str) -> Vec<String> {
    let list = Path::new(env!("CARGO_MANIFEST_DIR")).join("../reports/tests/data/charts.txt");
    let list = fs::read_to_string(list).expect("the names of the released charts");
    let names = list.lines().find_map(|line| line.strip_prefix(id)).unwrap_or_default().split_whitespace();
    let is_certain =
        |name: &&str| !["disk", "network", "drift-0-4"].iter().any(|chart| name.starts_with(chart));
    names.filter(is_certain).map(|name| format!("/charts/chart-{name}.svg")).collect()
}

/// Repeats the run `id` that `commit` wrote, and returns the contents of the new folder.
#[track_caller]
fn assert_nothing_is_gone(commit: &str, id: &str) -> BTreeSet<String> {
    assert_nothing_is_gone_with(commit, id, &[])
}

/// The same with parts of the command replaced, such as the address of a server.
#[track_caller]
pub(super) fn assert_nothing_is_gone_with(
    commit: &str,
    id: &str,
    replaced: &[(&str, &str)],
) -> BTreeSet<String> {
    let dir = Folder::new();
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../reports/tests/data/{commit}.tar.gz"));
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).current_dir(dir.path()).status();
    assert!(unpacked.is_ok_and(|status| status.success()), "tar and gzip are needed");
    let stored = dir.path().join(id);
    let record = queuebench_reports::folder::read_record(&stored.join("result.json")).expect("a record");
    let (_, arguments) = record.command.split_once("queuebench ").expect("the program's name");
    let arguments = replaced.iter().fold(arguments.to_owned(), |line, (old, new)| line.replace(old, new));
    let arguments = shlex::split(&arguments).expect("a shell line");
    // The folder has the command's files, each with a number before its name.
    for input in fs::read_dir(stored.join("inputs")).into_iter().flatten().flatten() {
        let numbered = input.file_name().into_string().expect("a plain name");
        let (_, name) = numbered.split_once('-').expect("a number");
        fs::copy(input.path(), dir.path().join(name)).expect("the file is copied");
    }
    assert_exit(&queuebench(dir.path(), &Vec::from_iter(arguments.iter().map(String::as_str))), 0);

    let mut wanted = contents(&stored);
    wanted.retain(|path| !CIRCUMSTANTIAL.iter().any(|part| path.contains(part)));
    // The archives leave out the first two, and 0.1.4 alone did not always write the third.
    wanted.extend(["/index.html", "/charts", "/result.json/calibration"].map(str::to_owned));
    wanted.extend(charts_of(id));
    let written = contents(&dir.path().join("reports/runs/latest"));
    let gone: Vec<_> = wanted.difference(&written).collect();
    assert!(gone.is_empty(), "{commit} wrote these for `{}`: {gone:#?}", record.command);
    written
}

#[test]
fn a_sweep() {
    assert_nothing_is_gone("c493bb45", "20261228T085057Z-steady-69071b-663a17");
}

#[test]
#[ignore = "needs a calm machine, to judge the objective"]
fn timed_an_objective_with_work() {
    assert_nothing_is_gone("c493bb45", "20261228T085104Z-steady-a53ac0-8ce6f4");
}

#[test]
#[ignore = "needs NATS and a calm machine, to judge the objective"]
fn timed_an_objective_with_headroom_and_a_hold() {
    let written = assert_nothing_is_gone("09d36436", "20261229T222401Z-steady-69071b-bd08a6");
    assert!(written.contains("/logs/nats.log"), "{written:#?}");
}

#[test]
#[ignore = "needs Redis and NATS"]
fn a_dual_write_with_a_kill() {
    assert_nothing_is_gone("c4f2e321", "20261230T130947Z-steady-baf894-61b54c");
}

#[test]
#[ignore = "needs NATS"]
fn a_kill_with_several_topics() {
    assert_nothing_is_gone("7638a8b5", "20270101T140050Z-steady-8eef4f-658375");
}

#[test]
#[ignore = "needs two versions of Redis"]
fn long_check_an_upgrade() {
    assert_nothing_is_gone("c4f2e321", "20261230T130936Z-steady-baf894-39df2c");
}

#[test]
#[ignore = "needs Redis"]
fn long_check_three_trials_with_workers() {
    assert_nothing_is_gone("1c4d65c8", "20270102T215208Z-steady-4f11f2-9283ad");
}

#[test]
#[ignore = "needs ten seconds"]
fn long_check_a_named_base() {
    assert_nothing_is_gone("20e55159", "20270104T130852Z-steady-5730cf-9aaf58");
}
