//! How the program ends.

use std::process::ExitCode;

use queuebench_harness::profile::ProfileError;
use queuebench_reports::folder::FolderError;
use queuebench_reports::gate::GateError;

use crate::admission::Misnamed;
use crate::run::experiment::Usage;

/// The program's exit codes. If several apply, the order of precedence is interrupted, violated, gate, missing,
/// failed, usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Done, and all verdicts hold.
    Done,
    /// The run failed.
    Failed,
    /// Bad usage, profile or configuration.
    Usage,
    /// A gate or threshold failed.
    Gate,
    /// Delivery or consistency was violated.
    Violated,
    /// A required subject could not be started or reached, or its server cannot take the load.
    Missing,
    /// Stopped by a signal; what was measured is kept.
    Interrupted,
}

impl Exit {
    /// Bad input exits with 2, any other error with 1.
    pub(crate) fn of_error(error: &anyhow::Error) -> Self {
        let is_usage = error.chain().any(|cause| {
            cause.is::<Usage>()
                || cause.is::<Misnamed>()
                || cause.is::<ProfileError>()
                || cause.is::<GateError>()
                || cause.is::<queuebench_harness::subject::SettingsError>()
                || cause.downcast_ref().is_some_and(is_unreadable_run)
        });
        if is_usage { Self::Usage } else { Self::Failed }
    }

    /// The numeric exit code.
    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Gate => 3,
            Self::Violated => 4,
            Self::Missing => 5,
            Self::Interrupted => 130,
        }
    }

    /// The reason with the highest precedence.
    pub fn worst(reasons: impl IntoIterator<Item = Self>) -> Self {
        let order = [Self::Interrupted, Self::Violated, Self::Gate, Self::Missing, Self::Failed, Self::Usage];
        let reasons: Vec<_> = reasons.into_iter().collect();
        order.into_iter().find(|exit| reasons.contains(exit)).unwrap_or(Self::Done)
    }
}

/// Whether the error means that the user named something that is not a readable run.
fn is_unreadable_run(error: &FolderError) -> bool {
    matches!(
        error,
        FolderError::Missing { .. }
            | FolderError::NoRecord { .. }
            | FolderError::Malformed { .. }
            | FolderError::Format { .. }
            | FolderError::Histograms { .. }
    )
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_is_the_documented_one() {
        assert_eq!(Exit::worst([Exit::Failed, Exit::Missing, Exit::Gate, Exit::Violated]), Exit::Violated);
        assert_eq!(Exit::worst([Exit::Failed, Exit::Missing, Exit::Gate]), Exit::Gate);
        assert_eq!(Exit::worst([Exit::Failed, Exit::Missing]), Exit::Missing);
        assert_eq!(Exit::worst([]), Exit::Done);
    }
}
