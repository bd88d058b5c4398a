//! What a service adds to the table of the answer: its lag, and its time to catch up.

use crate::{
    conclusion::{Concluded, Subject},
    run::Proof,
    text::{count, span},
};

#[derive(Clone, Copy)]
pub(crate) enum LagColumn {
    Largest,
    CaughtUp,
}

impl LagColumn {
    /// None in a search, which loads each service at a rate of its own.
    pub(crate) fn all(run: &Concluded) -> &'static [Self] {
        let sees_lag = run.kind.leads_with_lag && run.kind.proof != Proof::Responses;
        if sees_lag && run.capacity.is_none() { &[Self::Largest, Self::CaughtUp] } else { &[] }
    }

    pub(crate) fn heading(self) -> &'static str {
        match self {
            Self::Largest => "largest lag",
            Self::CaughtUp => "catches up in",
        }
    }

    /// It stands below the heading.
    pub(crate) fn detail(self) -> &'static str {
        match self {
            Self::Largest => "messages",
            Self::CaughtUp => "once the load eases",
        }
    }

    /// `None` if the run does not tell.
    pub(crate) fn cell(self, run: &Concluded, subject: &Subject) -> Option<String> {
        let service = run.about(subject).service.as_ref()?;
        let figures = &service.figures;
        let carried = run.carried().into_iter().find(|carried| carried.subject.name == subject.name);
        match self {
            Self::Largest if let Some(group) = &figures.group => {
                Some(format!("{}{}", if group.is_lag_unknown { "≥" } else { "" }, count(group.largest_lag)))
            }
            Self::Largest => Some(count(carried?.largest_lag)),
            // The service may still hold what its broker has handed out.
            Self::CaughtUp if service.hides_work || !figures.open_ends().is_empty() => None,
            Self::CaughtUp => {
                let of_rush = figures.catch_up_s.and_then(|seconds| carried?.longer_catch_up_s(seconds));
                match (of_rush.or(figures.catch_up_s), figures.estimated_catch_up_s) {
                    (Some(seconds), _) if subject.kind.proof == Proof::GroupOnly => {
                        Some(format!("≤{}", span(seconds)))
                    }
                    (Some(seconds), _) => Some(span(seconds)),
                    (None, Some(seconds)) => Some(format!("about {}", span(seconds))),
                    (None, None) => Some("not seen".to_owned()),
                }
            }
        }
    }
}
