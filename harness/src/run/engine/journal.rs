//! A journal collects the results of trials in a record, and saves that in a folder. It belongs to a whole run, or to a
//! *part* of one: a point of a sweep, the search for headroom, or the soak test.
//!
//! A *subject* is a system under test, and its *figures* are the latencies and rates that the report shows. Not every
//! trial counts for them. A *candidate* is a trial that will count unless a later trial replaces it.

use std::path::Path;
use std::rc::Rc;

use anyhow::Context as _;
use queuebench_harness::clock::{self, Nanos};
use queuebench_model::histograms::Histograms;
use queuebench_model::{DeliveryVerdict, Stage, Subject, When};
use queuebench_reports::answer::answer;
use queuebench_reports::conclusion::{VerdictTable, add_consistency, add_stall_warnings, summarize};
use queuebench_reports::folder::{REPORT_FILE, RunFolder};
use queuebench_reports::gate::{ask_about_growth, note_unfinished};
use queuebench_reports::render;
use queuebench_reports::run::{Run, Skipped, Warning, WarningCode};
use queuebench_stores::consistency::Verdict;

use super::RunReport;
use super::schedule::{Keep, Purpose};
use crate::admission;
use crate::run::experiment::record::short_id;
use crate::run::experiment::{Gates, Point, secrets};
use crate::run::testbed::benchmark::{RunOutput, TrialResult};
use crate::run::testbed::warm_up::WarmUp;
use crate::run::testbed::{Skip, conditions};
use crate::run::trial::remote;
use crate::run::trial::shards::Finished;
use crate::ui::Ui;

pub(crate) struct Journal {
    pub(crate) record: Run,
    pub(crate) folder: RunFolder,
    pub(crate) output: Rc<RunOutput>,
    pub(crate) failures: Vec<String>,
    /// The skipped subjects that are required.
    pub(crate) missing: Vec<Skipped>,
    /// Whether to save after each trial and draw the pages. Otherwise the folder gets only the final record.
    pub(crate) writes_all: bool,
    /// The quantiles that a trial records only because a gate or an objective names them.
    pub(crate) further_quantiles: Vec<f64>,
    histograms: Histograms,
    /// The histograms of the trials since the folder was last written.
    unsaved: Histograms,
    /// The trials that give a subject its figures unless a later one replaces them.
    candidates: Vec<(String, Finished)>,
    /// The share of the cores that other processes used, in each trial that shows it.
    foreign_cpu_shares: Vec<f64>,
    started_at: jiff::Timestamp,
    /// The start on the trials' monotonic clock.
    started_ns: Nanos,
}

impl Journal {
    /// Begins a journal, and saves its empty record at once, so that even a killed run leaves a record that can be
    /// drawn.
    pub(crate) fn begin(mut record: Run, folder: RunFolder, short_id: String) -> anyhow::Result<Self> {
        let started_at = jiff::Timestamp::now();
        let started_ns = clock::now();
        record.started_at = started_at.to_string();
        record.partial = true;
        let mut journal = Self {
            output: Rc::new(RunOutput { id: record.id.clone(), short_id, folder: folder.path().to_owned() }),
            record,
            folder,
            failures: Vec::new(),
            missing: Vec::new(),
            writes_all: true,
            further_quantiles: Vec::new(),
            histograms: Histograms::default(),
            unsaved: Histograms::default(),
            candidates: Vec::new(),
            foreign_cpu_shares: Vec::new(),
            started_at,
            started_ns,
        };
        journal.save()?;
        Ok(journal)
    }

