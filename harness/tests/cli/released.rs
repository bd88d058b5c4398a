//! A script finds the keys and files that the last release wrote. The test repeats the command of a stored run.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::{assert_exit, queuebench, words};
use crate::folder::Folder;

/// A run of 0.1.9, and its folder in the archive.
const ARCHIVE: &str = "../reports/tests/data/d681cf97.tar.gz";
const RUN: &str = "20270105T185731Z-steady-69071b-053a08";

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
        Value::Array(list) => {
            for element in list {
                add_keys(element, path, found);
            }
        }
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

#[test]
fn a_sweep_writes_all_that_the_last_release_wrote() {
    let dir = Folder::new();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(ARCHIVE);
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).current_dir(dir.path()).status();
    assert!(unpacked.is_ok_and(|status| status.success()), "tar and gzip are needed");
    let stored = dir.path().join(RUN);
    let record: Value = serde_json::from_slice(&fs::read(stored.join("result.json")).unwrap()).unwrap();
    let command = record["command"].as_str().unwrap();
    assert_exit(&queuebench(dir.path(), &words(command.strip_prefix("queuebench ").unwrap())), 0);

    let mut wanted = contents(&stored);
    wanted.retain(|path| !CIRCUMSTANTIAL.iter().any(|part| path.contains(part)));
    // The archive leaves these out.
    wanted.extend(["/index.html", "/charts"].map(str::to_owned));
    let written = contents(&dir.path().join("reports/runs/latest"));
    let gone: Vec<_> = wanted.difference(&written).collect();
    assert!(gone.is_empty(), "0.1.9 wrote these for `{command}`: {gone:#?}");
}
