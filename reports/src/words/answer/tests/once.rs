//! A figure stands in one sentence of an output.

use super::{kill, pair};
use crate::{
    conclusion::{gate::Gate, summarize},
    export::{self, Format},
    facts::ViolationKind,
    histograms::Histograms,
    record::Run,
    render,
    statistics::drift::tests::{long_run, sawtooth},
    terminal,
};

fn without_element(html: &str, tag: &str) -> String {
    let end = format!("</{tag}>");
    let parts = html.split(&format!("<{tag}")).map(str::to_owned).collect::<Vec<_>>();
    let rests = parts[1..].iter().map(|part| part.split_once(&end).unwrap().1);
    parts[0].clone() + &rests.collect::<String>()
}

/// The sentences of the terminal, Markdown and the page, without tables, charts and the list of all gates.
fn sentences(run: &Run) -> [String; 3] {
    let terminal = terminal::summary_within(run, None, 2_000);
    let terminal = terminal.lines().filter(|line| !line.trim().contains("  "));
    let markdown = export::to_string(run, &Histograms::default(), Format::Markdown).unwrap();
    let sections = markdown.split("\n## ").filter(|section| !section.starts_with("Gates"));
    let markdown = sections.flat_map(str::lines).filter(|line| !line.starts_with('|'));
    let mut page = render::html(run, &Histograms::default()).unwrap();
    for tag in ["svg", "table", "script", "style", "title"] {
        page = without_element(&page, tag);
    }
    let page = page.split('<').filter_map(|part| Some(part.split_once('>')?.1)).collect::<String>();
    [terminal.collect(), markdown.collect(), page.replace("&#x2f;", "/")]
}

/// The terminal may leave a sentence to the page.
#[track_caller]
fn assert_once(mut run: Run, figures: &[&str]) {
    summarize(&mut run);
    let [terminal, markdown, page] = sentences(&run);
    for figure in figures {
        assert!(terminal.matches(figure).count() <= 1, "{figure} in {terminal}");
        assert_eq!(markdown.matches(figure).count(), 1, "{figure} in {markdown}");
        assert_eq!(page.matches(figure).count(), 1, "{figure} in {page}");
    }
}

fn nats_alone() -> Run {
    let mut run = pair(3);
    run.subjects.truncate(1);
    run
}

#[test]
fn a_loss_and_the_other_violations() {
    let mut run = nats_alone();
    let trial = &mut run.subjects[0].trials[0];
    trial.delivery.lost = 731;
    trial.add_violation(ViolationKind::Lost, "731 were never received".to_owned());
    trial.add_violation(ViolationKind::Altered, "947 arrived altered".to_owned());
    assert_once(run, &["731", "947"]);
}

#[test]
fn violations_of_several_trials() {
    let mut run = nats_alone();
    for (trial, altered) in run.subjects[0].trials.iter_mut().zip([731, 947]) {
        trial.add_violation(ViolationKind::Altered, format!("{altered} arrived altered"));
    }
    assert_once(run, &["731", "947"]);
}

#[test]
fn rejections() {
    let mut run = nats_alone();
    run.subjects[0].trials[0].delivery.rejected = 731;
    assert_once(run, &["731"]);
}

#[test]
fn the_time_to_recover() {
    let mut run = nats_alone();
    kill(&mut run.subjects[0]);
    summarize(&mut run);
    let [_, markdown, _] = sentences(&run);
    assert!(markdown.contains("nats, 2.00 s") && !markdown.contains("after 2.0 s"), "{markdown}");
    assert!(markdown.contains("the offered rate back after 1.0 s, the old p95 back last"), "{markdown}");
}

#[test]
fn an_outage_without_a_recovery() {
    let mut run = nats_alone();
    kill(&mut run.subjects[0]);
    let windows = run.subjects[0].trials.iter_mut().flat_map(|trial| &mut trial.series.windows);
    for window in windows.filter(|window| window.start_s >= 15.0) {
        window.response_p95_us = Some(800_000.0);
    }
    assert_once(run.clone(), &["unavailable for 1.0 s"]);
    run.profile["phase"] = serde_json::json!([{ "name": "steady-10k", "rate": { "from": "1k/s" } }]);
    assert_once(run, &["unavailable for 1.0 s"]);
}

#[test]
fn drifts() {
    assert_once(long_run(120, sawtooth), &["rate falls from", "memory rises from"]);
}

fn with_p95(mut run: Run, p95_ms: &[f64]) -> Run {
    for (subject, ms) in run.subjects.iter_mut().zip(p95_ms) {
        for trial in &mut subject.trials {
            trial.phases[2].end_to_end_us.p95 = ms * 1e3;
        }
    }
    run
}

#[test]
fn the_figures_of_two_versions_alone_and_beside_another_backend() {
    let mut run = pair(3);
    let mut newer = run.subjects[0].clone();
    newer.name = "newer".to_owned();
    newer.version = "9.9".to_owned();
    run.subjects.insert(1, newer);
    let mut run = with_p95(run, &[731.0, 947.0, 500.0]);
    assert_once(run.clone(), &["731 ms", "947 ms", "30 % higher"]);
    run.subjects.pop();
    assert_once(run, &["731 ms", "947 ms", "30 % higher"]);
}

#[test]
fn the_figure_of_one_subject_that_fails_a_gate() {
    let mut run = with_p95(nats_alone(), &[731.0]);
    summarize(&mut run);
    let gate: Gate = "nats.steady-10k.end_to_end_p95_us < 1ms".parse().unwrap();
    run.gates = gate.evaluate(&run, None).unwrap();
    assert_once(run, &["731 ms"]);
}
