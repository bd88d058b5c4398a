//! Each kind of run leads with what it was asked.

use queuebench_model::LoadVerdict;
use serde_json::json;

use super::assert_sound;
use crate::{
    answer::answer,
    conclusion::{
        gate::Gate,
        objective::Objective,
        samples::{long_run, sawtooth},
    },
    export::{self, Format},
    histograms::Histograms,
    record::{Run, Subject, folder::RunFolder},
    render::{html, html_with_baseline},
    sample,
    statistics::summarize,
    terminal,
};

/// The page down to the line on the load.
fn top(run: &mut Run) -> String {
    summarize(run);
    let page = html(run, &Histograms::default()).unwrap();
    assert_sound(&page);
    let load = page.find(">Load: ").unwrap();
    page[page.find("<header>").unwrap()..load + page[load..].find("</p>").unwrap()].replace("&#x2f;", "/")
}

#[track_caller]
fn assert_in_order(text: &str, parts: &[&str]) {
    parts.iter().fold(text, |rest, part| {
        rest.split_once(part).unwrap_or_else(|| panic!("no {part} in {rest:.3000}")).1
    });
}

fn everywhere(run: &mut Run) -> [String; 3] {
    [
        top(run),
        terminal::summary_within(run, None, 100),
        export::to_string(run, &Histograms::default(), Format::Markdown).unwrap(),
    ]
}

#[test]
fn a_table_names_its_bursts_and_shows_a_hold_beside_them() {
    let (mut run, _) = sample::run();
    for text in everywhere(&mut run) {
        assert_in_order(&text, &["Throughput and memory use are those of short bursts (8 s); --hold"]);
    }
    sample::attach(&mut run, &long_run(75, sawtooth));
    for text in everywhere(&mut run) {
        assert_in_order(&text, &["soaked 75", "61,800", "29,200", "65.0", "994"]);
        assert!(!text.contains("--hold"));
    }
    assert_in_order(
        &html(&run, &Histograms::default()).unwrap().replace("&#x2f;", "/"),
        &[
            "<b>Slows down:",
            "<figcaption>End to end p95 at 10,000",
            "<figcaption>Delivered throughput with 256",
            "falls from 38,000 to 18,000/s within a minute, then returns to",
            "Delivered rate in the soak test",
            "Memory (MiB) in the soak test",
        ],
    );
}

#[test]
fn a_long_phase_leads_with_its_drift() {
    let mut run = long_run(75, sawtooth);
    let top = top(&mut run);
    assert!(top.contains("chart-drift-0-0") && !top.contains("bursts"));
    assert_in_order(
        &answer(&run).details.join(" "),
        &["p95 rises from 51 to 1,400 ms", "then returns", "memory rises from 110 to 980 MiB within 75 s"],
    );
    let json = export::to_string(&run, &Histograms::default(), Format::Json).unwrap();
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(&json).unwrap()["drift"][0]["found"][2]["quantity"],
        "rss_bytes"
    );
}

#[test]
fn a_cache_that_fills_is_told_from_a_leak() {
    let run = long_run(60, |at_s| [1_000.0, 20.0, 100.0 + 10.0 * at_s.min(24.0) + at_s / 20.0]);
    assert_in_order(&answer(&run).details.join(" "), &["to 340 MiB within 24 s, then levels off."]);
}

#[test]
fn an_objective_has_its_metric_its_limit_and_one_table() {
    let (mut run, _) = sample::run();
    let conditions = vec!["response_p99_us < 4ms".parse().unwrap()];
    let objective =
        Objective { conditions, phase: "steady-2k".to_owned(), rate_per_s: 2e3, worker_limit_per_s: None };
    run.subjects.iter_mut().for_each(|subject| subject.edit(|subject| objective.describe(subject)));
    let top = top(&mut run);
    assert_in_order(
        &top,
        &["Response p99 at", ">limit 4 ms<", "server cores\">0.0", "client cores\">0.024<", "in steady-10k"],
    );
    assert!(top.matches("<table class=").count() == 1);
}

/// Kills one of three replicas from 14 to 16 s, in a phase that ends at 19 s.
fn kill(subject: &mut Subject, silent_until_s: f64) {
    subject.settings.insert("durability.replicas".to_owned(), 3.into());
    for trial in &mut subject.trials {
        trial.faults.push(sample::fault("kill", "node-1 (leader)", 14.0, 16.0));
        for window in
            trial.series.windows.iter_mut().filter(|it| (14.0..silent_until_s).contains(&it.start_s))
        {
            (window.acknowledged, window.received, window.response_p95_us) = (0, 0, None);
        }
    }
}

