//! How much of a subject's figures may be the doing of the harness or of the machine.

use queuebench_model::{Bottleneck, KeepingUp, LoadVerdict, Phase, Subject, Trial, keeping_up};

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
    pub(crate) lacked_room: bool,
    /// The most that all this may have added to a time.
    pub(crate) delay_us: f64,
    /// The same, if no lack of CPU time can have caused a backlog.
    pub(crate) stood_still_us: f64,
    /// The fastest message of any phase. Nothing excuses a limit below it.
    pub(crate) fastest_us: f64,
}

impl Doubt {
    /// That of one trial alone, also of one that the figures leave out.
    pub(crate) fn of_trial(run: &crate::run::Run, subject: &Subject, trial: &Trial, phase: &str) -> Self {
        let mut alone = subject.with_only(trial.clone());
        for phase in &mut alone.trials[0].phases {
            phase.is_left_out = false;
        }
        Self::in_trials(&alone, phase, &Trials::with_phase(run, &alone, phase))
    }

    pub(super) fn in_trials(subject: &Subject, phase: &str, trials: &Trials<'_>) -> Self {
        let in_most =
            |applies: fn(&Phase) -> bool| Vote::in_phase(subject, phase, |_, phase| applies(phase)).is_most();
        let is_behind = |found: Option<KeepingUp>| found.is_some_and(|found| found.fell_behind());
        let delays_us = trials.each().map(|(phase, found)| delay_us(phase, is_behind(found)));
        let standstills_us = trials.each().map(|(phase, _)| delay_us(phase, false));
        let inherited_us = subject.counted(phase).map(|(trial, phase)| inherited_lag_us(trial, phase));
        let inherited_us = median(&Vec::from_iter(inherited_us)).unwrap_or(0.0);
        Self {
            is_limited: in_most(|phase| phase.load_verdict == LoadVerdict::GeneratorLimited)
                && !skips_limited_trials(subject, phase),
            is_disturbed: !in_most(|phase| !phase.is_disturbed()),
            sent_late: inherited_us > PAUSE_US
                || in_most(|phase| phase.blocked == 0 && phase.schedule_lag_us.p99 > PAUSE_US),
            lacked_room: in_most(Phase::lacked_room),
            delay_us: inherited_us + median(&Vec::from_iter(delays_us)).unwrap_or(0.0),
            stood_still_us: inherited_us + median(&Vec::from_iter(standstills_us)).unwrap_or(0.0),
            fastest_us: fastest_us(subject),
        }
    }
}

/// Our lag in the phase before, if that left a backlog to this one.
fn inherited_lag_us(trial: &Trial, phase: &Phase) -> f64 {
    let Some(before) = trial.phases.iter().rfind(|before| before.start_s < phase.start_s) else { return 0.0 };
    let is_ours = before.load_verdict == LoadVerdict::GeneratorLimited
        && before.blocked == 0
        && keeping_up(trial, before, None).is_some_and(|found| found.fell_behind());
    if is_ours { before.schedule_lag_us.max } else { 0.0 }
}

/// All messages of one phase may have waited behind those of the phase before, so every phase counts.
fn fastest_us(subject: &Subject) -> f64 {
    let phases = subject.trials.iter().flat_map(|trial| &trial.phases);
    let latencies_us = phases.flat_map(|phase| [phase.response_us.min, phase.end_to_end_us.min]);
    latencies_us.filter(|us| *us > 0.0).reduce(f64::min).unwrap_or(0.0)
}

fn delay_us(phase: &Phase, fell_behind: bool) -> f64 {
    let own_share = match phase.bottleneck {
        Some(Bottleneck::Machine { harness_share }) => harness_share,
        None if phase.load_verdict == LoadVerdict::GeneratorLimited => {
            phase.core_use.map_or(0.0, |cores| cores.harness_share)
        }
        None => 0.0,
        // Messages then wait inside our clients, so any wait beyond that of the fastest may be ours.
        Some(_) => return f64::INFINITY,
    };
    let machine = phase.disturbance.as_ref().map(|metered| metered.whole).unwrap_or_default();
    // A subject with room gets a core when it needs one. One that fell behind might have used all that we and others took.
    // With half of the cores taken, that is as much work again as it did.
    let lost_share = if fell_behind {
        let taken_share = (own_share + machine.shares().sum::<f64>()).min(1.0);
        taken_share / (1.0 - taken_share)
    } else {
        machine.hiccup_share.unwrap_or(0.0)
    };
    phase.schedule_lag_us.max + lost_share * phase.length_s() * 1e6
}
