//! Loads that follow a dashboard's export. The model (`src/run/model/series.rs`) has the verdicts on a shrunken day.

use std::fs;

use super::{Folder, assert_exit, queuebench, record, with_profile, words};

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

#[test]
fn a_shrunken_day_keeps_its_rates() {
    let dir = day("rate = { series = 'day.csv' }\nduration = '400ms'");
    assert_exit(&queuebench(dir.path(), &words(&format!("{RUN} --gate p95<60s"))), 3);
    assert_eq!(record(dir.path())["subjects"][0]["trials"][0]["delivery"]["received"], 17);
}

#[test]
fn the_busiest_stretch_plays_in_real_time_and_its_folder_repeats_it() {
    let dir = day("rate = { series = 'day.csv', busiest = '1s', scale = 0.5 }");
    assert_exit(&queuebench(dir.path(), &words(&format!("{RUN} --gate p95<60s --set rate.scale=0.6"))), 0);
    assert_eq!(record(dir.path())["subjects"][0]["trials"][0]["delivery"]["received"], 90);
    let saved = fs::read_to_string(dir.path().join("reports/runs/latest/profile.toml")).unwrap();
    assert!(saved.contains("day.csv") && saved.contains("sha256") && !saved.contains("steps"), "{saved}");
}
