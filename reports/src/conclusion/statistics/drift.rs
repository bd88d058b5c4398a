//! Finds drift: a rate, latency, memory or disk use that changes while the load stays the same.
//!
//! A phase is cut into steps, and a running median removes stalls and bursts. The level at the start is then compared
//! with the worst level, wherever that is: a fitted line would miss a table that slows down until each vacuum.
//! The steps of a long phase would swallow such a cycle, so its beginning is also looked at alone, in finer steps.

use queuebench_model::{Drift, Phase, Quantity, Step, Subject, Trend, Trial, Window};

use crate::{
    conclusion::statistics::{fault_set, median},
    run::{Counted, Run},
};

mod levels;

use levels::STEPS;
pub(crate) use levels::{Levels, step_ranges};

/// A shorter phase is not judged.
const LONG_S: f64 = 30.0;
/// The beginnings of a phase that are also judged alone.
const BEGINNINGS_S: [f64; 4] = [120.0, 600.0, 3_600.0, 21_600.0];
/// The running median takes at least so many steps and seconds, so that a stall of a few seconds does not move it.
const SMOOTHING: (usize, f64) = (5, 8.5);
/// If the run lost this much more of the machine at the slower end, the machine may be the cause.
const DISTURBED_SHARE: f64 = 0.1;
/// A figure has levelled off while it stays within this share of its change.
const SETTLED_SHARE: f64 = 0.07;
const MIB: f64 = 1_048_576.0;

/// The least factor and the least difference that matter to a user.
fn least_change(quantity: Quantity) -> (f64, f64) {
    match quantity {
        Quantity::Rate => (1.5, 5.0),
        Quantity::Latency => (3.0, 1_000.0),
        Quantity::Memory | Quantity::Stored => (1.3, 32.0 * MIB),
        Quantity::DiskWrites => (3.0, MIB),
    }
}

/// Whether a figure is so much worse than an earlier one that it matters to a user.
pub(crate) fn has_worsened(quantity: Quantity, from: f64, to: f64) -> bool {
    let (factor, difference) = least_change(quantity);
    let [low, high] = if quantity == Quantity::Rate { [to, from] } else { [from, to] };
    high > factor * low && high - low > difference
}

pub(crate) fn trend_of(run: &Run, subject: &Subject, trial: &Trial, phase: &Phase) -> Trend {
    let end_to_end =
        run.counted() == Counted::Messages && run.consumes_in(&phase.name) && phase.end_to_end_us.count > 0;
    let shorter = BEGINNINGS_S.into_iter().filter(|length_s| *length_s < phase.length_s().round());
    let beginnings: Vec<_> = shorter.map(|length_s| steps(trial, phase, length_s, end_to_end)).collect();
    let steps = steps(trial, phase, f64::INFINITY, end_to_end);
    let is_constant = !run.rate_varies(&phase.name)
        && run.consumes_in(&phase.name)
        && trial.backlog.is_none()
        && trial.consumer_periods.is_empty()
        && fault_set(subject, &phase.name).is_empty();
    // A fixed heap becomes resident page by page, whatever the server needs.
    let is_judged = |it: &Quantity| *it != Quantity::Memory || subject.setup.fixed_heap_bytes.is_none();
    let drift = (is_constant && is_long(phase.length_s()) && steps.len() >= STEPS / 2).then(|| {
        Quantity::ALL
            .into_iter()
            .filter(is_judged)
            .filter_map(|it| strongest(&steps, &beginnings, it))
            .collect()
    });
    let mut outages = trial.outages.clone();
    outages.retain(|outage| (phase.start_s..phase.end_s).contains(&outage.start_s));
    for outage in &mut outages {
        outage.start_s -= phase.start_s;
    }
    Trend { phase: phase.name.clone(), length_s: run.length_s(phase), end_to_end, steps, drift, outages }
}