    /// Begins the journal of a point of a sweep, or of a later stage. Its folder is `parent/name` below this one's.
    pub(crate) fn begin_part(&self, point: &Point, parent: &str, name: &str) -> anyhow::Result<Self> {
        let whole = &self.record;
        let record = Run {
            name: whole.name.clone(),
            compared: whole.compared.clone(),
            command: point.command.clone(),
            seed: whole.seed,
            profile: secrets::shown(&point.profile)?.into(),
            environment: whole.environment.clone(),
            id: Path::new(&whole.id).join(parent).join(name).display().to_string(),
            ..Run::default()
        };
        let folder = RunFolder::create(&self.folder.path().join(parent), name)?;
        let mut part = Self::begin(record, folder, short_id(whole.seed))?;
        part.writes_all = self.writes_all;
        part.further_quantiles.clone_from(&self.further_quantiles);
        Ok(part)
    }

    /// Returns the record of the subject `name`. Panics if that subject was not admitted to the run.
    pub(crate) fn subject(&mut self, name: &str) -> &mut Subject {
        let subject = self.record.subjects.iter_mut().find(|subject| subject.name == name);
        subject.expect("only admitted systems are tried")
    }

    /// Adds the warnings that the record does not have yet.
    pub(crate) fn warn(&mut self, warnings: impl IntoIterator<Item = Warning>) {
        for warning in warnings {
            if !self.record.warnings.contains(&warning) {
                self.record.warnings.push(warning);
            }
        }
    }

    /// Records that a subject is skipped, and tells the user. The subject also counts as missing, which ends the run,
    /// if `required` names it or one of its servers that did not start. A refused subject fails the run in any case.
    pub(crate) fn skip(&mut self, name: &str, skip: Skip, required: &[String], ui: &Ui) {
        let (Skip::Unable(reason) | Skip::Absent { reason, .. } | Skip::Refused(reason)) = &skip;
        ui.say(&format!("skipping {name}: {reason}"));
        let is_required = required.iter().any(|it| it == name);
        let is_missing = match &skip {
            Skip::Unable(_) | Skip::Refused(_) => is_required,
            Skip::Absent { servers, .. } => {
                is_required || required.iter().any(|it| servers.contains(&it.as_str()))
            }
        };
        if matches!(skip, Skip::Refused(_)) && !is_missing {
            self.failures.push(format!("{name} got no load: {reason}"));
        }
        let skipped = match skip {
            Skip::Unable(reason) => Skipped::unable(name, &reason),
            Skip::Absent { reason, .. } | Skip::Refused(reason) => {
                Skipped { subject: name.to_owned(), reason, is_unable: false }
            }
        };
        if is_missing {
            self.missing.push(skipped.clone());
        }
        self.record.skipped.push(skipped);
    }

    /// Adds to a trial what its shards (the load processes) cannot know: the latency ranks from their merged
    /// histograms, and whether a loss is the server's own policy, such as a limit on a queue's length. Call it for
    /// every trial before anything judges the trial.
    pub(crate) fn complete_trial(&mut self, name: &str, finished: &mut Finished) {
        let Finished { result, histograms, .. } = finished;
        result.trial.take_ranks(&result.subject, histograms, result.groups.into(), &self.further_quantiles);
        let policy_warning = admission::explain_loss(self.subject(name), &mut result.trial);
        self.warn(policy_warning);
    }

