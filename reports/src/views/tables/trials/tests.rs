use queuebench_model::RateStep;

use crate::{
    conclusion::gate::add_gate,
    histograms::Histograms,
    record::Run,
    render::{html, html_runs},
    sample,
    statistics::summarize,
};

fn text_of(markup: &str) -> String {
    let pieces = markup.split('<').map(|piece| piece.split_once('>').map_or(piece, |(_, text)| text));
    Vec::from_iter(pieces).join(" ").replace("&#x2f;", "/")
}

fn numbers(text: &str) -> Vec<f64> {
    let text = text.replace(',', "");
    text.split(|sign: char| !sign.is_ascii_digit() && sign != '.')
        .filter_map(|word| word.parse().ok())
        .collect()
}

/// Checks that the target of each figure has that figure, and returns their number. Other rounding may show it there.
fn follow_figures(page: &str) -> usize {
    let links = Vec::from_iter(page.split("<a class=\"figure\" href=\"#").skip(1));
    for link in &links {
        let (id, rest) = link.split_once("\">").unwrap();
        let figure = text_of(rest.split_once("</a>").unwrap().0);
        let rows = page.split_once(&format!("<tbody id=\"{id}\">")).unwrap_or_else(|| panic!("no {id}")).1;
        let rows = text_of(rows.split_once("</tbody>").unwrap().0);
        for wanted in numbers(&figure) {
            // A figure with a unit of its own may stand in a column of ms.
            let scales: &[f64] = if figure.contains("µs") { &[1.0, 1e3] } else { &[1.0] };
            let mut found =
                numbers(&rows).into_iter().flat_map(|found| scales.iter().map(move |scale| found * scale));
            let has_it = found.any(|found| (found / wanted - 1.0).abs() < 0.005 || found == wanted);
            assert!(has_it, "{id} lacks {figure}: {rows}");
        }
    }
    links.len()
}

fn page(run: &Run) -> String {
    html(run, &Histograms::default()).unwrap()
}

fn with_curves() -> Run {
    let (mut run, _) = sample::raw(3);
    let step = |offered_per_s, p95_us, kept_up| RateStep {
        offered_per_s,
        p95_us,
        kept_up,
        length_s: 1.0,
        ..RateStep::default()
    };
    for subject in &mut run.subjects {
        subject.edit(|subject| {
            for factor in [1.0, 1.37, 1.11] {
                let steps =
                    [step(500.0, 1e3 * factor, true), step(5e3, 7e3 * factor, true), step(7e3, 9e5, false)];
                subject.curve.steps.extend(steps);
            }
            subject.curve.checks = vec![RateStep { length_s: 10.0, ..step(5e3, 12_300.0, true) }];
        });
    }
    summarize(&mut run);
    run
}

#[test]
fn each_figure_of_a_run_leads_to_trials_that_have_it() {
    for trials in [1, 3, 4] {
        let (mut run, _) = sample::raw(trials);
        summarize(&mut run);
        assert!(follow_figures(&page(&run)) >= 4 * 7);
    }
    assert!(follow_figures(&page(&with_curves())) >= 4 * 5);
}

#[test]
fn each_figure_of_a_comparison_leads_to_the_trials_of_its_run() {
    let none = Histograms::default();
    for before in [sample::run().0, with_curves()] {
        let mut after = before.clone();
        for phase in after.subjects[1].trials.iter_mut().flat_map(|trial| &mut trial.phases) {
            phase.end_to_end_us.p95 *= 1.7;
        }
        summarize(&mut after);
        assert!(follow_figures(&html_runs(&[(&before, &none), (&after, &none)]).unwrap()) >= 4 * 2 * 3);
    }
}

#[test]
fn the_mark_stands_on_the_trial_that_missed_and_not_on_a_median_that_passes() {
    let (mut run, _) = sample::raw(3);
    run.subjects[1].trials[1].phases[1].end_to_end_us.p99 = 987_000.0;
    run.subjects[1].trials[1].phases[2].end_to_end_us.p99 = 987_000.0;
    summarize(&mut run);
    add_gate(&mut run, "nats.*.p99 < 500ms", None);
    let page = page(&run);
    let (answer, trials) = page.split_once("id=\"trials\"").unwrap();
    let table = answer.split_once("class=\"answer ").unwrap().1.split_once("</table>").unwrap().0;
    assert!(!table.contains("<td class=\"bad\"") && table.contains("✗ 987 ms in trial 2"), "{table}");
    assert_eq!(trials.matches("<td class=\"bad\">✗ 987").count(), 2);
    assert_eq!(trials.matches("<td class=\"bad\">").count(), 2);
}

#[test]
fn a_metric_that_missed_its_limit_gets_a_column() {
    let (mut run, _) = sample::run();
    add_gate(&mut run, "nats.steady-10k.p99.9 < 1us", None);
    let page = page(&run);
    let table = page.split_once("class=\"answer ").unwrap().1.split_once("</table>").unwrap().0;
    assert!(table.contains("p99.9") && table.matches("<td class=\"bad\"").count() == 1, "{table}");
    follow_figures(&page);
    let terminal = crate::terminal::summary_within(&run, None, 100);
    assert!(terminal.lines().any(|line| line.starts_with("  nats") && line.contains("✗ ")), "{terminal}");
}