/// Whether a phase is long enough to show if its figures last.
pub(crate) fn is_long(length_s: f64) -> bool {
    length_s.round() >= LONG_S
}

/// The trends of the subjects in one phase, or in the hold.
pub(crate) struct Trends<S> {
    pub(crate) is_hold: bool,
    /// Never empty.
    pub(crate) subjects: Vec<(S, Trend)>,
}

/// The hold, and then each long phase with a constant load.
pub(crate) fn trends<'r>(run: &'r Run) -> Vec<Trends<&'r Subject>> {
    let collect = |is_hold, of: &dyn Fn(&Subject) -> Option<Trend>| Trends {
        is_hold,
        subjects: run
            .subjects
            .iter()
            .filter_map(|subject: &'r Subject| Some((subject, of(subject)?)))
            .collect(),
    };
    let mut all = vec![collect(true, &|subject| Some(subject.hold.as_ref()?.trend.clone()))];
    all.extend(
        run.measured_phases().iter().map(|phase| collect(false, &|subject| typical(run, subject, phase))),
    );
    all.retain(|trends| !trends.subjects.is_empty());
    all
}

/// The trend of one trial, with only the drift that most trials share.
fn typical(run: &Run, subject: &Subject, phase: &str) -> Option<Trend> {
    let long = subject.counted(phase).filter(|(_, phase)| is_long(phase.length_s()));
    let all: Vec<Trend> = long.map(|(trial, phase)| trend_of(run, subject, trial, phase)).collect();
    let is_shared = |drift: &Drift| {
        let is_same =
            |other: &&Drift| other.quantity == drift.quantity && other.is_worse() == drift.is_worse();
        super::Vote::new(all.iter().flat_map(Trend::drifts).filter(is_same).count(), all.len()).is_most()
    };
    let agreement =
        |trend: &&Trend| trend.drifts().iter().map(|it| if is_shared(it) { 10 } else { -1 }).sum::<i32>();
    let mut shown = all.iter().max_by_key(agreement)?.clone();
    shown.drift.as_mut()?.retain(is_shared);
    Some(shown)
}

/// The drift of the whole phase, unless one of its beginnings shows a worse one.
fn strongest(whole: &[Step], beginnings: &[Vec<Step>], quantity: Quantity) -> Option<Drift> {
    // Finer steps always reach a little further, but only the whole phase shows how a drift ends.
    let size = |drift: &Drift| (drift.to - drift.from).abs();
    let is_worse = |early: &Drift, known: &Drift| {
        early.is_worse() && (!known.is_worse() || size(early) > 1.25 * size(known))
    };
    let early = beginnings.iter().filter_map(|steps| find(steps, quantity));
    find(whole, quantity)
        .into_iter()
        .chain(early)
        .reduce(|known, early| if is_worse(&early, &known) { early } else { known })
}

/// The steps of the first `length_s` of a phase.
fn steps(trial: &Trial, phase: &Phase, length_s: f64, end_to_end: bool) -> Vec<Step> {
    let window_s = trial.series.window_s;

    let windows: Vec<&Window> = trial
        .windows_within(phase)
        .take_while(|it| it.start_s + window_s <= phase.start_s + length_s)
        .collect();
    let before = trial.series.windows.partition_point(|window| window.start_s < phase.start_s);
    let step = |range: std::ops::Range<usize>| {
        let part = &windows[range.clone()];
        let (start_s, length_s) = (part[0].start_s, part.len() as f64 * window_s);
        let middle = |of: &dyn Fn(&Window) -> Option<f64>| {
            median(&part.iter().copied().filter_map(of).collect::<Vec<_>>())
        };
        let messages: u64 =
            part.iter().map(|it| if end_to_end { it.received } else { it.acknowledged }).sum();
        let metered = phase.disturbance.iter().flat_map(|found| &found.windows);
        let metered = metered.filter(|window| (start_s..start_s + length_s).contains(&window.start_s));
        Step {
            at_s: start_s + length_s / 2.0 - phase.start_s,
            rate_per_s: messages as f64 / length_s,
            p95_us: middle(&|it| if end_to_end { it.end_to_end_p95_us } else { it.response_p95_us }),
            rss_bytes: middle(&|it| Some(it.subject_rss_bytes? as f64)),
            stored_bytes: middle(&|it| Some(it.stored_bytes? as f64)),
            disk_bytes_per_s: trial
                .disk_writes
                .get(before + range.start..before + range.end)
                .map(|bytes| bytes.iter().sum::<f64>() / length_s),
            disturbed_share: median(
                &metered.map(|window| window.disturbance.shares().sum()).collect::<Vec<_>>(),
            ),
        }
    };
    step_ranges(windows.len()).map(step).collect()
}

