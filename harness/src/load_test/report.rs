//! Presents a run's conclusion to a test.

use std::fmt;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use queuebench_harness::handler::{Handled, Handler};
use queuebench_reports::conclusion::Conclusion;
use queuebench_reports::finding::{Finding, FindingKind};
use queuebench_reports::folder::{REPORT_FILE, RunFolder};
use queuebench_reports::record::Run;
use queuebench_reports::run::WarningCode;
use queuebench_reports::sweep::Sweep;
use queuebench_testcontainers::show_logs_if_panicking;

use super::SubjectReport;
use crate::exit::Exit;
use crate::run::RunReport;
use crate::ui::printable;

/// What a load test found. `Display` gives the summary and the table, as the command prints them.
///
/// If the test fails where the variable `CI` is set, the report also prints the last lines of the servers' logs.
#[derive(Clone, Debug)]
#[must_use = "a load test that failed returns a report too: call `assert_passed`"]
pub struct Report {
    name: String,
    passed: bool,
    text: String,
    folder: PathBuf,
    page: PathBuf,
    subjects: Vec<SubjectReport>,
    findings: Vec<Finding>,
    /// What a test that passes has not shown.
    doubts: Vec<String>,
    handled: Handled,
}

impl Report {
    /// `failure` says why one of the test's functions ended the run.
    pub(super) fn from_run(
        name: &str,
        report: &RunReport,
        handler: Option<&Handler>,
        failure: Option<&str>,
    ) -> anyhow::Result<Self> {
        let sweep = Sweep::open(&RunFolder::open(&report.folder)?)?;
        let subjects = match &sweep {
            Some(sweep) => sweep
                .swept_values()
                .zip(sweep.runs())
                .flat_map(|(point, run)| SubjectReport::all_in_record(run, point))
                .collect(),
            None => SubjectReport::all_in_record(&report.run, &[]),
        };
        let page = report.folder.join(REPORT_FILE);
        let mut lines = vec![report.summary(sweep.as_ref()).trim_end().to_owned()];
        lines.extend(report.remarks());
        if let Some(error) = handler.and_then(Handler::first_error) {
            lines.push(format!("the handler's first error: {error}"));
        }
        let text = match failure {
            // The figures of the trials before it would only hide the cause.
            Some(failure) => format!("{failure}\nreport: {}", page.display()),
            None => lines.join("\n"),
        };
        let points: Vec<_> = sweep.iter().flat_map(Sweep::runs).collect();
        let findings = report.conclusion(sweep.as_ref()).findings;
        let passed = failure.is_none() && report.exit(sweep.as_ref()) == Exit::Done;
        let mut doubts = doubts(&findings, points.first().copied().unwrap_or(&report.run));
        match &sweep {
            _ if !passed => {}
            None => doubts.extend(hidden_by_passing(&report.run)),
            Some(sweep) => {
                for (values, run) in sweep.swept_values().zip(sweep.runs()) {
                    let point = values.join(", ");
                    doubts.extend(hidden_by_passing(run).iter().map(|doubt| format!("at {point}, {doubt}")));
                }
            }
        }
        Ok(Self {
            name: name.to_owned(),
            passed,
            text: printable(&text),
            folder: report.folder.clone(),
            page,
            subjects,
            doubts,
            findings,
            handled: handler.map(Handler::handled).unwrap_or_default(),
        })
    }

    /// Writes to the stream itself. Cargo would capture `eprintln!`, and hide it when the test passes.
    pub(super) fn show_doubts(&self) {
        for doubt in &self.doubts {
            let line = format!("warning: load test `{}`: {doubt}", self.name);
            let _ = writeln!(std::io::stderr(), "{}", printable(&line));
        }
    }

    /// Whether the command would exit with 0.
    ///
    /// That takes a complete run, in which every system kept its guarantee of delivery and every gate passed. With an
    /// objective, at least one system must meet it.
    pub fn passed(&self) -> bool {
        self.passed
    }

