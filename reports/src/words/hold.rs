//! The figures of a hold in the table of the answer, and the note on how long its figures were measured.

use queuebench_model::{Hold, KeptUp, Metric, Quantity, Unit};

use crate::{
    conclusion::{Concluded, Subject},
    text::{Scale, at_rate, bounds, significant, span},
    words::load::{FAILED, column_scale},
};

fn holds(run: &Concluded) -> impl Iterator<Item = &Hold> {
    run.subjects.iter().flat_map(|subject| &subject.hold).filter(|hold| !hold.figures.is_empty())
}

/// Like ` at 800/s`, if all subjects were held at one rate.
fn shared_rate(run: &Concluded) -> Option<String> {
    let mut holds = holds(run);
    let first = at_rate(holds.next()?.offered_per_s);
    holds.all(|hold| at_rate(hold.offered_per_s) == first).then_some(first)
}

/// Like `held 120 s at 800/s`, or `held 30 s to 120 s`; `None` without a hold.
pub(crate) fn held(run: &Concluded) -> Option<String> {
    holds(run).next()?;
    let (shortest, longest) = bounds(holds(run).map(|hold| hold.trend.length_s));
    let [shortest, longest] = [shortest, longest].map(span);
    let rate = shared_rate(run).unwrap_or_default();
    Some(if shortest == longest {
        format!("soaked {longest}{rate}")
    } else {
        format!("soaked {shortest} to {longest}{rate}")
    })
}

/// Whether the hold's figure stands beside a column: memory, and what the held phase measures.
pub(crate) fn has_column(run: &Concluded, phase: &str, metric: Metric) -> bool {
    holds(run).any(|hold| {
        let is_measured = metric == run.latency_metric(phase) && hold.offered_per_s.is_some()
            || metric == run.rate_metric(phase) && run.throughput_phase().as_deref() == Some(phase);
        metric == Metric::RssPeak || hold.trend.phase == phase && is_measured
    })
}

/// A subject's held figure in the unit of the column beside it, and a word on its backlog, drift or disturbance. The figure
/// names its rate unless the heading does.
pub(crate) fn cell(
    run: &Concluded,
    subject: &Subject,
    phase: &str,
    metric: Metric,
) -> Option<(String, Option<&'static str>)> {
    let hold = subject.hold.as_ref()?;
    if hold.has_failed(metric) {
        return Some((FAILED.to_owned(), None));
    }
    let quantity = match metric.unit() {
        Unit::PerSecond => Quantity::Rate,
        Unit::Bytes => Quantity::Memory,
        _ => Quantity::Latency,
    };
    let drift = hold.trend.drifts().iter().find(|drift| drift.quantity == quantity);
    let value = significant(hold.figure(metric)? / column_scale(run, phase, metric).factor, 3);
    let drift = drift.map(|drift| if drift.to < drift.from { "↘ falls" } else { "↗ rises" });
    let behind = (hold.kept_up == Some(KeptUp::No) && quantity.is_speed()).then_some("△ fell behind");
    let word = behind.or(drift).or((hold.disturbed && quantity.is_speed()).then_some("△ disturbed"));
    let rate = if shared_rate(run).is_some() { String::new() } else { at_rate(hold.offered_per_s) };
    let bound = if hold.is_lower_bound(metric) { "≥" } else { "" };
    Some((format!("{bound}{value}{rate}"), word))
}

/// Like `8.63 s`, or `at least 101 ms`.
pub(crate) fn figure(hold: &Hold, metric: Metric) -> Option<String> {
    if hold.has_failed(metric) {
        return Some(FAILED.to_owned());
    }
    let bound = if hold.is_lower_bound(metric) { "at least " } else { "" };
    Some(format!("{bound}{}", Scale::alone(metric.unit(), hold.figure(metric)?)))
}

/// Says that a comparison's throughput and memory are those of short bursts, if they are, or how long the steps of
/// its curve were.
pub(crate) fn burst_note(run: &Concluded) -> Option<String> {
    let has_events = !run.profile.work.events.is_empty()
        || run.trials().any(|trial| !trial.faults.is_empty() || trial.backlog.is_some());
    if let Some(curves) = run.curves() {
        let length = span(curves.step_length_s()?);
        let longest = curves.subjects.iter().find_map(|subject| subject.curve.lasted());
        let note = match longest.map(|check| span(check.length_s)) {
            Some(longest) => format!(
                "Most rates lasted {length} in a trial, and the highest {longest}; --hold 2m tries it for longer."
            ),
            None => {
                format!("Most rates lasted {length} in a trial; --hold 2m checks that the highest one lasts.")
            }
        };
        return run.subjects.iter().all(|subject| subject.holds.is_empty()).then_some(note);
    }
    if run.replay.is_some() && held(run).is_none() {
        return None;
    }
    if run.compared != "queues" || run.capacity.is_some() || has_events || run.objective().is_some() {
        return None;
    }
    let phase = run.throughput_phase().or_else(|| run.headline_phase())?;
    let first = run.phases_named(&phase).next()?;
    let length_s = run.length_s(first);
    let figures = if run.throughput_phase().is_some() { "Throughput" } else { "Latency" };
    let rest = if held(run).is_some() {
        "“soaked” is the soak test"
    } else if run.subjects.iter().any(|subject| !subject.holds.is_empty()) {
        "the soak test did not finish"
    } else {
        "--hold 2m shows whether they last"
    };
    run.is_burst(first)
        .then(|| format!("{figures} and memory use are those of short bursts ({}); {rest}.", span(length_s)))
}
