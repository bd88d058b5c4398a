//! Tests the external view of a record: stored records of every format version, summaries and exports.

use std::{fs, path::Path, process::Command};

use pretty_assertions::assert_eq;
use queuebench_reports::{
    export::{Format, hgrm_files, to_string},
    folder::RunFolder,
    record::{Environment, Run, Verdicts},
    render::write_all,
    terminal,
};

use crate::sample;

fn stored() -> RunFolder {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/queuebench.run-1");
    RunFolder::open(&path).expect("it is part of the sources")
}

#[test]
fn a_stored_record_of_format_1_is_read_and_written_without_loss() {
    let folder = stored();
    let run = queuebench_reports::folder::read_record(&folder.path().join("result.json")).unwrap();
    // Concluding it anew changes nothing that was measured.
    assert_eq!(folder.record().unwrap().subjects[0].trials[0].delivery, run.subjects[0].trials[0].delivery);
    assert_eq!(run.subjects.len(), 2);
    assert_eq!(run.subjects[0].trials[0].faults[0].kind, "restart");
    let text = fs::read_to_string(folder.path().join("result.json")).unwrap();
    let before = without_nulls(serde_json::from_str(&text).unwrap());
    let mut after = without_nulls(serde_json::to_value(&run).unwrap());
    for subject in after["subjects"].as_array_mut().unwrap() {
        for trial in subject["trials"].as_array_mut().unwrap() {
            // The current format writes the subject's figures in two places; the stored record has them in one.
            let resources = trial["resources"].as_object_mut().unwrap();
            for (key, value) in resources["subject"].as_object().unwrap().clone() {
                assert_eq!(resources.remove(&key), Some(value), "{key}");
            }
        }
    }
    for (key, value) in before.as_object().unwrap() {
        assert_eq!(&after[key], value, "{key}");
    }
    assert_eq!(folder.histograms().unwrap().iter().count(), 16);
}

/// Removes null values, so that a null and a missing key compare equal.
fn without_nulls(value: serde_json::Value) -> serde_json::Value {
    match value {
        serde_json::Value::Object(entries) => {
            let present = entries.into_iter().filter(|(_, value)| !value.is_null());
            present.map(|(key, value)| (key, without_nulls(value))).collect()
        }
        serde_json::Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        other => other,
    }
}

#[test]
fn keys_without_a_value_are_null_and_not_left_out() {
    let (mut run, _) = sample::run();
    run.finished_at = None;
    run.environment = Environment::default();
    run.verdicts = Verdicts::default();
    let record = serde_json::to_value(&run).unwrap();
    for path in [
        "/finished_at",
        "/environment/git_commit",
        "/environment/container_engine",
        "/environment/virtualization",
        "/verdicts/delivery",
        "/verdicts/consistency",
        "/verdicts/gate",
    ] {
        assert_eq!(record.pointer(path), Some(&serde_json::Value::Null), "{path}");
    }
    assert_eq!(serde_json::from_value::<Run>(record).unwrap(), run);
}

#[test]
fn the_subjects_resources_are_read_from_either_place() {
    let (run, _) = sample::run();
    let mut record = serde_json::to_value(&run).unwrap();
    let resources = &mut record["subjects"][1]["trials"][0]["resources"];
    assert_eq!(resources["cpu_s"], resources["subject"]["cpu_s"]);
    assert!(resources["cpu_s"].as_f64().unwrap() > 0.0);
    resources.as_object_mut().unwrap().remove("subject");
    assert_eq!(serde_json::from_value::<Run>(record).unwrap(), run);
}

#[test]
fn keys_of_later_minor_versions_are_ignored() {
    let text = fs::read_to_string(stored().path().join("result.json")).unwrap();
    let mut value: serde_json::Value = serde_json::from_str(&text).unwrap();
    value["later"] = 1.into();
    value["subjects"][0]["trials"][0]["later"] = 1.into();
    value.as_object_mut().unwrap().remove("calibration");
    assert!(serde_json::from_value::<Run>(value).is_ok());
}