    /// Records the result of a trial of the subject `name`. `keep` decides whether the trial counts for the subject's
    /// figures, and whether its failure is recorded. A broken guarantee always counts.
    pub(crate) fn add_trial(&mut self, name: &str, purpose: &Purpose, result: TrialResult, mut keep: Keep) {
        let finished = match result {
            TrialResult::Whole(finished) | TrialResult::Interrupted(finished) => *finished,
            TrialResult::Failed(reason) => {
                if keep != Keep::Nothing {
                    self.add_failure(name, purpose, &reason);
                }
                return;
            }
        };
        // Note how much CPU other processes used, for the warning about a busy machine.
        self.foreign_cpu_shares.extend(conditions::share_of_others(finished.trial()));

        // A climb (a trial of rising rates) overloads a store on purpose. That can leave too many unanswered requests
        // to decide whether its history is linearizable, which deserves no warning.
        let is_climb = matches!(purpose, Purpose::Climb { .. });
        let is_undecided =
            finished.result.store.as_ref().is_some_and(|store| store.consistency == Verdict::Undecided);
        if !(is_climb && is_undecided) {
            self.add_store_verdict(name, &finished);
        }

        // A trial that was interrupted during its warm-up has no measurements.
        if !finished.trial().phases.iter().any(|phase| phase.measured) {
            keep = Keep::Nothing;
        }
        // A kept round goes into the record whole, with its violations. Those of any other trial must be noted
        // separately.
        let is_kept_round = keep == Keep::Always && matches!(purpose, Purpose::Round { .. });
        if !is_kept_round {
            self.add_any_violation(name, &format!("its {purpose}"), &finished);
        }
        match keep {
            Keep::Always => self.count_for_figures(name, finished),
            Keep::AsCandidate => self.candidates.push((name.to_owned(), finished)),
            Keep::InPlaceOfCandidates => {
                self.candidates.retain(|(subject, _)| subject != name);
                self.candidates.push((name.to_owned(), finished));
            }
            Keep::Nothing => {}
        }
    }

    /// Records a trial that gave no result.
    fn add_failure(&mut self, name: &str, purpose: &Purpose, reason: &str) {
        let subject = self.subject(name);
        subject.add_not_verified_elsewhere(&format!("{purpose} failed: {reason}"));
        subject.stages.failed_trials += 1;
        if matches!(purpose, Purpose::Round { .. }) {
            subject.stages.failed_rounds += 1;
        }
        self.failures.push(format!("{name} {purpose}: {reason}"));
    }

    /// Records in the subject that the `finished` trial broke a guarantee, if it did. This is for trials other than
    /// kept rounds. `trial` names the trial in the text, like `its warm-up`.
    fn add_any_violation(&mut self, name: &str, trial: &str, finished: &Finished) {
        let delivery = &finished.judged(&self.record).delivery;
        if delivery.verdict == DeliveryVerdict::Violated {
            let how = delivery.violations.join("; ");
            self.subject(name).add_broken_elsewhere(&format!("in {trial}: {how}"));
        }
    }

    /// Records whether the history of a store's trial was linearizable, with a warning if it was not or could not be
    /// decided. Does nothing for the trial of a queue.
    fn add_store_verdict(&mut self, name: &str, finished: &Finished) {
        let Some(store) = &finished.result.store else { return };
        add_consistency(&mut self.record, Some(store.consistency.word()));
        if store.consistency == Verdict::Linearizable {
            return;
        }
        let code = if store.consistency == Verdict::Violated {
            WarningCode::ConsistencyViolated
        } else {
            WarningCode::ConsistencyUndecided
        };
        let findings = store.findings.join("; ");
        let text = format!("of {} operations on {} keys: {findings}", store.operations, store.keys);
        self.warn([Warning::new(code, Some(name), text)]);
    }

    /// Adds a trial to those from which the subject's figures are computed, with its histograms, its warnings, and what
    /// it has learnt about the server.
    fn count_for_figures(&mut self, name: &str, finished: Finished) {
        let Finished { result, histograms, warnings, .. } = finished;
        let subject = self.subject(name);
        // A shard cannot find out whether a store that the user runs flushes to disk, so the durability recorded for
        // such a store stays what the user stated.
        let is_users_store = result.store.is_some() && subject.flushing == Some(When::Unknown);
        if !is_users_store {
            subject.durability = result.durability;
        }
        if subject.version.is_empty() {
            subject.version = result.server_settings.get("version").cloned().unwrap_or_default();
        }
        for (key, value) in result.server_settings {
            // Record the setting as the server itself reports it.
            subject.quote_server(&key, &value);
        }
        subject.trials.push(result.trial);
        for text in warnings {
            self.warn([Warning::new(WarningCode::Subject, Some(name), text)]);
        }
        // The histograms count time from the trial's start, and the journal's count it from the run's.
        let begun_s = clock::seconds(result.started_ns.saturating_sub(self.started_ns));
        for sum in [&mut self.histograms, &mut self.unsaved] {
            sum.merge_at(begun_s, &histograms).expect("all of a run's histograms have the same range");
        }
    }

