//! Loads whose messages have mixed sizes.

use serde_json::Value;

use super::{Folder, assert_exit, page, queuebench, record, text, with_profile, words};

const RUN: &str = "compare queues --backends memory --profile quick.toml";

fn mixed(more: &str) -> Folder {
    with_profile(&format!(
        "name = 'mixed'\ntrials = 1\nphase = [{{ name = 'steady', model = 'open', rate = '1000/s', duration = '1s' }}]\n\
         [workload]\npayload = {{ kind = 'random', sizes = {{ '100B' = '90%', '20KiB' = '10%' }} }}\n{more}"
    ))
}

/// The bytes, the acknowledged and the received messages of each size.
fn counts(dir: &Folder) -> Vec<[u64; 3]> {
    let record = record(dir.path());
    let sizes = record["subjects"][0]["trials"][0]["phases"][0]["extra"]["sizes"].as_array().cloned();
    let of_size = |size: Value| {
        [&size["bytes"], &size["response_us"]["count"], &size["end_to_end_us"]["count"]]
            .map(|number| number.as_u64().expect("a count"))
    };
    sizes.unwrap_or_default().into_iter().map(of_size).collect()
}

/// Holds the megabytes a second in the row of a size against the rate that the last phase reached.
#[track_caller]
fn assert_megabytes(dir: &Folder, row: &[&str], bytes_per_message: f64) {
    let record = record(dir.path());
    let phase = record["subjects"][0]["trials"][0]["phases"].as_array().and_then(|phases| phases.last());
    let per_s = phase.and_then(|phase| phase["achieved_per_s"].as_f64()).expect("a rate");
    let wanted = per_s * bytes_per_message / 1e6;
    let shown: f64 = row[4].parse().expect("a number");
    assert!((shown - wanted).abs() <= 0.01 * wanted, "{wanted}: {row:?}");
}

#[test]
fn each_size_has_its_count_its_bytes_and_its_latency() {
    for (more, groups) in [("groups = 2", 2), ("[consumer]\nwork = '0.1ms'", 1)] {
        let dir = mixed(more);
        let run = queuebench(dir.path(), &words(&format!("{RUN} --seed 1")));
        assert_exit(&run, 0);
        let large = counts(&dir)[1][1];
        let small = 1_000 - large;
        assert!((70..130).contains(&large), "{large}");
        assert_eq!(counts(&dir), [[100, small, small * groups], [20_480, large, large * groups]], "{more}");

        let summary = text(&run.stdout);
        let row = summary.lines().find(|line| line.contains("20 KiB")).unwrap_or_else(|| panic!("{summary}"));
        let cells = Vec::from_iter(row.split_whitespace());
        assert_eq!(cells[3], large.to_string(), "{row}");
        assert_megabytes(&dir, &cells, 20_480.0 * large as f64 / 1_000.0);
        assert!(page(dir.path()).contains("End-to-end latency of each size in steady"));
    }
}

#[test]
fn the_bytes_of_a_size_have_no_earlier_backlog_and_a_size_that_was_never_drawn_has_a_row() {
    let dir = with_profile(
        "name = 'carry'\ntrials = 1\nworkload.payload = '100B'\n\
         [[phase]]\nname = 'build'\nmodel = 'open'\nrate = '1000/s'\nduration = '1s'\nconsumers = 'paused'\n\
         [[phase]]\nname = 'mix'\nmodel = 'open'\nrate = '100/s'\nduration = '1s'\n\
         payload = { kind = 'fixed', sizes = { '10kB' = '99.9999%', '20kB' = '0.0001%' } }",
    );
    let run = queuebench(dir.path(), &words(&format!("{RUN} --seed 1")));
    assert_exit(&run, 0);
    let summary = text(&run.stdout);
    let row =
        |size| words(summary.lines().find(|line| line.contains(size)).unwrap_or_else(|| panic!("{summary}")));
    assert_megabytes(&dir, &row("10 kB"), 10_000.0);
    assert_eq!(row("20 kB")[3..], ["0", "0", "–", "–", "–", "–"]);
}

#[test]
fn phases_with_one_rate_and_different_payloads_are_named() {
    // Without `drain_first` they are one load, and a backlog in it would take the place of the sentence.
    let dir = with_profile(
        "name = 'two'\ntrials = 1\nworkload.payload = '100B'\nphase = [\n\
         { name = 'small', model = 'open', rate = '100/s', duration = '500ms' },\n\
         { name = 'large', model = 'open', rate = '100/s', duration = '500ms', payload = '1KiB', drain_first = true }]",
    );
    let summary = text(&queuebench(dir.path(), &words(RUN)).stdout);
    assert!(summary.contains("at 100/s in small") || summary.contains("at 100/s in large"), "{summary}");
}

#[test]
fn a_load_that_only_publishes_has_the_response_time_of_each_size() {
    let dir = mixed("groups = 0");
    let run = queuebench(dir.path(), &words(&format!("{RUN} --duration 200ms")));
    assert_exit(&run, 0);
    assert!(text(&run.stdout).contains("Response time of each size in steady"), "{}", text(&run.stdout));
}

#[test]
fn one_size_on_the_command_line_replaces_the_mix() {
    for flag in ["--payload 300B", "--set workload.payload.size=300B"] {
        let dir = mixed("");
        assert_exit(&queuebench(dir.path(), &words(&format!("{RUN} --duration 100ms {flag}"))), 0);
        assert_eq!(record(dir.path())["profile"]["workload"]["payload"]["size"], "300B");
        assert!(counts(&dir).is_empty());
    }
}
