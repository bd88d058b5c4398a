//! A run together with its conclusion: what the words and the views are given.

use std::ops::Deref;

use queuebench_model::Subject;

use super::{
    finding::Breach,
    objective::{Judgement, Objective},
};
use crate::{
    conclusion::{Conclusion, Curves, Finding, FindingKind, SubjectConclusion},
    record,
    run::{Run, Warning},
    statistics::NOISE_THRESHOLD,
};

/// It reads as the decoded run, for figures and series. It keeps neither the record nor the ledgers, so every count and
/// verdict must come from the conclusion.
#[derive(Debug)]
pub(crate) struct Concluded {
    run: Run,
    conclusion: Conclusion,
}

impl Concluded {
    /// The run's statistics must be filled in.
    pub(crate) fn of(record: &record::Run) -> Self {
        Self::with_points(record, Vec::new())
    }

    pub(super) fn with_points(record: &record::Run, points: Vec<Conclusion>) -> Self {
        let run = Run::decode(record);
        Self { conclusion: Conclusion::of_run(&run, points), run }
    }

    pub(crate) fn conclusion(&self) -> &Conclusion {
        &self.conclusion
    }

    pub(crate) fn objective(&self) -> Option<&Objective> {
        self.conclusion.objective.as_ref()
    }

    /// `None` if the run measured no curve.
    pub(crate) fn curves(&self) -> Option<&Curves> {
        self.conclusion.curve.as_ref()
    }

    /// Whether the curve says who keeps up with the load of this phase: a closed one, or one at a rate of its own.
    pub(crate) fn has_curve_for(&self, phase: &str) -> bool {
        let Some((curves, phase)) = self.curves().zip(self.run.phases_named(phase).next()) else {
            return false;
        };
        let is_near = |per_s: f64| {
            curves.points().any(|point| (point.offered_per_s / per_s - 1.0).abs() < NOISE_THRESHOLD)
        };
        phase.offered_per_s.is_none_or(is_near)
    }

    /// Each subject with what is concluded about it.
    pub(crate) fn each(&self) -> impl Iterator<Item = (&Subject, &SubjectConclusion)> {
        self.run.subjects.iter().zip(&self.conclusion.subjects)
    }

    /// What is concluded about one of the run's subjects.
    pub(crate) fn about(&self, subject: &Subject) -> &SubjectConclusion {
        self.conclusion.subject(&subject.name).expect("the subject is one of this run")
    }

    /// A subject's first finding of a kind.
    pub(crate) fn finding(&self, subject: &Subject, kind: FindingKind) -> Option<&Finding> {
        self.conclusion
            .findings
            .iter()
            .find(|finding| finding.kind == kind && finding.subject() == Some(&subject.name))
    }

    /// How the subject of a warning broke its promise.
    pub(crate) fn breach(&self, warning: &Warning) -> Option<&Breach> {
        let subject = self.run.subject(warning.subject.as_deref()?)?;
        self.finding(subject, FindingKind::PromiseBroken)?.breach.as_ref()
    }

    /// How each subject did by the objective, those that meet it first.
    pub(crate) fn judgements(&self) -> Vec<(&Subject, &Judgement)> {
        let judged =
            self.each().filter_map(|(subject, concluded)| Some((subject, concluded.judgement.as_ref()?)));
        let mut all: Vec<_> = judged.collect();
        all.sort_by_key(|(_, judgement)| judgement.verdict);
        all
    }
}

impl Deref for Concluded {
    type Target = Run;

    fn deref(&self) -> &Run {
        &self.run
    }
}