#[test]
fn a_stored_run_draws_into_its_folder() {
    let root = tempfile::TempDir::new().unwrap();
    let target = root.path().join("run");
    fs::create_dir(&target).unwrap();
    for name in ["result.json", "histograms.hlog"] {
        fs::copy(stored().path().join(name), target.join(name)).unwrap();
    }
    let report = write_all(&RunFolder::open(&target).unwrap()).unwrap();
    assert_eq!(report.file_name().unwrap(), "index.html");
    assert!(fs::read_to_string(&report).unwrap().contains("restart of kafka at 8 s"));
    assert!(fs::read_to_string(target.join("summary.md")).unwrap().contains("\n- A first look: at 2,000/s"));
    assert!(target.join("summary.csv").is_file());
    assert!(fs::read_dir(target.join("charts")).unwrap().count() > 5);
}

/// See `tests/data/README.md`.
#[test]
fn the_folders_of_the_releases_draw_with_their_findings() {
    for (commit, findings) in [
        ("c493bb45", ["sweep of consumers", "memory meets end to end p99"]),
        ("09d36436", ["valkey lost 600 of the 1,797 messages that waited", "nats meets end to end p50"]),
        ("c4f2e321", ["from 7.2.11 to 8.8.0", "1 message is only in nats"]),
        ("8d28b7da", ["the load waited", "unavailable for"]),
        ("7638a8b5", ["nats was unavailable for 2.6 s", "kv and etcd compared"]),
        ("1c4d65c8", ["billing meets end to end p99", "billing does not keep up with 150 messages/s"]),
        ("20e55159", ["main · memory under load", "redis was unavailable for 2 s from 13:09:31 UTC"]),
        ("d681cf97", ["sweep of consumers", "memory goes from 3.20 ms at 1 to 3.70 ms at 2"]),
    ] {
        let root = tempfile::TempDir::new().unwrap();
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/data/{commit}.tar.gz"));
        let unpacked = Command::new("tar").arg("-xzf").arg(archive).current_dir(root.path()).status();
        assert!(unpacked.unwrap().success(), "tar and gzip are needed");
        let mut summaries = String::new();
        for entry in fs::read_dir(root.path()).unwrap() {
            let summary = entry.unwrap().path().join("summary.md");
            fs::remove_file(&summary).unwrap();
            let page = write_all(&RunFolder::open(summary.parent().unwrap()).unwrap()).unwrap();
            assert!(page.is_file());
            summaries += &fs::read_to_string(summary).unwrap();
        }
        assert!(findings.iter().all(|finding| summaries.contains(finding)), "{commit}: {summaries}");
    }
}

#[test]
fn a_gate_judges_the_outage_of_a_released_run() {
    let root = tempfile::TempDir::new().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/20e55159.tar.gz");
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).current_dir(root.path()).status();
    assert!(unpacked.unwrap().success(), "tar and gzip are needed");
    let folder = RunFolder::open(&root.path().join("20270104T130925Z-steady-92c064-b568e1")).unwrap();
    let run = folder.record().unwrap();
    let holds = |text: &str| {
        text.parse::<queuebench_reports::gate::Gate>().unwrap().evaluate(&run, None).unwrap()[0].result.holds
    };
    // The broker stood still for 2 s, at 100 messages a second.
    let gates = ["unavailable < 1.9s", "unavailable < 2.2s", "lag < 190", "lag < 220"];
    assert_eq!(gates.map(holds), [false, true, false, true]);
}

