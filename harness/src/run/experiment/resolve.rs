//! Resolves a request's options and profile into an experiment, once, and checks it.

use queuebench_reports::run::Run;
use queuebench_reports::sweep::label;
use toml::Value;

use super::key::{Key, Place};
use super::options::RunOptions;
use super::placement;
use super::servers::Sources;
use super::{
    Experiment, Gates, Isolation, Point, Remarks, Task, Usage, capacity, compare, curve, faults, platform,
    question, repeat, scenario, service, set, standard, sweep, systems,
};
use crate::profile::{Profile, RateShape};
use crate::subject::SubjectRequest;

/// What `compare`, `run` or `capacity` asks for, before the options that they share.
pub(super) struct Draft {
    pub(super) compared: String,
    pub(super) subjects: Vec<SubjectRequest>,
    pub(super) profile: Profile,
    /// The command line that repeats it, without the program and those flags.
    pub(super) command: String,
    /// The same with the profile in the run's folder.
    pub(super) folder_command: String,
    pub(super) gates: Gates,
    pub(super) task: Task,
    /// The keys of `--set` with their values.
    pub(super) fixed: Vec<(Key, Value)>,
}

impl Draft {
    /// The load that the flags and the `swept` values make of the profile. Every point comes from here.
    pub(super) fn load(&self, options: &RunOptions, swept: &[(&Key, Value)]) -> anyhow::Result<Point> {
        let (profile, subjects, flags) = self.unchecked(options, swept)?;
        match profile.check() {
            Ok(()) => Ok(Point::new(profile, subjects)),
            Err(error) if flags.is_empty() || !swept.is_empty() || !self.fixed.is_empty() => {
                Err(error.into())
            }
            Err(error) => Err(Usage::new(format!("{flags}: {error}")).into()),
        }
    }

    /// That load before its profile is checked, and the flags that have changed it.
    pub(super) fn unchecked(
        &self,
        options: &RunOptions,
        swept: &[(&Key, Value)],
    ) -> anyhow::Result<(Profile, Vec<SubjectRequest>, String)> {
        let (mut profile, mut subjects) = (self.profile.clone(), self.subjects.clone());
        let fixed = self.fixed.iter().map(|(key, value)| (key, value.clone()));
        let swept = &Vec::from_iter(fixed.chain(swept.iter().cloned()));
        let mut load = options.load.clone();
        swept.iter().for_each(|(key, value)| load.take(key, value, &profile));
        let flags = load.apply(&mut profile)?;
        // The place of a named fault follows from the phases, and a swept key may then change that fault.
        let (of_faults, others): (Vec<_>, Vec<_>) =
            swept.iter().partition(|(key, _)| matches!(key.place, Place::List("fault", _)));
        for (key, value) in others {
            key.set(value, &mut profile, &mut subjects).map_err(Usage::new)?;
        }
        if !options.faults.is_empty() {
            profile.set_timeline(scenario::in_profile(&options.faults, &profile));
        }
        if let Some(release) = &options.upgrade_to {
            if profile.has_faults() {
                // It speaks of the faults that the upgrade replaces.
                profile.description = None;
            }
            profile.set_timeline(vec![scenario::upgrade(release, &profile)]);
        }
        for (key, value) in of_faults {
            key.set(value, &mut profile, &mut subjects).map_err(Usage::new)?;
        }
        let baseline = self.gates.baseline.as_ref().map(Run::decode).unwrap_or_default();
        if let Some(pacing) = baseline.pacing() {
            profile.take_pacing_slack(pacing);
        }
        for subject in &mut subjects {
            subject.omit_needless_ids(&self.profile, &profile, &baseline.subjects);
        }
        if let Some(caller) = &options.caller {
            caller.apply(&mut profile)?;
        }
        if let Some(caller) = options.caller.as_ref().filter(|_| !flags.is_empty()) {
            profile.name.clone_from(&caller.name);
        }
        let is_changed = !flags.is_empty() || !swept.is_empty();
        if is_changed && swept.iter().all(|(key, _)| key.path != ["drain_deadline"]) {
            question::allow_for_work(&mut profile);
        }
        question::allow_for_session(&mut profile, &subjects);
        Ok((profile, subjects, flags))
    }

