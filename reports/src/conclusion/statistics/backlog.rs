//! Tells consumers that fall behind from consumers that get their messages after a constant delay.

use queuebench_model::{Bottleneck, NOISE_THRESHOLD, Phase, Subject, Trial, growth_of_backlog};

use crate::run::{Counted, Run};

/// Whether running consumers got clearly less than was acknowledged, in most trials.
pub(crate) fn consumers_fell_behind(run: &Run, subject: &Subject, phase: &str) -> bool {
    let is_behind = |(trial, phase): &(&Trial, &Phase)| {
        // A backlog says nothing about a server from which the harness took the CPU.
        let was_starved = matches!(phase.bottleneck, Some(Bottleneck::Machine { .. }));
        let growth = growth_of_backlog(trial, phase, run.profile.consumer_groups);
        !was_starved && growth > Some(NOISE_THRESHOLD * phase.achieved_per_s)
    };
    run.counted() == Counted::Messages
        && run.consumes_in(phase)
        && subject.counted(phase).filter(is_behind).count() * 2 > subject.counted(phase).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Phase;

    fn backlog_growth(trial: &crate::record::Trial, phase: &Phase, groups: u64) -> Option<f64> {
        let (trial, phase) = trial.decode_with(phase);
        growth_of_backlog(&trial, &phase, groups)
    }

    /// The growth at 2,000 acknowledged messages/s, if the backlog gains `step` in each window.
    fn growth(received_per_s: f64, step: u64, groups: u64) -> Option<f64> {
        let mut trial = crate::sample::raw(1).0.subjects.remove(1).trials.remove(0);
        trial.phases[1].received_per_s = received_per_s;
        trial
            .series
            .windows
            .iter_mut()
            .zip(0..)
            .for_each(|(window, at)| window.backlog = Some(400 + at * step));
        backlog_growth(&trial, &trial.phases[1], groups)
    }

    #[test]
    fn a_backlog_grows_only_if_consumers_are_slower_and_not_merely_later() {
        assert_eq!(growth(1_950.0, 25, 1), Some(50.0));
        assert_eq!(growth(1_950.0, 0, 1), None);
        assert_eq!(growth(3_000.0, 500, 2), Some(500.0));
        assert_eq!(growth(4_000.0, 0, 2), None);
    }

    #[test]
    fn lost_messages_are_no_backlog() {
        let mut trial = crate::sample::raw(1).0.subjects.remove(1).trials.remove(0);
        trial.series.windows.clear();
        let phase = Phase { start_s: 0.0, end_s: 10.0, received_per_s: 1_000.0, ..trial.phases[1].clone() };
        for (lost, growth) in [(0, Some(1_000.0)), (4_000, Some(600.0)), (10_000, None)] {
            trial.delivery.lost = lost;
            assert_eq!(backlog_growth(&trial, &phase, 1), growth);
        }
    }

    #[test]
    fn the_batch_on_its_way_from_a_far_server_is_no_backlog() {
        let mut trial = crate::sample::raw(1).0.subjects.remove(1).trials.remove(0);
        let mut phase = Phase { received_per_s: 1_900.0, ..trial.phases[1].clone() };
        for window in &mut trial.series.windows {
            window.backlog = Some(if window.start_s < phase.start_s + 1.0 { 0 } else { 300 });
        }
        assert!(backlog_growth(&trial, &phase, 1).is_some());
        phase.service_us.min = 150e3;
        assert_eq!(backlog_growth(&trial, &phase, 1), None);
    }
}