#[test]
fn the_page_of_a_service_opens_with_its_lag_and_names_its_broker() {
    let root = tempfile::TempDir::new().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/1c4d65c8.tar.gz");
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).current_dir(root.path()).status();
    assert!(unpacked.unwrap().success(), "tar and gzip are needed");
    let with_objective =
        ["Lag: messages without a result", "p95, at each message", "limit of p99: ", ">largest lag<"];
    let with_group_alone = ["Lag: messages that the group", "Upper bound of the p95", ">Largest lag<", ">≤"];
    for (id, wanted) in [
        ("20270102T215149Z-load-b92325-dcaf6f", with_objective),
        ("20270102T215156Z-load-0568fa-4bcbeb", with_group_alone),
    ] {
        let page = write_all(&RunFolder::open(&root.path().join(id)).unwrap()).unwrap();
        let page = fs::read_to_string(page).unwrap();
        let (first_screen, _) = page.split_once(">Load: ").unwrap();
        for text in wanted.into_iter().chain(["<small>through Redis 8.8.0</small>"]) {
            assert!(first_screen.contains(text), "{id} lacks {text}");
        }
    }
}

/// This thread's CPU time in seconds, which other load on the machine does not increase.
fn cpu_time_s() -> f64 {
    queuebench_os::clock::thread_cpu().as_secs_f64()
}

#[test]
#[ignore = "needs a calm machine"]
fn timed_a_standard_run_renders_within_time_and_size_limits() {
    let root = tempfile::TempDir::new().unwrap();
    let (run, histograms) = sample::run();
    let folder = RunFolder::create(root.path(), &run.id).unwrap();
    folder.write_record(&run).unwrap();
    folder.write_histograms(&histograms, run.started_at.parse().unwrap()).unwrap();
    let folder = folder.finish().unwrap();
    let before = cpu_time_s();
    let report = write_all(&folder).unwrap();
    // The limit for users is 2 s; this is a build without optimisation.
    let took = cpu_time_s() - before;
    assert!(took < 12.0, "{took} s");
    let bytes = fs::metadata(report).unwrap().len();
    assert!(bytes < 2_000_000, "{bytes} bytes");
}

fn exported(format: Format) -> String {
    let (run, histograms) = sample::run();
    to_string(&run, &histograms, format).expect("the sample can be written in every format")
}

#[test]
fn summaries_for_people() {
    let (run, _) = sample::run();
    insta::assert_snapshot!(
        "terminal",
        terminal::summary_within(&run, Some(Path::new("reports/runs/x/index.html")), 100)
    );
    insta::assert_snapshot!("markdown", exported(Format::Markdown));
}

#[test]
fn no_line_of_a_terminal_is_wider_than_a_hundred_columns() {
    let (mut run, _) = sample::run();
    for subject in &mut run.subjects {
        subject.version = "nats 2.15.2 + kafka 4.1.0".to_owned();
        subject.durability = queuebench_reports::record::Durability::ProcessCrash;
    }
    run.skipped[0].reason = "a reason in many words ".repeat(20);
    assert!(terminal::summary_within(&run, None, 1).contains("delivery:"), "any width will do");
    for columns in [100, 60, 44] {
        let text = terminal::summary_within(&run, None, columns);
        assert!(text.contains(if columns > 44 { "─────" } else { "    delivery: ✓ none lost" }), "{text}");
        for line in text.lines() {
            assert!(line.chars().count() <= columns, "{} columns: {line}", line.chars().count());
        }
    }
}

#[test]
fn summaries_for_programs() {
    let run = RunFolder::open(stored().path()).unwrap();
    let (mut record, histograms) = (run.record().unwrap(), run.histograms().unwrap());
    queuebench_reports::statistics::summarize(&mut record);
    for (name, format) in [("csv", Format::Csv), ("json", Format::Json), ("bencher", Format::Bencher)] {
        insta::assert_snapshot!(name, to_string(&record, &histograms, format).unwrap());
    }
}

#[test]
fn a_subject_that_was_never_tried_has_no_verdict() {
    let (mut run, histograms) = sample::run();
    run.subjects[0].trials.clear();
    let summary: serde_json::Value =
        serde_json::from_str(&to_string(&run, &histograms, Format::Json).unwrap()).unwrap();
    assert_eq!(summary["subjects"][0]["delivery"]["verdict"], serde_json::Value::Null);
    assert_eq!(summary["subjects"][1]["delivery"]["verdict"], "kept");
}

