//! A run together with its conclusion: what the words and the outputs are given.

use std::{borrow::Cow, ops::Deref};

use super::{
    Conclusion, Finding, FindingKind, SubjectConclusion,
    objective::{Judgement, Objective},
};
use crate::record::{Run, Subject};

/// It reads as the run, for figures and series. Every count and verdict comes from the conclusion: the functions that
/// make them are private to this folder.
#[derive(Debug)]
pub(crate) struct Concluded<'r> {
    pub(super) run: &'r Run,
    pub(super) conclusion: Cow<'r, Conclusion>,
}

impl<'r> Concluded<'r> {
    /// The run's statistics must be filled in.
    pub(crate) fn of(run: &'r Run) -> Self {
        Self { run, conclusion: Cow::Owned(Conclusion::of(run, &[])) }
    }

    pub(crate) fn record(&self) -> &'r Run {
        self.run
    }

    pub(crate) fn conclusion(&self) -> &Conclusion {
        &self.conclusion
    }

    pub(crate) fn objective(&self) -> Option<&Objective> {
        self.conclusion.objective.as_ref()
    }

    /// Each subject with what is concluded about it.
    pub(crate) fn each(&self) -> impl Iterator<Item = (&'r Subject, &SubjectConclusion)> {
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

    /// How each subject did by the objective, those that meet it first.
    pub(crate) fn judgements(&self) -> Vec<(&'r Subject, &Judgement)> {
        let judged =
            self.each().filter_map(|(subject, concluded)| Some((subject, concluded.judgement.as_ref()?)));
        let mut all: Vec<_> = judged.collect();
        all.sort_by_key(|(_, judgement)| judgement.verdict);
        all
    }
}

impl Deref for Concluded<'_> {
    type Target = Run;

    fn deref(&self) -> &Run {
        self.run
    }
}