/// The drift of one quantity. A change for the worse goes before one for the better.
fn find(steps: &[Step], quantity: Quantity) -> Option<Drift> {
    let (steps, values): (Vec<&Step>, Vec<f64>) =
        steps.iter().filter_map(|step| Some((step, quantity.in_step(step)?))).unzip();
    if values.len() < STEPS / 2 {
        return None;
    }
    let step_s = (steps[steps.len() - 1].at_s - steps[0].at_s) / (values.len() - 1) as f64;
    // Servers write in bursts, at each checkpoint. An odd number of steps has one of them as its median.
    let least = if quantity == Quantity::DiskWrites { values.len() / 3 } else { SMOOTHING.0 };
    let span = (least | 1..values.len()).step_by(2).find(|span| *span as f64 * step_s >= SMOOTHING.1)?;
    let smooth = Levels::from_steps(&values, span, least_change(quantity))?;
    let (levels, last) = (&smooth.levels, smooth.levels.len() - 1);
    // A change for the worse is positive.
    let sign = if quantity == Quantity::Rate { -1.0 } else { 1.0 };
    let changes: Vec<f64> = values.windows(2).map(|pair| sign * smooth.log_ratio(pair[0], pair[1])).collect();
    let change = |at: usize| sign * smooth.log_ratio(levels[0], levels[at]);
    let disturbed = |at: usize| {
        median(&steps[at..at + span].iter().filter_map(|step| step.disturbed_share).collect::<Vec<_>>())
            .unwrap_or(0.0)
    };
    let is_drift = |at: &usize| {
        smooth.has_moved(*at)
            && !(quantity.is_speed()
                && (disturbed(*at) - disturbed(0)) * change(*at).signum() > DISTURBED_SHARE)
    };
    // Of equal levels this takes the first.
    let worst = (1..=last)
        .rev()
        .filter(|at| change(*at) > 0.0)
        .filter(is_drift)
        .max_by(|a, b| change(*a).total_cmp(&change(*b)));
    let at = worst.or_else(|| Some(last).filter(|at| quantity.is_speed() && is_drift(at)))?;

    // A median cuts off the ends of a slope, so follow the steps as long as they go on in its direction.
    let goes_on = |step: usize| changes.get(step).is_some_and(|it| it * change(at) > 0.0);
    let from = if (0..span / 2).all(goes_on) { values[0] } else { levels[0] };
    let mut end = (at..at + span).find(|step| values[*step] == levels[at])?;
    while end + 1 < at + span && goes_on(end) {
        end += 1;
    }
    let to = values[end];
    let settled =
        values.iter().rev().take_while(|value| ((*value - to) / (to - from)).abs() < SETTLED_SHARE).count();
    let levels_off = settled * 4 >= values.len();
    let end = if levels_off { values.len() - settled } else { end };
    let is_back = (levels[last] - from) / (levels[at] - from) < 0.5;

    Some(Drift {
        quantity,
        from,
        to,
        within_s: steps[end].at_s + step_s / 2.0,
        levels_off,
        back_to: is_back.then_some(levels[last]),
    })
}

#[cfg(test)]
pub(crate) mod tests;