    /// Adds the remaining candidates to their subjects' figures. Call it at the end of a stage, when no trial can
    /// replace them.
    pub(crate) fn keep_candidates(&mut self) {
        for (name, mut finished) in std::mem::take(&mut self.candidates) {
            finished.result.trial.index = self.subject(&name).trials.len().try_into().unwrap_or(u32::MAX);
            self.count_for_figures(&name, finished);
        }
    }

    /// Writes the record so far, marked partial, so that a killed run can still be drawn. Does nothing without
    /// `writes_all`. Whoever reads the file computes its statistics: computing them here would take longer after every
    /// trial.
    pub(crate) fn save(&mut self) -> anyhow::Result<()> {
        if !self.writes_all {
            return Ok(());
        }
        self.folder.write_record(&self.record.encode())?;
        self.folder.append_histograms(&std::mem::take(&mut self.unsaved), self.started_at)?;
        Ok(())
    }

    /// Draws the HTML report from the trials so far, and returns its headline. `why` tells the reader why it is
    /// provisional. Call it only between trials, since drawing would disturb one.
    pub(crate) fn report_provisionally(&self, why: &str, ui: &Ui) -> anyhow::Result<String> {
        let (mut run, _) = summarized(&self.record);
        for warning in &mut run.warnings {
            if warning.is(WarningCode::Partial) {
                warning.text = format!("This report is provisional: {why}.");
            }
        }
        let run = run.into();
        if self.writes_all {
            let is_first_page = !self.folder.path().join(REPORT_FILE).exists();
            let path = self.folder.write(REPORT_FILE, render::html(&run, &self.histograms)?.as_bytes())?;
            let line = format!("provisional report: {}", path.display());
            if is_first_page {
                ui.say(&line);
            } else {
                ui.say_routine(&line);
            }
        }
        Ok(answer(&run).headline)
    }

    /// Notes that no trial follows. The record stays partial if anything that was planned is missing from it.
    pub(crate) fn close(&mut self, has_ended_early: bool) {
        self.record.finished_at = Some(jiff::Timestamp::now().to_string());
        let is_cut_short = self.record.subjects.iter().any(|subject| subject.cut_short().is_some());
        self.record.partial = has_ended_early || is_cut_short || !self.failures.is_empty();
        for failure in self.failures.clone() {
            self.warn([Warning::new(WarningCode::TrialFailed, None, failure)]);
        }
    }

    /// Adds the gates (the user's pass/fail limits) to the record, and fills in its statistics and its warnings about the
    /// machine. With `judges_growth`, further gates check that the subjects' use of resources did not keep growing.
    pub(crate) fn judge(&mut self, gates: &Gates, judges_growth: bool, is_interrupted: bool) {
        let record = &mut self.record;
        record.warnings.extend(record.subjects.iter().flat_map(remote::clock_warnings));
        // An interrupted run may lack the figures of a gate, which is no failure of its own.
        if let Err(error) = gates.of_workload(record).ask(record)
            && !is_interrupted
        {
            self.failures.push(error.to_string());
        }
        if judges_growth {
            ask_about_growth(record);
        }
        note_unfinished(record, is_interrupted);
        // An allowance is a limit that permits some messages to fail. Drop those that the record has as gates too, so
        // that `report --forget-gate` needs to remove them in one place only.
        for subject in &mut record.subjects {
            subject.allowances.retain(|text| !record.asked.iter().any(|asked| asked.gate == *text));
        }
        summarize(record);
        record.warnings.extend(conditions::machine_warning(record, &self.foreign_cpu_shares));
        add_stall_warnings(record, &self.histograms);
    }

