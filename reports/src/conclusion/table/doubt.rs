//! How much of a subject's figures may be the doing of the harness or of the machine.

use queuebench_model::{Bottleneck, KeepingUp, LoadVerdict, Phase, Subject};

use super::keeping_up::Trials;
use crate::conclusion::statistics::{Vote, median, skips_limited_trials};

/// Producers that send so late, with nothing in their way, have stood still.
const PAUSE_US: f64 = 10_000.0;

/// Each sign is that of most trials.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Doubt {
    /// Whether the harness was the limit, so that the figures may understate the subject.
    pub(crate) is_limited: bool,
    /// Whether other work was on the machine. Half of the trials are enough for this.
    pub(crate) is_disturbed: bool,
    pub(crate) sent_late: bool,
    /// Whether the cores were so busy that a latency shows the wait for one.
    pub(crate) filled_machine: bool,
    /// The most that all this may have added to a time.
    pub(crate) delay_us: f64,
    /// The same, if no lack of CPU time can have caused a backlog.
    pub(crate) stood_still_us: f64,
}

impl Doubt {
    pub(super) fn of(subject: &Subject, phase: &str, trials: &Trials<'_>) -> Self {
        let in_most =
            |applies: fn(&Phase) -> bool| Vote::in_phase(subject, phase, |_, phase| applies(phase)).is_most();
        let is_behind = |found: Option<KeepingUp>| found.is_some_and(|found| found.fell_behind());
        let delays_us = trials.each().map(|(phase, found)| delay_us(phase, is_behind(found)));
        let standstills_us = trials.each().map(|(phase, _)| delay_us(phase, false));
        Self {
            is_limited: in_most(|phase| phase.load_verdict == LoadVerdict::GeneratorLimited)
                && !skips_limited_trials(subject, phase),
            is_disturbed: !in_most(|phase| !phase.is_disturbed()),
            sent_late: in_most(|phase| phase.blocked == 0 && phase.schedule_lag_us.p99 > PAUSE_US),
            filled_machine: in_most(Phase::filled_machine),
            delay_us: median(&Vec::from_iter(delays_us)).unwrap_or(0.0),
            stood_still_us: median(&Vec::from_iter(standstills_us)).unwrap_or(0.0),
        }
    }
}

fn delay_us(phase: &Phase, fell_behind: bool) -> f64 {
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
