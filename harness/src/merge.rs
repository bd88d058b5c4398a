//! Merges the results of a trial's shards into one, with one shard's results in memory at a time.
//!
//! Ledgers are merged before they are judged, so a message that one shard sent and another received is not lost.
//! `Trial::absorb` has the rules for phases and series.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use queuebench_harness::ledger::Ledger;
use queuebench_harness::plan::{Plan, Shard};
use queuebench_harness::profile::Profile;
use queuebench_model::histograms::{Histograms, Key};
use queuebench_model::{Provisioner, Subject};
use queuebench_queue::service::Gap;
use queuebench_reports::run::{Run, Warning, WarningCode};

use crate::evidence;
use crate::shard::{self, Origin, ShardOutput};

mod overlap;

use overlap::Overlap;

/// The results of one or more shards.
#[derive(Debug)]
pub struct Merged {
    /// The record and the ledger of all shards together.
    pub result: ShardOutput,
    pub(crate) histograms: Histograms,
    origin: Option<Origin>,
    pub(crate) warnings: Vec<Warning>,
}

/// The ledgers and the starts of the shards so far, on the timeline of the shard that was read first.
struct CommonTimeline {
    /// When that shard began, if it chose that itself.
    first_start: Option<jiff::Timestamp>,
    ledger: Ledger,
    overlap: Overlap,
}

impl CommonTimeline {
    /// Moves a shard's times to this timeline, and takes its ledger away.
    fn add(&mut self, shard: &mut Merged) -> anyhow::Result<()> {
        let late_s = match (shard.own_start(), self.first_start) {
            (Some(own), Some(first)) => own.duration_since(first).as_secs_f64(),
            _ => 0.0,
        };
        self.overlap.place(&mut shard.result.trial, late_s);
        let mut ledger = std::mem::take(&mut shard.result.ledger);
        ledger.shift(late_s);
        self.ledger.absorb(ledger).map_err(anyhow::Error::msg)
    }
}

impl Merged {
    /// Reads the folders of all shards of a trial and joins them.
    ///
    /// # Errors
    /// Names the folder that cannot be read, the shard that is missing or duplicated, or what differs.
    pub fn from_folders(folders: &[PathBuf]) -> anyhow::Result<Self> {
        let (first, others) = folders.split_first().context("no shard was given")?;
        let mut whole = Self::read(first).with_context(|| in_folder(first))?;
        let Shard { index: first_index, of: count } = whole.result.shard;
        let mut indices = BTreeSet::from([first_index]);
        let mut timeline = CommonTimeline {
            first_start: whole.own_start(),
            ledger: Ledger::default(),
            overlap: Overlap::default(),
        };
        timeline.add(&mut whole)?;

        for folder in others {
            let mut shard = Self::read(folder).with_context(|| in_folder(folder))?;
            let index = shard.result.shard.index;
            if let Some(what) = whole.difference(&shard) {
                bail!("shard {index} belongs to a different trial than shard {first_index}: {what} differs");
            }
            ensure!(indices.insert(index), "shard {index} of {count} was given twice");
            timeline.add(&mut shard).with_context(|| in_folder(folder))?;
            whole.result.guarded_bytes =
                whole.result.guarded_bytes.saturating_add(shard.result.guarded_bytes);
            whole.add(shard).with_context(|| in_folder(folder))?;
        }
        if let Some(missing) = (0..count).find(|index| !indices.contains(index)) {
            bail!("shard {missing} is missing: {} shards of {count} were given", indices.len());
        }
        whole.finish(timeline);
        Ok(whole)
    }

    /// Lets the joined trial begin with its earliest shard, and judges its delivery by the ledger of all shards.
    fn finish(&mut self, timeline: CommonTimeline) {
        let CommonTimeline { mut ledger, overlap, .. } = timeline;
        ledger.shift(-overlap.start_s());
        for text in overlap.finish(&mut self.result.trial) {
            self.warn(WarningCode::ShardsApart, text);
        }
        let ShardOutput { trial, promise, groups, .. } = &mut self.result;
        for figures in trial.phases.iter_mut().filter_map(|phase| phase.consumers.as_mut()) {
            figures.waiting_counts.clear();
        }
        // An operated subject has no ledger, and the shards of a service have judged their own. Their counts are summed already.
        if trial.service.is_some() {
            trial.join_shards_of_service(&Gap::removed().cause);
        } else if let Some(promise) = *promise {
            ledger.add_to(trial, promise, *groups);
            ledger.add_parts(trial);
            // A shard's consumers also receive other shards' messages, so the shards' backlogs cannot be summed.
            trial.series.count_backlog(u64::from(*groups));
        }
        self.result.shard = Shard::WHOLE;
        self.result.ledger = ledger;
    }

    /// Writes the evidence below `folder`. It has keys if this machine has the files that the profile names.
    pub(crate) fn write_evidence(&mut self, shards: usize, folder: &Path) -> anyhow::Result<()> {
        let origin = self.origin.as_ref();
        if shards > 1 {
            evidence::add_of_shards(&mut self.result, || plan_of_whole_trial(origin?));
        }
        evidence::write(&mut self.result, folder, "merged", origin.map(|it| it.started_at))
    }

    /// Reads the results of one shard.
    fn read(folder: &Path) -> anyhow::Result<Self> {
        let (result, origin, histograms) = shard::read_with_origin(folder)?;
        let Shard { index, of } = result.shard;
        ensure!(index < of, "a trial of {of} shards has no shard {index}");
        shard::check_ran_once(&result)?;
        Ok(Self { result, histograms, origin, warnings: Vec::new() })
    }

