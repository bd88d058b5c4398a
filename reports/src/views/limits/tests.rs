//! Each chart of a limited metric draws the limit, and each table marks a figure that missed one.

use crate::{
    conclusion::gate::add_gate,
    histograms::Histograms,
    record::Run,
    render::{html, html_runs},
    sample,
    statistics::summarize,
};

fn page_with(gates: &[&str]) -> String {
    let (mut run, histograms) = sample::run();
    for gate in gates {
        add_gate(&mut run, gate, None);
    }
    html(&run, &histograms).unwrap()
}

fn between<'p>(page: &'p str, start: &str, end: &str) -> &'p str {
    let rest = page.split_once(start).unwrap_or_else(|| panic!("no {start}")).1;
    rest.split_once(end).unwrap().0
}

/// The labels of the limits in a chart.
fn labels<'p>(page: &'p str, chart: &str) -> Vec<&'p str> {
    let svg = between(page, &format!("<title id=\"chart-{chart}"), "</svg>");
    let texts = svg.split(['<', '>']).filter(|text| text.starts_with("limit "));
    crate::text::distinct(texts)
}

#[test]
fn a_chart_of_a_limited_metric_draws_the_limit() {
    let page = page_with(&["p95 < 500ms"]);
    for chart in ["latency-0", "end-to-end-0", "rate-0"] {
        assert_eq!(labels(&page, chart), ["limit 500 ms"], "{chart}");
    }
    assert_eq!(labels(&page, "percentiles-0"), ["limit of p95: 500 ms"]);
    for chart in ["time-0", "parts-0"] {
        assert_eq!(labels(&page, chart), ["limit of end to end p95: 500 ms"], "{chart}");
    }
}

#[test]
fn a_chart_draws_the_strictest_limit_of_each_system_and_says_whose_it_is() {
    let page = page_with(&["p95 < 500ms", "nats.*.p95 < 200ms", "p95 < 900ms"]);
    assert_eq!(labels(&page, "latency-0"), ["limit 500 ms", "limit 200 ms for nats"]);
    let page = page_with(&["nats.*.p95 < 200ms"]);
    assert!(labels(&page, "time-0").is_empty(), "that is the chart of another system");
    assert_eq!(labels(&page, "time-1"), ["limit of end to end p95: 200 ms"]);
}

#[test]
fn a_chart_of_all_phases_draws_the_limit_of_each() {
    let page = page_with(&["*.steady-2k.p95 < 123.456ms", "*.steady-10k.p95 < 500ms"]);
    assert_eq!(labels(&page, "rate-0"), ["limit 123 ms in steady-2k", "limit 500 ms in steady-10k"]);
}

#[test]
fn the_data_of_a_chart_marks_the_percentile_that_missed() {
    let page = page_with(&["nats.*.p95 < 1us"]);
    for chart in ["latency-0", "percentiles-0", "parts-1"] {
        let figure = between(&page, &format!("<title id=\"chart-{chart}"), "</figure>");
        assert_eq!(figure.matches('✗').count(), 1, "{chart}");
    }
}

#[test]
fn a_chart_of_one_group_draws_its_share_of_a_limit_on_all() {
    let (mut run, _) = sample::run();
    run.profile["workload"]["groups"] = 2.into();
    add_gate(&mut run, "*.*.received_per_s > 900", None);
    let run = crate::conclusion::Concluded::of_record(&run);
    let lines = super::lines_for_one_group(&run, queuebench_model::Metric::Received);
    assert_eq!((lines[0].value, &*lines[0].label), (450.0, "limit 900/s, divided among 2 groups"));
}

#[test]
fn a_chart_by_percentile_draws_the_limit_of_each_percentile() {
    let page = page_with(&["p50 < 100ms", "p99 < 500ms", "*.*.response_p99_us < 300ms"]);
    let wanted = ["limit of p50: 100 ms", "limit of p99: 500 ms"];
    assert_eq!(labels(&page, "percentiles-0"), wanted);
}

#[test]
fn a_limit_on_the_acknowledged_rate_gets_its_chart() {
    let page = page_with(&["*.*.throughput_per_s > 900"]);
    assert_eq!(labels(&page, "throughput-0-acknowledged"), ["limit 900/s"]);
}

#[test]
fn the_ledger_marks_a_count_that_failed_its_gate() {
    let (mut run, _) = sample::raw(3);
    run.subjects[1].trials[0].delivery.duplicated = 77;
    summarize(&mut run);
    add_gate(&mut run, "*.delivery.duplicated == 0", None);
    let page = html(&run, &Histograms::default()).unwrap();
    let ledger = between(&page, "class=\"ledger\"", "</table>");
    assert!(ledger.contains("<td class=\"bad\">✗ 77<") && ledger.matches('✗').count() == 1, "{ledger}");
}

fn comparison(before: &Run, after: &Run) -> String {
    let none = Histograms::default();
    html_runs(&[(before, &none), (after, &none)]).unwrap()
}

#[test]
fn a_comparison_marks_the_figure_in_each_of_its_tables_and_draws_the_limit() {
    let before = sample::run().0;
    let mut after = before.clone();
    add_gate(&mut after, "nats.steady-10k.p99 < 100us", None);
    let page = comparison(&before, &after);
    let marks = |start, end| between(&page, start, end).matches('✗').count();
    assert_eq!(marks("class=\"changes\"", "</table>"), 1);
    assert_eq!(marks("<title id=\"chart-limited-0", "</figure>"), 1, "the chart's data");
    assert_eq!(marks("id=\"ratios\"", "</details>"), 1, "figure by figure");
    assert_eq!(marks("id=\"trials-A\"", "</details>"), 0);
    assert_eq!(marks("id=\"trials-B\"", "</details>"), after.subjects[1].trials.len() + 1, "with the median");
    assert_eq!(labels(&page, "limited-0"), ["limit 100 µs for nats (B)"]);
}

#[test]
fn the_tables_by_phase_compare_a_system_whose_name_has_another_version() {
    let [before, after] = ["nats@2.10", "nats@2.11"].map(|name| {
        let (mut run, _) = sample::raw(3);
        run.subjects[1].edit(|subject| subject.name = name.to_owned());
        summarize(&mut run);
        run
    });
    assert!(between(&comparison(&before, &after), "id=\"ratios\"", "</details>").contains("nats@2.11"));
}

#[test]
fn a_history_draws_the_latest_limit_and_marks_the_run_that_missed_its_own() {
    use crate::views::{history, stored::StoredRun};
    let runs = ["nats.steady-10k.p95 < 1us", "nats.steady-10k.p95 < 500ms"].map(|gate| {
        let (mut run, _) = sample::run();
        add_gate(&mut run, gate, None);
        StoredRun::from_run(&crate::conclusion::Concluded::of_record(&run), None)
    });
    let mut query = history::HistoryQuery::of_answer();
    query.subject = Some("nats".to_owned());
    query.phase = Some("steady-10k".to_owned());
    let page = crate::render::html_history(&history::history(&runs, &query), "runs".as_ref()).unwrap();
    assert_eq!(labels(&page, "history-0"), ["limit 500 ms"]);
    assert_eq!(page.matches("<td class=\"bad\">✗").count(), 1);
}
