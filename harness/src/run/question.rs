//! What a run answers beyond a comparison: an objective and the headroom, or a sweep. A sweep's points and the search for
//! headroom are *parts*: runs with a folder and a record of their own, which borrow the servers of the whole.

use std::path::Path;

use queuebench_reports::folder::RunFolder;
use queuebench_reports::objective::{HEADROOM_FOLDER, Objective, set_headroom};

use super::{ActiveRun, CapacityTask, Gates, RunReport, RunSpec, SweepPlan, Task, secrets, short_id};
use crate::subject::Deployment;

/// The options of a run that [`RunSpec`] has no field for.
#[derive(Debug, Default)]
pub(crate) struct Question {
    pub(crate) objective: Option<Objective>,
    /// The search for the highest rate at which the objective still holds.
    pub(crate) headroom: Option<CapacityTask>,
    pub(crate) sweep: Option<SweepPlan>,
    /// Whether flags shaped the profile, so that the user has no file of it.
    pub(crate) leaves_profile: bool,
}

impl ActiveRun {
    /// Measures all that the question needs.
    pub(super) async fn answer(&mut self, question: Question) -> anyhow::Result<()> {
        if question.leaves_profile {
            self.leave_profile()?;
        }
        if let Some(plan) = question.sweep {
            return Box::pin(self.sweep(plan)).await;
        }
        self.objective = question.objective;
        self.spec.profile.share_trace(&self.folder.path().join("shards"))?;
        self.trials().await?;
        match question.headroom {
            Some(task) if !self.stop.is_cancelled() => Box::pin(self.search_headroom(task)).await,
            _ => Ok(()),
        }
    }

    /// Writes `profile.toml` with the subjects and without secrets, for `queuebench run`.
    pub(super) fn leave_profile(&self) -> anyhow::Result<()> {
        let mut profile = self.spec.profile.clone().with_absolute_paths();
        profile.subjects.clear();
        for subject in &self.spec.subjects {
            let mut settings = serde_json::to_value(&subject.overrides)?;
            secrets::hide(&mut settings);
            let mut table: toml::Table = serde_json::from_value(settings)?;
            // The consent was given for this run only.
            table.remove(Deployment::ALLOW_HARM);
            if subject.name != subject.backend.name() {
                table.insert("backend".to_owned(), subject.backend.name().into());
            }
            profile.subjects.insert(subject.name.clone(), table);
        }
        self.folder.write("profile.toml", toml::to_string(&profile)?.as_bytes())?;
        Ok(())
    }

    /// Begins a part in `parent/name` below this run's folder.
    pub(super) fn part(&self, spec: RunSpec, parent: &str, name: &str) -> anyhow::Result<Self> {
        let folder = RunFolder::create(&self.folder.path().join(parent), name)?;
        let (short_id, environment) = (short_id(spec.seed), self.record.environment.clone());
        let mut part = Self::new(spec, folder, short_id, environment, &self.ui, &self.stop)?;
        part.record.id = Path::new(&self.record.id).join(parent).join(name).display().to_string();
        part.save()?;
        Ok(part)
    }

    /// Lets a part use the servers for the time of `work`.
    pub(super) async fn lend<T>(&mut self, part: &mut Self, work: impl AsyncFnOnce(&mut Self) -> T) -> T {
        std::mem::swap(&mut self.servers, &mut part.servers);
        (part.trials_begun, part.trials_planned) = (self.trials_begun, self.trials_planned);
        part.record.calibration = self.record.calibration;
        let result = Box::pin(work(part)).await;
        self.trials_begun = part.trials_begun;
        std::mem::swap(&mut self.servers, &mut part.servers);
        result
    }

    /// Draws a part's report, and takes over its failures under `label`.
    pub(super) fn finish_part(&mut self, part: Self, label: &str) -> anyhow::Result<RunReport> {
        let report = part.finish()?;
        // Among parts, the latest means nothing.
        let _ = std::fs::remove_file(report.folder.with_file_name("latest"));
        self.failures.extend(report.failures.iter().map(|failure| format!("{label}: {failure}")));
        Ok(report)
    }

    /// Searches the headroom of the subjects that meet the objective. The task's time limit is that of one subject.
    async fn search_headroom(&mut self, mut task: CapacityTask) -> anyhow::Result<()> {
        let (Some(objective), so_far) = (&self.objective, self.so_far()) else { return Ok(()) };
        let met = objective.met_by(&so_far);
        if met.is_empty() {
            return Ok(());
        }
        self.ui.say(&format!("the objective is met by {}; searching for the headroom", met.join(", ")));
        task.time_limit = task.time_limit.saturating_mul(met.len().try_into()?);
        let mut spec =
            RunSpec { task: Task::Capacity(task.clone()), gates: Gates::default(), ..self.spec.clone() };
        spec.profile.judge_growth = false;
        spec.profile.phases.retain(|phase| phase.name == objective.phase);
        let mut wanted = spec.subjects.clone();
        wanted.retain(|subject| met.contains(&subject.name.as_str()));
        let mut part = self.part(spec, "", HEADROOM_FOLDER)?;
        self.lend(&mut part, async |part| {
            let requests = part.start_subjects(&wanted).await?;
            part.search(&task, &requests).await
        })
        .await?;
        let search = self.finish_part(part, "the search for headroom")?.run;
        for found in search
            .capacity
            .iter()
            .flat_map(|search| &search.subjects)
            .filter(|found| !found.probes.is_empty())
        {
            let name = &found.subject;
            if let Some(probe) = found.probes.iter().find(|probe| !probe.violations.is_empty()) {
                let text = format!(
                    "{name} broke its promise at {:.0}/s: {}",
                    probe.offered_per_s,
                    probe.violations.join("; ")
                );
                self.warn("broken-above-the-load", Some(name), text);
            }
            self.record
                .subjects
                .iter_mut()
                .filter(|it| it.name == *name)
                .for_each(|it| set_headroom(it, found));
        }
        Ok(())
    }
}
