//! The key `stop_when_behind`: a trial leaves out its remaining phases once the system under test (the *subject*) is
//! far behind, or acknowledges nothing.
//!
//! This only spares a subject a load that it cannot carry. Whether it kept up with a phase is judged afterwards.

use queuebench_messages::clock::{self, Nanos};

use super::{Model, Phase, Profile};

/// A subject is far behind if it needs a phase's length, divided by this, to catch up.
const LENGTH_DIVISOR: u64 = 4;

/// Watches how long after its planned end each phase of a trial finishes, to decide whether the trial should go on.
#[derive(Debug)]
pub struct BehindWatch {
    is_on: bool,
    /// The least so far. A far server or the consumers' work adds as much to every phase.
    usual_late_ns: Option<Nanos>,
    /// The messages that were acknowledged up to the end of the last phase.
    acknowledged: u64,
}

impl BehindWatch {
    pub fn new(profile: &Profile) -> Self {
        Self { is_on: profile.stop_when_behind, usual_late_ns: None, acknowledged: 0 }
    }

    /// Whether the trial should end after the measured `phase`, because the subject has acknowledged no message since
    /// the last call. `acknowledged` counts from the start of the trial. Always false without `stop_when_behind`.
    ///
    /// `ends_trial` would miss a dead subject: every send to it fails at once, so the phase does not finish late.
    pub fn has_died(&mut self, phase: &Phase, acknowledged: u64) -> bool {
        let before = std::mem::replace(&mut self.acknowledged, acknowledged);
        self.is_on && phase.measured && acknowledged == before
    }

    /// Whether the trial should end after the measured, open `phase`, because the subject is far behind. Always false
    /// without `stop_when_behind`.
    ///
    /// `late_ns` is how long after the phase's planned end its last message arrived. `None` means that some messages
    /// are still missing, which counts as far behind.
    pub fn ends_trial(&mut self, phase: &Phase, late_ns: Option<Nanos>) -> bool {
        // The smallest delay of the earlier phases is normal for this subject, so it is allowed on top.
        let allowed_ns = self.usual_late_ns.unwrap_or(0) + clock::nanos(phase.duration.0) / LENGTH_DIVISOR;
        if let Some(late_ns) = late_ns {
            self.usual_late_ns = Some(self.usual_late_ns.unwrap_or(late_ns).min(late_ns));
        }
        let is_judged = self.is_on && phase.measured && phase.model == Model::Open;
        is_judged && late_ns.is_none_or(|late_ns| late_ns > allowed_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The index of the phase that ends a trial: a warm-up, and then phases of a second.
    fn last_phase(stops: bool, late_ms: [Option<u64>; 3]) -> Option<usize> {
        let mut profile = Profile::load("standard", |_| ()).unwrap();
        profile.stop_when_behind = stops;
        let mut watch = BehindWatch::new(&profile);
        let mut phases = profile.phases.iter().zip(late_ms);
        phases.position(|(phase, late_ms)| watch.ends_trial(phase, late_ms.map(|ms| ms * 1_000_000)))
    }

    #[test]
    fn only_a_backlog_ends_a_trial_and_no_constant_delay() {
        assert_eq!(last_phase(true, [Some(1), Some(200), Some(300)]), Some(2));
        assert_eq!(last_phase(true, [Some(900), Some(900), Some(1_000)]), None);
        assert_eq!(last_phase(true, [None, None, Some(0)]), Some(1));
        assert_eq!(last_phase(false, [Some(1), Some(5_000), None]), None);
    }
}