    /// Writes the final record and histograms, gives the folder its final name, and draws the report, which compares
    /// the run with the `baseline` if there is one.
    pub(crate) fn finish(
        self,
        interrupted: bool,
        baseline: Option<&queuebench_reports::record::Run>,
    ) -> anyhow::Result<RunReport> {
        let run = queuebench_reports::record::Run::from_finished(self.record);
        self.folder.write_concluded_record(&run)?;
        self.folder.write_histograms(&self.histograms, self.started_at)?;
        // `shards` has only the working files of the trials.
        let _ = std::fs::remove_dir_all(self.folder.path().join("shards"));
        // Rename the folder first: under its partial name, the report would show the run as interrupted.
        let folder = self.folder.finish()?;
        if self.writes_all {
            render::write_all_with_baseline(&folder, baseline).context("drawing the report")?;
        }
        let missing = self.missing.into_iter().map(Into::into).collect();
        Ok(RunReport { run, folder: folder.path().to_owned(), interrupted, failures: self.failures, missing })
    }

    /// Adds a finished part's failures, missing subjects, message counts and broken guarantees to this journal, and
    /// returns the part's record. `label` names the part in the texts of its failures.
    pub(crate) fn add_part(&mut self, part: RunReport, label: &str) -> Run {
        // Every finished folder gets a link `latest` beside it, which means nothing among parts.
        let _ = std::fs::remove_file(part.folder.with_file_name("latest"));
        for failure in &part.failures {
            self.failures.push(format!("{label}: {failure}"));
        }
        for missing in part.missing.into_iter().map(Skipped::from) {
            if !self.missing.contains(&missing) {
                self.missing.push(missing);
            }
        }
        let run = Run::from(part.run);
        add_consistency(&mut self.record, run.verdicts.consistency.as_deref());
        let folder_name = part.folder.file_name().unwrap_or_default().to_string_lossy();
        for subject in &mut self.record.subjects {
            let Some(in_part) = run.subject(&subject.name) else { continue };
            // Add the part's counts of messages and failed trials to those of the subject.
            subject.count_stage(in_part, &folder_name);
            if let Some(text) = &in_part.broken_elsewhere {
                subject.add_broken_elsewhere(text);
            }
            if let Some(text) = &in_part.not_verified_elsewhere {
                subject.add_not_verified_elsewhere(text);
            }
        }
        run
    }

    /// Records how long a warm-up took, and what went wrong in it. Its latencies and rates are not kept.
    pub(crate) fn add_warm_up(&mut self, name: &str, warm_up: WarmUp) {
        let WarmUp { took_s, is_settled, is_conclusive, broken, outages } = warm_up;
        let rounded_s = (took_s * 10.0).round() / 10.0;
        let subject = self.subject(name);
        // `false` says that the load was no deliberate overload.
        subject.stages.add_outages(Stage::WarmUp, false, &outages);
        subject.warm_up = Some((rounded_s, is_settled));
        // `broken` is the pass of the warm-up in which the subject broke its guarantee. Without one, warn if the
        // warm-up was long enough to show that the subject was still getting faster.
        if let Some(finished) = broken {
            self.add_broken_pass(name, *finished);
        } else if !is_settled && is_conclusive {
            let text = format!(
                "{name} had not settled after {took_s:.0} s of load, so its first trials may be slower than \
                 the others: a longer warm_up in the profile gives it more time."
            );
            self.warn([Warning::new(WarningCode::NotWarm, Some(name), text)]);
        }
    }

    /// Records a pass of any warm-up in which the subject `name` broke its guarantee.
    pub(crate) fn add_broken_pass(&mut self, name: &str, mut finished: Finished) {
        self.complete_trial(name, &mut finished);
        let trial = finished.judged(&self.record);
        self.subject(name).count_trial(Stage::WarmUp, false, &trial);
        self.add_any_violation(name, "its warm-up", &finished);
    }
}

/// Returns a copy of an unfinished record with its statistics filled in, and its table.
pub(crate) fn summarized(record: &Run) -> (Run, VerdictTable) {
    let mut run = record.clone();
    let table = summarize(&mut run);
    (run, table)
}
