//! Loads that follow a dashboard's export.

use std::fs;

use super::{Folder, assert_exit, queuebench, record, text, with_profile, words};

const RUN: &str = "compare queues --backends memory --profile quick.toml";

/// A day in four steps. One worker finishes 50 messages a second, and the second step has 150.
fn day(phase: &str) -> Folder {
    let dir = with_profile(&format!(
        "name = 'day'\ntrials = 1\nworkload.payload = '128B'\nconsumer.work = '20ms'\n\
         [[phase]]\nname = 'day'\nmodel = 'open'\n{phase}"
    ));
    let export = "Time,orders\n00:00,10 req/s\n06:00,150 req/s\n12:00,0 req/s\n18:00,10 req/s\n";
    fs::write(dir.path().join("day.csv"), export).expect("the file is written");
    dir
}

fn in_one_line(output: &[u8]) -> String {
    Vec::from_iter(text(output).split_whitespace()).join(" ")
}

#[test]
fn a_shrunken_day_with_a_backlog_passes_no_limit_on_latency_and_says_what_would_wait() {
    let dir = day("rate = { series = 'day.csv' }\nduration = '2s'");
    let run = queuebench(dir.path(), &words(&format!("{RUN} --gate p95<60s --gate errors==0")));
    assert_exit(&run, 3);
    let record = record(dir.path());
    assert_eq!(record["subjects"][0]["trials"][0]["delivery"]["received"], 85);
    let summary = in_one_line(&run.stdout);
    assert!(summary.starts_with("Gate inconclusive"), "{summary}");
    assert!(record["warnings"].to_string().contains("The run plays 24 h in 2 s"), "{}", record["warnings"]);
    // In reality, 100 messages a second would pile up for six hours.
    let (_, after) = summary.split_once("in real time, about ").unwrap();
    let waiting: f64 = after.split(' ').next().unwrap().replace(',', "").parse().unwrap();
    assert!((1.9e6..3.3e6).contains(&waiting), "{waiting} for 2,160,000");
}

#[test]
fn the_busiest_stretch_plays_in_real_time_and_its_folder_repeats_it() {
    let dir = day("rate = { series = 'day.csv', busiest = '1s', scale = 0.5 }");
    assert_exit(&queuebench(dir.path(), &words(&format!("{RUN} --gate p95<60s --set rate.scale=0.6"))), 0);
    assert_eq!(record(dir.path())["subjects"][0]["trials"][0]["delivery"]["received"], 90);
    let saved = fs::read_to_string(dir.path().join("reports/runs/latest/profile.toml")).unwrap();
    assert!(saved.contains("day.csv") && saved.contains("sha256") && !saved.contains("steps"), "{saved}");
}

#[test]
fn an_overload_that_shrinks_to_a_few_messages_passes_no_limit_either() {
    let dir = day("rate = { series = 'day.csv', scale = 0.36 }\nduration = '1s'");
    let run = queuebench(dir.path(), &words(&format!("{RUN} --gate p95<60s")));
    assert_exit(&run, 3);
    assert!(in_one_line(&run.stdout).contains("messages could wait"), "{}", text(&run.stdout));
}

#[test]
fn a_shrunken_day_without_an_overload_does_not_fail() {
    let dir = day("rate = { series = 'day.csv', scale = 0.02 }\nduration = '2s'");
    assert_exit(&queuebench(dir.path(), &words(&format!("{RUN} --gate p95<60s --strict"))), 0);
}
