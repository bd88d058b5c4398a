//! Counts the votes of a subject's trials.

use queuebench_model::{KeptUp, Phase, Subject, Trial};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Vote {
    yes: usize,
    all: usize,
}

impl Vote {
    pub(crate) fn new(yes: usize, all: usize) -> Self {
        Self { yes, all }
    }

    pub(crate) fn among<T>(voters: impl IntoIterator<Item = T>, says_yes: impl Fn(T) -> bool) -> Self {
        let mut vote = Self::new(0, 0);
        for voter in voters {
            vote.all += 1;
            vote.yes += usize::from(says_yes(voter));
        }
        vote
    }

    /// Among the trials that count for a phase.
    pub(crate) fn in_phase(
        subject: &Subject,
        phase: &str,
        says_yes: impl Fn(&Trial, &Phase) -> bool,
    ) -> Self {
        Self::among(subject.counted(phase), |(trial, phase)| says_yes(trial, phase))
    }

    /// More than half. A verdict needs that.
    pub(crate) fn is_most(self) -> bool {
        self.yes * 2 > self.all
    }

    /// At least half, and at least one. That is enough to spoil a median.
    pub(crate) fn is_half(self) -> bool {
        self.yes * 2 >= self.all.max(1)
    }
}

/// Whether a subject kept up with a phase, or with a rate of its curve: more than half of all its trials must agree.
pub(crate) fn kept_up_in_most(trials: &[KeptUp]) -> KeptUp {
    for verdict in [KeptUp::Yes, KeptUp::No] {
        if Vote::among(trials, |trial| *trial == verdict).is_most() {
            return verdict;
        }
    }
    KeptUp::NotDecided
}
