//! How much of a subject's waits may be the doing of the harness or of the machine.

use queuebench_model::{Bottleneck, LoadVerdict, Phase, Subject, Trial};

use super::{keeping_up_in, median};
use crate::run::Run;

/// The most that they may have added to a time of this phase, as the median of the trials that count.
pub(crate) fn own_delay_us(run: &Run, subject: &Subject, phase: &str) -> f64 {
    let of_trials = subject.counted(phase).map(|(trial, phase)| in_trial_us(run, trial, phase));
    median(&Vec::from_iter(of_trials)).unwrap_or(0.0)
}

fn in_trial_us(run: &Run, trial: &Trial, phase: &Phase) -> f64 {
    let fell_behind = keeping_up_in(run, trial, phase).is_some_and(|found| found.fell_behind());
    let has_no_size = match phase.bottleneck {
        Some(Bottleneck::Machine { .. }) | None => {
            fell_behind && phase.load_verdict == LoadVerdict::GeneratorLimited
        }
        // Messages then wait inside our clients, where no clock of ours sees them.
        Some(_) => true,
    };
    if has_no_size {
        return f64::INFINITY;
    }
    let machine = phase.disturbance.as_ref().map(|metered| metered.whole).unwrap_or_default();
    // A subject with room gets a core when it needs one. One that fell behind might have used all that others took.
    let lost_share = if fell_behind { machine.shares().sum() } else { machine.hiccup_share.unwrap_or(0.0) };
    phase.schedule_lag_us.max + lost_share * phase.length_s() * 1e6
}
