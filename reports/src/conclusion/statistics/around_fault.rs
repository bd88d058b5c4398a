//! Latency and backlog before and after one fault.

use queuebench_model::{
    Fault, Trial, Window,
    recovery::{phase_of, recovery_after},
};

use crate::conclusion::statistics::median;

/// A backlog of this many messages is normal in transit to consumers that keep up.
const IN_TRANSIT: f64 = 100.0;

pub(crate) fn recovered_s(trial: &Trial, fault: &Fault) -> Option<f64> {
    Some((fault.start_s + recovery_after(trial, fault)?.recovery_s()?).max(fault.end_s?))
}

/// Time from the fault until the backlog, after its peak, is down to twice its median before the fault or to a
/// twentieth of the peak.
pub(crate) fn drained_s(trial: &Trial, fault: &Fault) -> Option<f64> {
    if recovery_after(trial, fault).is_some_and(|after| after.outlasts_phase) {
        return None;
    }
    let backlogs = |from_s, to_s| {
        windows(trial, fault, from_s, to_s).filter_map(|window| Some((window.backlog?, window.start_s)))
    };
    let before = median(&backlogs(0.0, fault.start_s).map(|(backlog, _)| backlog as f64).collect::<Vec<_>>());
    let (peak, peak_s) = backlogs(fault.start_s, f64::MAX).max_by_key(|(backlog, _)| *backlog)?;
    let usual = (2.0 * before.unwrap_or(0.0)).max(peak as f64 / 20.0).max(IN_TRANSIT);
    if peak as f64 <= usual {
        return Some(0.0);
    }
    let (_, start_s) = backlogs(peak_s, f64::MAX).find(|(backlog, _)| *backlog as f64 <= usual)?;
    Some(start_s + trial.series.window_s - fault.start_s)
}

/// The windows of the fault's phase that begin between two times, and end before the next fault.
pub(crate) fn windows<'a>(
    trial: &'a Trial,
    fault: &Fault,
    from_s: f64,
    to_s: f64,
) -> impl Iterator<Item = &'a Window> {
    let later = trial.faults.iter().map(|next| next.start_s).filter(|start_s| Some(*start_s) > fault.end_s);
    let span = from_s..later.map(|start_s| start_s - trial.series.window_s).fold(to_s, f64::min);
    let all = phase_of(trial, fault).into_iter().flat_map(|phase| trial.windows_within(phase));
    all.filter(move |window| span.contains(&window.start_s))
}

pub(crate) fn p95s(trial: &Trial, fault: &Fault, from_s: f64, to_s: f64) -> Vec<f64> {
    windows(trial, fault, from_s, to_s).filter_map(|window| window.response_p95_us).collect()
}