#[test]
fn formats_parse_by_name_and_an_unknown_name_lists_them() {
    for format in Format::all() {
        assert_eq!(format.as_str().parse(), Ok(format));
    }
    let error = "pdf".parse::<Format>().unwrap_err().to_string();
    assert!(
        error.starts_with("unknown format \"pdf\"; there are html, md, csv, json, hgrm, openmetrics,"),
        "{error}"
    );
}

#[test]
fn open_metrics_end_in_eof_and_histograms_are_cumulative() {
    let text = exported(Format::OpenMetrics);
    assert!(text.ends_with("\n# EOF\n"));
    let families: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
    let mut names: Vec<&str> = families.iter().map(|line| line.split(' ').next().unwrap()).collect();
    names.dedup();
    assert_eq!(names.len(), families.len(), "families are not interleaved");
    assert!(text.contains("queuebench_messages_sent_total{system=\"nats\"} "));
    let series =
        "queuebench_latency_seconds_bucket{system=\"nats\",phase=\"steady-2k\",stage=\"publish\",le=\"";
    let buckets: Vec<(&str, u64)> = text
        .lines()
        .filter_map(|line| line.strip_prefix(series))
        .map(|rest| rest.split_once("\"} ").map(|(le, count)| (le, count.parse().unwrap())).unwrap())
        .collect();
    assert!(buckets.is_sorted_by_key(|(_, count)| *count), "{buckets:?}");
    assert_eq!(buckets.last().unwrap().0, "+Inf");
    assert!(buckets.iter().any(|(le, _)| *le == "1.0"));
}

#[test]
fn dashboards_get_one_file_per_direction() {
    let names = |format: Format| -> Vec<String> {
        let entries: Vec<serde_json::Value> = serde_json::from_str(&exported(format)).unwrap();
        entries.iter().map(|entry| entry["name"].as_str().unwrap().to_owned()).collect()
    };
    let (smaller, bigger) = (names(Format::DashboardSmaller), names(Format::DashboardBigger));
    assert!(smaller.contains(&"nats/standard/steady-2k response p95".to_owned()));
    assert!(bigger.contains(&"nats/standard/saturation throughput".to_owned()));
    assert!(bigger.iter().all(|name| !smaller.contains(name)));
}

#[test]
fn omb_gets_a_result_for_each_subject_and_measured_phase() {
    let text = exported(Format::Omb);
    let results: Vec<serde_json::Value> =
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(results.len(), 4 * 3);
    for result in &results {
        // Three trials of eight seconds each: less than a period, so one of its own.
        let lists: Vec<usize> =
            result.as_object().unwrap().values().filter_map(|v| Some(v.as_array()?.len())).collect();
        assert_eq!(lists, [3; 28]);
    }
    let mut nats = results.into_iter().find(|result| result["driver"] == "nats").unwrap();
    for (key, value) in nats.as_object_mut().unwrap() {
        if key.ends_with("Quantiles") {
            let quantiles = value.as_object().unwrap();
            assert!(quantiles.keys().map(|key| key.parse::<f64>().unwrap()).is_sorted());
            assert_eq!(quantiles.keys().next_back().unwrap(), "100.0");
            *value = "…".into();
        }
    }
    insta::assert_snapshot!("omb", serde_json::to_string_pretty(&nats).unwrap());
}

#[test]
fn distributions_are_written_for_every_phase_and_kind() {
    let (run, histograms) = sample::run();
    let files = hgrm_files(&run, &histograms);
    assert_eq!(files.len(), 4 * 4 * 4);
    let (name, text) = &files[0];
    assert_eq!(name, "composite/saturation/response");
    let cumulative: Vec<u64> = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#') && !line.contains("Value"))
        .map(|line| line.split_whitespace().nth(2).unwrap().parse().unwrap())
        .collect();
    assert!(cumulative.is_sorted() && cumulative.len() > 20);
}