    /// Fails the test unless the run [passed](Self::passed).
    ///
    /// # Panics
    /// With the summary and the path of the page.
    #[track_caller]
    pub fn assert_passed(&self) {
        assert!(self.passed, "the load test `{}` failed\n\n{self}", self.name);
    }

    /// Fails the test unless `ids` has the [id](crate::Job::id) of each acknowledged message exactly once.
    ///
    /// Give it what your code has saved, in any order. The ids go on through all systems and trials, so start each run
    /// with an empty database, and do not clear it between trials.
    ///
    /// | the message | its id |
    /// |---|---|
    /// | your handler returned `Ok` for it | must be there once |
    /// | the queue acknowledged it, and lost it or still had it at the end | is expected, so the assertion fails |
    /// | it became a dead letter, or was in the backlog that a closed phase left | must not be there |
    /// | it belongs to a warm-up before the trials (`Job::is_warm_up`) | is ignored |
    ///
    /// A lost message fails the assertion even if the queue's guarantee allows that loss. The ids of a trial's unmeasured
    /// phase are checked, even if that phase is called `warmup`.
    ///
    /// # Panics
    /// With the ids that are missing, that are there more than once, or whose job the handler never finished.
    #[track_caller]
    pub fn assert_exactly_once(&self, ids: impl IntoIterator<Item = u64>) {
        let mistakes = self.handled.mistakes_in(ids);
        assert!(
            mistakes.is_empty(),
            "in the load test `{}`, not every job took effect exactly once\n  {}\nreport: {}",
            self.name,
            mistakes.join("\n  "),
            self.page.display()
        );
    }

    /// What the run concluded, the gravest first. The summary is made of these.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// The HTML report: one file that you can forward.
    pub fn page(&self) -> &Path {
        &self.page
    }

    /// The run's folder, with its record and the servers' logs.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// All systems. A sweep has each of them once for every point, and a profile with `[workloads]` once for each of them.
    pub fn subjects(&self) -> &[SubjectReport] {
        &self.subjects
    }

    /// The system of this name; in a sweep, at the first point.
    pub fn subject(&self, name: &str) -> Option<&SubjectReport> {
        self.subjects.iter().find(|subject| subject.name == name)
    }

    /// One of a profile's `[workloads]` on the system of this name; in a sweep, at the first point.
    pub fn workload(&self, system: &str, workload: &str) -> Option<&SubjectReport> {
        let mut of_system = self.subjects.iter().filter(|subject| subject.name == system);
        of_system.find(|subject| subject.point.last().is_some_and(|name| name == workload))
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        // At a desk, the message names the folder. On a build machine, that folder is gone with the job.
        if std::env::var_os("CI").is_some() {
            show_logs_if_panicking(&self.folder);
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn doubts(findings: &[Finding], run: &Run) -> Vec<String> {
    let undecided = findings.iter().filter(|finding| finding.kind() == FindingKind::GateUndecided);
    let mut doubts: Vec<_> = undecided.map(Finding::to_string).collect();
    let paused = run.warnings.iter().filter(|warning| warning.code == WarningCode::PausedClock.as_str());
    doubts.extend(paused.map(|warning| warning.text.clone()));
    doubts
}

/// What went wrong in a run, or in a point of a sweep, without failing the test.
fn hidden_by_passing(run: &Run) -> Vec<String> {
    let conclusion = Conclusion::from_run(queuebench_reports::run::Run::decode(run));
    let repeated = conclusion.gates.all.iter().filter(|gate| gate.has_repeated);
    let mut doubts: Vec<_> = repeated.map(ToString::to_string).collect();
    // A search offers too much on purpose.
    if run.capacity.is_none() {
        for subject in conclusion.subjects {
            for (phase, carried) in subject.phases_behind() {
                doubts.push(format!(
                    "{} did not keep up in {phase}: it finished {:.0} a second, and its backlog reached {}.",
                    subject.name, carried.delivered_per_s, carried.largest_backlog
                ));
            }
        }
    }
    doubts
}
