//! What a run returns to its caller.

use std::path::PathBuf;

use queuebench_reports::comparison::terminal_with_baseline;
use queuebench_reports::conclusion::{Conclusion, Ending};
use queuebench_reports::folder::REPORT_FILE;
use queuebench_reports::record::{Run, Skipped};
use queuebench_reports::sweep::Sweep;
use queuebench_reports::terminal::summary_within;

use crate::exit::Exit;

/// How a run ended.
#[derive(Debug)]
pub(crate) struct RunReport {
    /// The record.
    pub(crate) run: Run,
    /// The run's folder.
    pub(crate) folder: PathBuf,
    /// Ended by a stop signal.
    pub(crate) interrupted: bool,
    /// Trials that gave no result, each in a sentence.
    pub(crate) failures: Vec<String>,
    /// Subjects that could not be started and are required, or need a server that is.
    pub(crate) missing: Vec<Skipped>,
}

impl RunReport {
    /// Returns the summary for a terminal, led by the comparison with a baseline.
    pub(crate) fn summary_against(&self, baseline: &Run) -> String {
        let page = self.folder.join(REPORT_FILE);
        terminal_with_baseline(&self.run, baseline, Some(&page), crate::ui::width())
    }

    /// Returns the summary and its table, for a terminal. `sweep` is the sweep read from the run's folder, or `None` if
    /// the run has a single point.
    pub(crate) fn summary(&self, sweep: Option<&Sweep>) -> String {
        let page = self.folder.join(REPORT_FILE);
        let width = crate::ui::width();
        match sweep {
            Some(sweep) => sweep.terminal(&page, width),
            None => summary_within(&self.run, Some(&page), width),
        }
    }

    /// Returns a line for the user about each gate, failed trial and missing subject.
    pub(crate) fn remarks(&self) -> impl Iterator<Item = String> {
        let failures = self.failures.iter().map(|failure| format!("error: {failure}"));
        let missing = self.missing.iter().map(|Skipped { subject, reason }| {
            format!("error: {subject} is required and got no load: {reason}")
        });
        let gates = self.conclusion(None).gates.all;
        gates.into_iter().map(|gate| gate.to_string()).chain(failures).chain(missing)
    }

    /// Returns the run's verdicts. `sweep` is the sweep read from the run's folder, or `None` if the run has a single
    /// point.
    pub(crate) fn conclusion(&self, sweep: Option<&Sweep>) -> Conclusion {
        match sweep {
            Some(sweep) => sweep.conclusion().clone(),
            None => Conclusion::from_run(queuebench_reports::run::Run::decode(&self.run)),
        }
    }

    /// Returns the command's exit code: the worst that the conclusion, a missing subject or an interruption calls for.
    pub(crate) fn exit(&self, sweep: Option<&Sweep>) -> Exit {
        let concluded = match self.conclusion(sweep).ending {
            Ending::PromiseBroken => Exit::Violated,
            Ending::GateFailed | Ending::ObjectiveNotMet | Ending::ObjectiveNotJudged => Exit::Gate,
            Ending::Incomplete | Ending::NotVerified => Exit::Failed,
            Ending::Done => Exit::Done,
        };
        let mut reasons = vec![concluded];
        if !self.missing.is_empty() {
            reasons.push(Exit::Missing);
        }
        if self.interrupted {
            reasons.push(Exit::Interrupted);
        }
        Exit::worst(reasons)
    }
}