    /// When the load began, if the shard chose that itself.
    fn own_start(&self) -> Option<jiff::Timestamp> {
        self.origin.as_ref().filter(|origin| !origin.coordinated).map(|origin| origin.started_at)
    }

    /// What shows that `other` followed another plan.
    fn difference(&self, other: &Self) -> Option<&'static str> {
        let a = &self.result;
        let b = &other.result;
        let origins = self.origin.as_ref().zip(other.origin.as_ref());
        let checks = [
            ("the trial's id", a.trial_id == b.trial_id),
            ("the number of shards", a.shard.of == b.shard.of),
            ("the system", a.subject == b.subject),
            ("the round", a.trial.index == b.trial.index),
            ("the number of groups", a.groups == b.groups),
            ("the guarantee", a.promise == b.promise),
            ("the backend", origins.is_none_or(|(a, b)| a.backend == b.backend)),
            ("the seed", origins.is_none_or(|(a, b)| a.seed == b.seed)),
            ("the profile or one of its files", origins.is_none_or(|(a, b)| a.load == b.load)),
            ("the coordination", origins.is_none_or(|(a, b)| a.coordinated == b.coordinated)),
        ];
        checks.into_iter().find(|(_, is_same)| !is_same).map(|(what, _)| what)
    }

    /// Adds all of a shard but its ledger.
    fn add(&mut self, mut shard: Self) -> anyhow::Result<()> {
        for (number, one) in [(1, &*self), (2, &shard)] {
            if let Some(key) = one.result.trial.missing_histogram(&one.result.subject, &one.histograms) {
                let Key { subject, trial, phase, kind } = key;
                bail!(
                    "shard {number} has no {kind} histogram of {subject}, trial {trial}, phase {phase}; its percentiles cannot \
                     be merged"
                );
            }
        }
        self.histograms.merge(&shard.histograms)?;
        let whole = &mut self.result;
        let evidence = shard.result.trial.evidence.take();
        whole.trial.absorb(shard.result.trial);
        if let Some(evidence) = evidence {
            whole.trial.add_evidence(evidence);
        }
        whole.trial.take_latencies(&whole.subject, &self.histograms);
        whole.trial.take_ranks(&whole.subject, &self.histograms, whole.groups.into(), &[]);
        whole.started_ns = whole.started_ns.min(shard.result.started_ns);
        whole.partial |= shard.result.partial;
        if !whole.trial.series.windows.is_empty() {
            let text = "Percentiles over time are the highest of the shards in each window, an upper bound; all others \
                        come from merged histograms.";
            self.warn(WarningCode::WindowPercentilesAreUpperBounds, text.to_owned());
        }
        self.add_origin(shard.origin);
        Ok(())
    }

    /// Takes a further shard's start if that is earlier, and warns if its settings differ or cannot be compared.
    fn add_origin(&mut self, origin: Option<Origin>) {
        let (Some(ours), Some(theirs)) = (&mut self.origin, origin) else {
            let text = "Shards of an earlier version record neither their plan nor their start. The rates are right \
                        only if all shards ran at the same time.";
            self.warn(WarningCode::ShardsUnchecked, text.to_owned());
            return;
        };
        ours.started_at = ours.started_at.min(theirs.started_at);
        // Not refused: the same server may have another address on each machine.
        let mut keys = ours.settings.keys().chain(theirs.settings.keys());
        if let Some(key) = keys.find(|key| ours.settings.get(*key) != theirs.settings.get(*key)).cloned() {
            let text =
                format!("The shards differ in the setting `{key}`. The report shows that of the first.");
            self.warn(WarningCode::ShardSettingsDiffer, text);
        }
    }

    fn warn(&mut self, code: WarningCode, text: String) {
        let warning = Warning::new(code, None, text);
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// The record of a run of this one trial, without its statistics.
    pub(crate) fn to_run(&self) -> Run {
        let result = &self.result;
        let mut subject = Subject::new(&result.subject, "", Provisioner::External, result.durability);
        let mut trial = result.trial.clone();
        queuebench_reports::conclusion::find_outages(&mut trial);
        subject.trials.push(trial);
        let reported = &result.server_settings;
        let version = reported.iter().find(|(key, _)| *key == "version" || key.ends_with("_version"));
        subject.version = version.map(|(_, version)| version.clone()).unwrap_or_default();
        let mut run = Run {
            id: format!("{:016x}", result.trial_id),
            started_at: self
                .origin
                .as_ref()
                .map_or_else(jiff::Timestamp::now, |origin| origin.started_at)
                .to_string(),
            partial: result.partial,
            compared: "queues".to_owned(),
            warnings: self.warnings.clone(),
            ..Run::default()
        };
        if let Some(origin) = &self.origin {
            run.profile = origin.profile.clone().into();
            run.seed = origin.seed;
            run.environment = origin.environment.clone();
            subject.backend.clone_from(&origin.backend);
            subject.settings.clone_from(&origin.settings);
            if origin.embedded {
                subject.provisioner = Provisioner::Embedded;
                env!("CARGO_PKG_VERSION").clone_into(&mut subject.version);
            }
        }
        for (key, value) in reported {
            subject.quote_server(key, value);
        }
        run.subjects.push(subject);
        run
    }
}

fn in_folder(folder: &Path) -> String {
    format!("in {}", folder.display())
}

/// The plan that the shards have followed; `None` if this machine cannot make it again, as when it lacks the profile's files.
fn plan_of_whole_trial(origin: &Origin) -> Option<Plan> {
    let profile: Profile = serde_json::from_value(origin.profile.clone()).ok()?;
    profile.check().ok()?;
    Plan::new(&profile, origin.seed, Shard::WHOLE).ok()
}
