//! Smooths a rate over time. The few messages of a short slice come by chance, and their line would be all noise.

use queuebench_model::Moment;

/// A mean over so many messages varies by about 2 %.
const MESSAGES: f64 = 2_500.0;
/// So many messages that wait, or that get no answer, are no chance.
const FEW_MESSAGES: f64 = 5.0;
/// A backlog of so many seconds of the load is no longer only what is on its way.
const CALM_LOAD_S: f64 = 0.5;

/// A moving average of the rates of equal slices, which reaches at most `share` of them to each side.
pub(super) fn smoothed(rates_per_s: &[f64], slice_s: f64, share: f64) -> Vec<f64> {
    let slices = rates_per_s.len() as f64;
    let messages_in_slice = rates_per_s.iter().sum::<f64>() / slices * slice_s;
    let reach = (MESSAGES / messages_in_slice).min(share * slices).max(1.0);
    let mean_at = |at: usize| {
        let weight = |other: usize| (reach - at.abs_diff(other) as f64).max(0.0);
        let weights: f64 = (0..rates_per_s.len()).map(weight).sum();
        rates_per_s.iter().enumerate().map(|(other, per_s)| weight(other) * per_s).sum::<f64>() / weights
    };
    (0..rates_per_s.len()).map(mean_at).collect()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Calm,
    Stalled,
    Behind,
}

/// The moments of one phase with smooth rates. An outage and a backlog keep their edges.
pub(super) fn smoothed_moments(moments: &[Moment], share: f64) -> Vec<Moment> {
    let mean_per_s = moments.iter().map(|moment| moment.offered_per_s).sum::<f64>() / moments.len() as f64;
    let has_backlog = |moment: &Moment| moment.backlog as f64 > FEW_MESSAGES + CALM_LOAD_S * mean_per_s;
    let with_state = |(at, moment): (usize, &Moment)| {
        let due = moment.offered_per_s * (moment.end_s - moment.start_s);
        let is_behind = has_backlog(moment) || moments[..at].last().is_some_and(has_backlog);
        let is_idle = moment.delivered_per_s <= 0.1 * moment.offered_per_s;
        let state = if is_idle && (is_behind || due >= FEW_MESSAGES) {
            State::Stalled
        } else if is_behind {
            State::Behind
        } else {
            State::Calm
        };
        (state, *moment)
    };
    let all: Vec<(State, Moment)> = moments.iter().enumerate().map(with_state).collect();
    let mut smooth = Vec::new();
    for stretch in all.chunk_by(|a, b| a.0 == b.0) {
        let slice_s = stretch[0].1.end_s - stretch[0].1.start_s;
        let line = |rate: fn(&Moment) -> f64| {
            smoothed(&Vec::from_iter(stretch.iter().map(|(_, moment)| rate(moment))), slice_s, share)
        };
        let rates =
            line(|moment| moment.offered_per_s).into_iter().zip(line(|moment| moment.delivered_per_s));
        for ((_, moment), (offered_per_s, delivered_per_s)) in stretch.iter().zip(rates) {
            smooth.push(Moment { offered_per_s, delivered_per_s, ..*moment });
        }
    }
    smooth
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moment(at: usize, offered: f64, delivered: f64, backlog: u64) -> Moment {
        let start_s = at as f64 / 2.0;
        Moment {
            start_s,
            end_s: start_s + 0.5,
            offered_per_s: 2.0 * offered,
            delivered_per_s: 2.0 * delivered,
            p95_us: None,
            backlog,
        }
    }

    #[test]
    fn chance_evens_out_at_a_low_and_at_a_high_rate() {
        for (counts, per_s) in
            [([0.0, 3.0, 1.0, 0.0, 1.0], 2.0), ([460.0, 545.0, 500.0, 470.0, 525.0], 1_000.0)]
        {
            let moments: Vec<Moment> =
                (0..60).map(|at| moment(at, counts[at % 5], counts[at % 5], 0)).collect();
            for smooth in smoothed_moments(&moments, 0.25) {
                let error = (smooth.delivered_per_s / per_s - 1.0).abs();
                assert!(error < if per_s < 10.0 { 0.1 } else { 0.02 }, "{smooth:?}");
            }
        }
    }

    #[test]
    fn an_outage_keeps_its_edges_and_its_depth() {
        let at_50_per_s = |at: usize| match at {
            10..14 => moment(at, 25.0, 0.0, 25 * (at as u64 - 9)),
            14 => moment(at, 25.0, 125.0, 0),
            _ => moment(at, 25.0, 25.0, 0),
        };
        let moments: Vec<Moment> = (0..30).map(at_50_per_s).collect();
        assert_eq!(smoothed_moments(&moments, 0.25), moments);
    }
}