#[test]
fn a_fault_leads_with_its_timeline_and_with_all_who_did_not_recover() {
    let (mut run, _) = sample::run();
    run.subjects[1..]
        .iter_mut()
        .zip([27.0, 16.5, 15.0])
        .for_each(|(subject, until_s)| kill(subject, until_s));
    let fates = "nats (unavailable for at least 5.0 s) had not recovered when the phase ended.";
    assert_in_order(
        &top(&mut run),
        &[
            fates,
            "</header>",
            "restarted the killed server of kafka before",
            "chart-events-rate",
            "f fault",
            "nats, kafka and composite: leader killed</text>",
            "≥ 5.0",
            "faults: leader killed",
        ],
    );
    assert_in_order(
        &answer(&run).details.join(" "),
        &["nats (leader killed): its times are estimates", "a longer --duration", "kafka (leader killed)"],
    );
    let gate: Gate = "*.steady-10k.unavailable_us < 60s".parse().unwrap();
    let results = gate.evaluate(&run, None).unwrap();
    assert!(
        !results[1].result.holds && results[2].result.holds,
        "a lower bound proves no limit: {results:?}"
    );
    run.subjects[0].trials[0].set_not_verified("it did not answer");
    run.subjects[3].trials[0].delivery.verdict = crate::record::DeliveryVerdict::Violated;
    assert_in_order(&top(&mut run), &["broke", "not verified", fates, "</header>"]);
}

#[test]
fn captions_and_the_load_name_work_failures_and_events() {
    let (mut run, _) = sample::run();
    run.subjects
        .iter_mut()
        .flat_map(|subject| &mut subject.trials)
        .for_each(|trial| trial.phases.truncate(2));
    run.profile["consumer"] =
        json!({ "work": "5ms", "concurrency": 4, "fail": "10%", "always_fail": "0%", "delay": "0s" });
    assert_in_order(
        &top(&mut run),
        &[
            "p95 at 2,000 messages/s, 5ms of work, 10% of attempts failing<",
            "4 workers per consumer · 5ms of work · 10%",
        ],
    );
    run.profile["consumer"]["event"] = json!([{ "at": "4500ms", "kind": "leave", "count": 2 }]);
    assert_in_order(&top(&mut run), &["chart-events-rate", ">2 leave</text>", "Load: ", "2 leave at 4.5 s"]);
}

#[test]
fn only_a_failed_gate_stands_above_the_answer() {
    let (mut run, _) = sample::run();
    crate::gate::add_gate(&mut run, "*.steady-2k.response_p95_us < 2ms", None);
    let [page, _, markdown] = everywhere(&mut run);
    assert_in_order(&page, &["<h1", "Gate failed", "for kafka in", "for composite in", "</header"]);
    assert_in_order(&markdown, &["Gate failed", "| system"]);
    assert!(!page.contains("for nats in"));
}

#[test]
fn a_latency_that_leaves_out_unsent_messages_is_no_bound_and_no_win() {
    let (mut run, _) = sample::run();
    run.subjects
        .iter_mut()
        .flat_map(|subject| &mut subject.trials)
        .for_each(|trial| trial.phases.truncate(2));
    for phase in run.subjects[1].trials.iter_mut().map(|trial| &mut trial.phases[1]) {
        phase.extra.insert("unsent".to_owned(), (499 * phase.response_us.count).into());
        phase.load_verdict = LoadVerdict::GeneratorLimited;
    }
    assert_in_order(&top(&mut run), &["messages were never sent", "</header>", "not all were sent"]);
    run.subjects.retain(|subject| subject.name == "nats");
    let top = top(&mut run);
    assert!(top.contains("99.8 % of the messages were never sent") && !top.contains("at most"));
}

#[test]
fn a_page_includes_its_search_and_its_hold() {
    let (run, histograms) = sample::run();
    let root = tempfile::tempdir().unwrap();
    let store = |root: &std::path::Path, name: &str, run: &Run| {
        let folder = RunFolder::create(root, name).unwrap();
        folder.write_record(run).unwrap();
        folder.finish().unwrap()
    };
    let folder = store(root.path(), "run", &run);
    store(folder.path(), "headroom", &run);
    store(folder.path(), "hold", &long_run(75, sawtooth));
    let page = html_with_baseline(&folder, &run, &histograms, None).unwrap();
    assert_sound(&page);
    assert_in_order(&page, &["The search for headroom", "61,800", "The trials of the soak test", "29,160"]);
}

#[test]
fn a_comparison_of_runs_opens_with_what_one_of_them_lost() {
    let (sound, histograms) = sample::run();
    let mut lossy = sound.clone();
    let delivery = &mut lossy.subjects[1].trials[0].delivery;
    delivery.lost = 402;
    delivery.verdict = crate::record::DeliveryVerdict::Violated;
    let page = crate::render::html_runs(&[(&sound, &histograms), (&lossy, &histograms)]).unwrap();
    assert_in_order(&page, &["<main", "In the new run:", "nats lost 402 of", "<table"]);
}