    /// Fits subjects and profile to the flags that are no keys of a load.
    fn fit(&mut self, options: &mut RunOptions, remarks: Remarks<'_>) -> anyhow::Result<()> {
        if let Some(caller) = &options.caller {
            caller.choose(self);
        }
        question::check_flags(options, &self.gates, &self.task)?;
        service::check_flags(options, &self.subjects)?;
        curve::follow_profile(options, &self.task, &self.profile);
        options.place.apply(&mut self.subjects, remarks)?;
        systems::warn_of_bare_queues(&self.profile, &self.subjects, remarks);
        let groups = options.load.shape.groups.unwrap_or(self.profile.workload.groups);
        systems::fit_objective(&mut options.load.slo, &self.subjects, groups);
        let brokers = self.subjects.iter().filter(|subject| !subject.backend.is_embedded()).count();
        let has_faults =
            !options.faults.is_empty() || options.upgrade_to.is_some() || options.has_own_faults();
        let reason = standard::reason_for_long_trials(&self.gates, has_faults);
        // A capacity search has phases of its own.
        let reason = reason.filter(|_| matches!(self.task, Task::Rounds));
        if let Some(remark) = standard::fit(&mut self.profile, brokers, options.budget, reason)? {
            remarks.say(&remark);
        }
        Ok(())
    }

    pub(super) fn resolve(
        mut self,
        mut fitted: RunOptions,
        remarks: Remarks<'_>,
    ) -> anyhow::Result<Experiment> {
        self.fit(&mut fitted, remarks)?;
        let options = &fitted;
        placement::check_flags(options, &mut self.profile)?;
        set::resolve(&mut self, options, remarks)?;
        let base = self.load(options, &[])?;
        if let Task::Capacity(search) = &mut self.task {
            capacity::fit(search, &base.profile, remarks)?;
        }
        let addresses = placement::addresses(options, &base.subjects)?;
        compare::check(options, &base.profile, &base.subjects, remarks)?;
        let require = compare::required(&options.require, &base.subjects)?;
        capacity::say_how_read(&options.load.slo, remarks);
        // A clone would keep the whole trace in memory for as long as the run lasts.
        let (profile, subjects) = (toml::Table::try_from(&base.profile)?.try_into()?, base.subjects.clone());
        let (axes, mut points) = match options.sweep.is_empty() {
            true => (Vec::new(), vec![base]),
            false => sweep::plan(options, &self, &base, remarks)?,
        };
        placement::check_shards(options, &points, &self.task)?;
        if matches!(self.task, Task::Rounds) {
            faults::check_targets(&points, &|server| compare::external_server(options, server).is_some())?;
        }
        let varies =
            |it: &Profile| it.phases.iter().any(|it| !matches!(it.rate, None | Some(RateShape::Constant(_))));
        if varies(&self.profile) && !varies(&points[0].profile) {
            remarks.say(&format!(
                "note: one constant rate replaces the changing rates of profile {}",
                self.profile.name
            ));
        }
        for point in &mut points {
            let label = label(&axes, &point.values);
            question::ask(options, &self.task, point, &label, remarks)?;
            service::check_ids(point, &self.task)?;
            if !options.placement.is_remote() {
                platform::check_open_files(&point.profile, &point.subjects)?;
            }
        }
        let trials = points[0].profile.trials;
        let is_fixed = trials != Profile::AUTO_TRIALS && matches!(self.task, Task::Rounds);
        for warning in self.gates.warnings(is_fixed.then_some(trials as usize)) {
            remarks.warn(&warning);
        }
        // The command names the profile and the trials, which turns the curve off by default.
        fitted.curve = Some(points[0].curve.is_some());
        let options = &fitted;
        let command = repeat::command(&self, options);
        for point in &mut points {
            point.command = command.clone() + &sweep::words(&axes, &point.values);
        }
        let swept = sweep::words(&axes, &Vec::from_iter(axes.iter().map(|axis| axis.values.join(","))));
        let repeat = repeat::in_folder(&self, options);
        let files = placement::files(options, &self.profile, &points);
        let experiment = Experiment {
            task: self.task,
            gates: self.gates,
            compared: self.compared,
            subjects,
            profile,
            seed: options.seed,
            sources: Sources { via: options.via, given: options.place.servers.clone() },
            placement: None,
            allow_programs: options.allow_programs,
            metrics: options.metrics.clone(),
            require,
            out: options.out.clone(),
            command: command + &swept,
            name: options.name.clone(),
            axes,
            points,
            repeat,
            data_dir: options.place.data_dir.clone(),
            isolation: Isolation::Processes,
            notes: Vec::new(),
            user_code: options.caller.as_ref().map(|caller| caller.user_code.clone()).unwrap_or_default(),
            whereabouts: options.placement.whereabouts.clone(),
        };
        let placement = placement::read(options, &experiment, addresses, files)?;
        Ok(Experiment { placement, ..experiment })
    }
}
