//! Resolves a request (what the user asked for) into an experiment (all that the run will do), once, and checks it.
//!
//! A *draft* is the subjects, or systems under test, and the profile before the flags of the load change them. A
//! *point* is one complete load: a sweep has several, and any other run has one.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use queuebench_harness::profile::{Profile, RateShape, builtin};
use queuebench_harness::subject::SubjectRequest;
use queuebench_harness::units::Rate;
use queuebench_model::AUTO;
use queuebench_reports::gate::{Gate, Slo};
use queuebench_reports::run::Run;
use queuebench_reports::sweep::{Axis, label};

use super::builder::PointBuilder;
use super::capacity::SearchOptions;
use super::command_line::sweep_flags;
use super::draft::Draft;
use super::gates::Gates;
use super::pipeline::PipelineOptions;
use super::point::{Point, Task};
use super::question::Questions;
use super::request::{Kind, Request};
use super::resolved::{Experiment, Isolation};
use super::trust::Consent;
use super::usage::{Remarks, Usage};
use super::{
    capacity, checks, compare, faults, input_hashes, machines, modest_load, pipeline, platform, programs,
    repeat, service, set, skips, standard, sweep, systems, targets, workloads,
};

impl Request {
    /// Turns the request into an experiment: reads the profile, builds the points, and words the commands that repeat
    /// the run. It checks everything that can be checked without a server.
    pub(crate) fn resolve(self, remarks: Remarks<'_>) -> anyhow::Result<Experiment> {
        // The first line names the servers of others, which are known only at the end. So the other remarks wait.
        let waiting = RefCell::new(Vec::new());
        let is_sent_from_here = self.placement.sends_load_from_here();
        let resolved = self.into_experiment(Remarks(&|line| waiting.borrow_mut().push(line.to_owned())));
        if let Ok(experiment) = &resolved {
            let subjects = Vec::from_iter(experiment.points.iter().flat_map(|point| point.subjects.clone()));
            for line in targets::lines(&subjects, &experiment.sources, is_sent_from_here) {
                remarks.say(&line);
            }
        }
        for line in waiting.into_inner() {
            remarks.say(&line);
        }
        resolved
    }

    fn into_experiment(mut self, remarks: Remarks<'_>) -> anyhow::Result<Experiment> {
        self.load.take_flags_from_set()?;
        self.refuse_needless_options()?;
        self.spare_foreign_servers(remarks)?;
        let mut draft = self.draft(remarks)?;
        let mut gates = self.read_gates(&draft)?;
        self.fit(&mut draft, &mut gates, remarks)?;

        // `base` is the load with the flags and `--set`, but without the values of a sweep.
        let builder = self.point_builder(&draft.profile, &draft.subjects, &gates);
        let set = set::resolve(&builder, &self.servers, remarks)?;
        let base = builder.build(&set, &[])?;
        if let Task::Capacity(search) = &mut draft.task {
            capacity::fit(search, &base.profile, remarks)?;
        }
        let addresses = machines::addresses(&self.placement, &self.servers, &base.subjects)?;
        builder.check(&base, remarks)?;
        let mut require = checks::required(&self.require, &base.subjects)?;
        capacity::say_how_read(&self.question.slo, remarks);
        // Copies the profile through TOML, since a clone would keep the whole trace in memory for as long as the run
        // lasts.
        let mut profile: Profile = toml::Table::try_from(&base.profile)?.try_into()?;
        let subjects = base.subjects.clone();

        let (axes, mut points) = if self.load.sweep.is_empty() {
            (Vec::new(), vec![base])
        } else {
            sweep::plan(&builder, &self.servers, &set, &base, remarks)?
        };
        targets::check_room(&self.servers, points.iter().flat_map(|point| &point.subjects))?;
        let is_trusted = self.check_trust(&draft.profile, &points)?;
        workloads::check_sweep(&profile, &axes, &points)?;
        self.complete_points(&mut points, &axes, &draft, remarks)?;
        let named = skips::named_subjects(&self, &draft, &gates);
        skips::leave_out_or_refuse(&mut points, &named, &self.servers, &draft.task)?;
        require.extend(named);
        // A search has no number of trials that is known beforehand.
        if draft.task.is_rounds() {
            gates.check_trials(fixed_trials(&points[0].profile))?;
            // Which workloads a gate means depends on their rates and faults, which a flag or a swept value may change.
            for point in points.iter().filter(|point| !point.profile.workloads.is_empty()) {
                checks::check_gates(&gates, &point.profile, &point.subjects)?;
            }
        }
        for warning in gates.warnings() {
            remarks.warn(&warning);
        }

        input_hashes::note(&mut profile, &mut points)?;
        input_hashes::check(&self.input_hashes, &points)?;

        let mut flags = repeat::settled_flags(&self, &draft, points[0].curve.is_some());
        flags.replace("input-hash", input_hashes::of_points(&points));
        let command = repeat::command(&self, &draft, &flags);
        for point in &mut points {
            point.command = command.clone() + &sweep_flags(&axes, &point.values);
        }
        let all_values: Vec<String> = axes.iter().map(|axis| axis.values.join(",")).collect();
        let files = machines::files(&self.placement, self.own_files(), &draft.profile, &points);

        let mut experiment = Experiment {
            command: command + &sweep_flags(&axes, &all_values),
            repeat: repeat::in_folder(&draft, &flags, &points, is_trusted),
            has_code_of_profile: programs::has_code_of_profile(&draft.subjects, &points),
            further_quantiles: further_quantiles(&gates, &self.question.slo, &draft.task),
            name: self.name,
            compared: draft.compared.to_owned(),
            task: draft.task,
            gates,
            profile,
            subjects,
            axes,
            points,
            seed: self.seed,
            user_code: self.caller.map(|caller| caller.user_code).unwrap_or_default(),
            sources: self.servers.sources,
            require,
            data_dir: self.servers.data_dir,
            room: self.servers.room,
            allow_programs: self.allow_programs,
            isolation: Isolation::Processes,
            placement: None,
            whereabouts: self.placement.whereabouts.clone(),
            out: self.out,
            keep_inputs: self.keep_inputs,
            metrics: self.metrics,
            notes: Vec::new(),
        };
        experiment.placement = machines::place(&self.placement, &experiment, addresses, files)?;
        Ok(experiment)
    }

    /// Refuses to send a secret to an address that only the `profile` names. Returns whether the user has named or trusted
    /// all addresses.
    fn check_trust(&self, profile: &Profile, points: &[Point]) -> Result<bool, Usage> {
        // A load test's own profile is a part of its code, and a runner has checked the command that it sends here.
        let is_of_code = self.caller.is_some() && !self.flags.has("profile");
        let is_checked = self.servers.trust_profile || is_of_code || self.placement.whereabouts.is_some();
        let Some(file) = self.profile.as_deref().filter(|_| self.has_profile_file() && !is_checked) else {
            return Ok(true);
        };
        let mut named = self.servers.addresses_in_at();
        named.extend(self.service.settings.iter().map(|setting| setting.text.clone()));
        named.extend(self.service.message.path.iter().map(|path| path.display().to_string()));
        named.extend(self.load.values_of_keys());
        let consent =
            Consent { profile_file: Path::new(file), profile, named, is_remote: self.placement.is_remote() };
        let mut is_trusted = true;
        for point in points {
            is_trusted &= consent.check(&point.profile, &point.subjects)?;
        }
        Ok(is_trusted)
    }

    /// Refuses an option that would have no effect, or that conflicts with another.
    fn refuse_needless_options(&self) -> Result<(), Usage> {
        let has_own_load = self.profile.is_some() || self.load.has("duration");
        Usage::check(|names| {
            let problem = if self.kind != Kind::Capacity && self.search != SearchOptions::default() {
                format!(
                    "{}, {}, --growth, --step and --limit are for a capacity search",
                    names.from, names.to
                )
            } else if self.kind != Kind::Pipeline && self.pipeline != PipelineOptions::default() {
                "--processors and --soak are for comparisons of the pipeline".to_owned()
            } else if self.load.upgrade_to.is_some() && !self.load.faults.is_empty() {
                format!("--upgrade-to cannot be combined with {}; a profile can have both", names.faults)
            } else if self.question.headroom.is_some() && self.question.slo.is_empty() {
                format!("--headroom needs an objective: give {}", names.slo)
            } else if self.question.precision.is_some_and(|percent| !(0.5..=50.0).contains(&percent)) {
                "--precision must be 0.5 to 50 (percent)".to_owned()
            } else if self.pipeline.soak.is_some() && has_own_load {
                format!("--soak cannot be combined with {} or {}", names.profile, names.duration)
            } else {
                return None;
            };
            Some(problem)
        })
    }

    /// Keeps a load that the user has not named from going at top speed to a server that is not ours.
    fn spare_foreign_servers(&mut self, remarks: Remarks<'_>) -> anyhow::Result<()> {
        let is_comparison =
            matches!(self.kind, Kind::Queues | Kind::Pipeline | Kind::Stores | Kind::Functions);
        let seeks_limit = self.question.curve == Some(true) || self.question.headroom.is_some();
        if !is_comparison || seeks_limit || self.profile.is_some() || self.load.has("rate") {
            return Ok(());
        }
        let Draft { profile, subjects, .. } = self.draft(Remarks::IGNORED)?;
        if self.servers.at.is_empty() && !modest_load::reaches_foreign_server(&self.load, profile, subjects) {
            return Ok(());
        }
        if self.load.swept_keys().contains(&"rate") {
            // The full profiles of these kinds have closed phases, which no rate slows down.
            if self.kind == Kind::Stores {
                self.profile = Some("kv-steady".to_owned());
            } else if self.kind == Kind::Pipeline && self.pipeline.soak.is_none() {
                self.profile = Some("pipeline-steady".to_owned());
            }
        } else if !modest_load::is_speed_given(&self.load) {
            // A rate selects the steady profile, whose workers may need a lower one.
            self.load.assign(modest_load::as_flag(Rate::per_second(modest_load::RATE_PER_S)));
            let steady = self.draft(Remarks::IGNORED)?.profile;
            let rate = modest_load::rate(&self.load, steady);
            self.load.assign(modest_load::as_flag(rate));
            let way = if self.caller.is_some() { ".rate() or --rate" } else { "--rate" };
            remarks.say(&modest_load::line(rate, way));
        }
        Ok(())
    }

    /// Chooses the subjects and the profile, as the kind of run wants them.
    fn draft(&mut self, remarks: Remarks<'_>) -> anyhow::Result<Draft> {
        let is_for_queues =
            self.kind == Kind::Queues || self.kind == Kind::Capacity && self.profile.is_none();
        if is_for_queues && self.backends.is_empty() {
            // If `--at` names a server that the usual queues do not use, the run compares the backends that `--at`
            // names.
            self.backends = self.servers.unusual_backends();
        }
        self.refuse_flags_of_other_kinds()?;
        self.load.is_whole_load = self.is_whole_load();
        let name = self.profile_name()?;
        let mut profile = match self.kind {
            Kind::Service => self.service.profile(self.profile.as_deref(), &self.load, remarks)?,
            _ => self.load.profile(&name, remarks)?,
        };
        let backends = &self.backends;
        let load = &self.load;
        let named = self.profile.as_deref();
        let durability = self.servers.durability;
        Ok(match self.kind {
            Kind::Queues => compare::queues(backends, &name, profile, load, durability)?,
            Kind::Stores => compare::stores(backends, &name, profile, load, durability)?,
            Kind::Functions => compare::functions(backends, profile, durability)?,
            Kind::Profile => compare::file(&name, profile, durability)?,
            Kind::Pipeline => self.pipeline.draft(backends, &name, profile, load, durability)?,
            Kind::Service => self.service.draft(named, profile, &self.servers)?,
            Kind::Capacity => {
                if self.has_profile_file() {
                    capacity::refuse_what_a_search_leaves_out(&profile)?;
                }
                capacity::leave_out_timeline(&mut profile, remarks);
                self.search.draft(&mut self.question, backends, named, profile, load, durability)?
            }
        })
    }

    /// Refuses the flags that this kind of run cannot honour. For a capacity search it also checks the search's
    /// options.
    fn refuse_flags_of_other_kinds(&self) -> Result<(), Usage> {
        match self.kind {
            Kind::Pipeline => compare::refuse_flags_of_queues(&self.load, "pipeline"),
            Kind::Stores => compare::refuse_flags_of_queues(&self.load, "kv"),
            Kind::Capacity => self.search.check(&self.question, &self.load, self.has_own_faults()),
            Kind::Queues | Kind::Functions | Kind::Profile | Kind::Service => Ok(()),
        }
    }

    /// Whether the flags describe all of the load, without a named profile. Defaults like `--partitions` and
    /// `--duration` then follow from the other flags.
    fn is_whole_load(&self) -> bool {
        if self.profile.is_some() || self.pipeline.soak.is_some() {
            return false;
        }
        match self.kind {
            Kind::Queues | Kind::Functions | Kind::Capacity => true,
            // Only `--rate` counts. A swept rate keeps the full profile, whose phases the gates of existing scripts
            // name.
            Kind::Pipeline | Kind::Stores => self.load.has("rate"),
            Kind::Profile | Kind::Service => false,
        }
    }

    /// The profile that the user has named, or else the built-in one that suits the request.
    fn profile_name(&self) -> Result<String, Usage> {
        if let Some(name) = &self.profile {
            return Ok(name.clone());
        }
        let has_objective = !self.question.slo.is_empty();
        let has_test_store = systems::has_test_store(&self.backends);
        let name = match self.kind {
            Kind::Queues => match compare::default_profile(&self.load, has_objective)? {
                // `standard` saturates the queue, and a load test's handler would never see most of those messages.
                "standard" if self.has_handler() => "steady",
                name => name,
            },
            Kind::Functions => {
                // This is called only for its error: an objective needs a rate here too.
                compare::default_profile(&self.load, has_objective)?;
                // Neither is `standard`, which would saturate a subject that may be somebody's service.
                if has_test_store { compare::TEST_STORE_PROFILE } else { "steady" }
            }
            Kind::Pipeline if self.pipeline.soak.is_some() => pipeline::SOAK_PROFILE,
            Kind::Pipeline if self.load.has("rate") => "pipeline-steady",
            Kind::Pipeline => "pipeline",
            Kind::Stores if self.load.has("rate") => "kv-steady",
            Kind::Stores => "kv",
            Kind::Capacity if has_test_store => compare::TEST_STORE_PROFILE,
            Kind::Capacity | Kind::Profile => "standard",
            Kind::Service => service::DEFAULT_PROFILE_NAME,
        };
        Ok(name.to_owned())
    }

    /// Reads the gates of the flags and of the profile, and checks the subjects and phases that they name. A capacity
    /// search has only the phase `probe`, so the profile's gates do not apply to it.
    fn read_gates(&self, draft: &Draft) -> anyhow::Result<Gates> {
        if draft.task.is_rounds() {
            let gates = self.gates.read(&draft.profile.gates)?;
            if draft.profile.workloads.is_empty() {
                checks::check_gates(&gates, &draft.profile, &draft.subjects)?;
            }
            return Ok(gates);
        }
        let gates = self.gates.read(&[])?;
        let names: Vec<&str> = draft.subjects.iter().map(|subject| subject.name.as_str()).collect();
        gates.check_names(&names, &["probe"]).map_err(|error| Usage::new(error.to_string()))?;
        Ok(gates)
    }

    /// Applies the options that leave the load as it is: a bench's choice of subjects, the servers' options and the
    /// hosts of `--on`. It also fits the objective to the subjects, and the default profile's length to the run.
    fn fit(&mut self, draft: &mut Draft, gates: &mut Gates, remarks: Remarks<'_>) -> anyhow::Result<()> {
        let Draft { subjects, profile, task, .. } = draft;
        if let Task::Capacity(search) = task {
            capacity::say_how_read(&search.slo, remarks);
        }
        if let Some(caller) = &self.caller {
            caller.keep_chosen(subjects, gates, profile);
        }
        self.refuse_what_a_sweep_cannot_honour()?;
        self.refuse_what_workloads_cannot_honour(profile)?;
        service::check_flags(&self.load, self.servers.sources.via, subjects)?;
        // Gives the subjects the values of `--at`, `--allow-harm` and `--replicas`.
        self.servers.apply(profile, subjects)?;
        systems::warn_of_bare_queues(profile, subjects, remarks);
        let of_workloads = profile.workloads.values().map(|workload| workload.groups).max();
        let groups = self.load.value("groups").or(of_workloads).unwrap_or(profile.workload.groups);
        if groups == 0 {
            checks::check_limits_without_consumers(gates, &self.question.slo)?;
        }
        if gates.gates.iter().any(Gate::is_about_repeats) && subjects.iter().any(|it| it.service().is_some())
        {
            profile.await_repeats = true;
        }
        // Where nothing consumes, a bare percentile like `p99` is made to mean the response time.
        systems::fit_objective(&mut self.question.slo, subjects, groups);

        // Only rounds use the profile's phases. A capacity search has phases of its own.
        let mut reason_for_long_trials = None;
        if task.is_rounds() {
            self.question.follow_profile(profile, &self.load);
            let has_faults =
                !self.load.faults.is_empty() || self.load.upgrade_to.is_some() || self.has_own_faults();
            reason_for_long_trials = standard::reason_for_long_trials(gates, has_faults);
            // A gate against a baseline gets trials until it is decided, unless the user has chosen their number.
            let has_own_trials = self.load.has("trials") || self.profile.is_some() || self.caller.is_some();
            let is_long = has_faults || self.pipeline.soak.is_some();
            if gates.gates.iter().any(Gate::needs_baseline) && !has_own_trials && !is_long {
                profile.trials = Profile::AUTO_TRIALS;
            }
        }
        // The time budget of the profile `standard` grows with the number of subjects that need a server.
        let brokers = subjects.iter().filter(|subject| !subject.backend.is_embedded()).count();
        if let Some(remark) =
            standard::fit(profile, brokers, self.load.value("budget"), reason_for_long_trials)?
        {
            remarks.say(&remark);
        }

        self.placement.check()?;
        if !self.load.has("shards") {
            machines::give_each_host_a_shard(&self.placement, profile)?;
        }
        Ok(())
    }

    fn refuse_what_a_sweep_cannot_honour(&self) -> Result<(), Usage> {
        if self.load.sweep.is_empty() {
            return Ok(());
        }
        let has_auto_trials = self.load.get("trials").is_some_and(|trials| trials.text == AUTO);
        Usage::check(|names| {
            let other = if self.kind == Kind::Capacity {
                "a capacity search: see `compare queues`".to_owned()
            } else if has_auto_trials {
                format!("{} auto: every point gets the same number of trials", names.trials)
            } else if self.load.has("budget") {
                format!("--budget: {} sets its length", names.trials)
            } else if self.gates.baseline.is_some() {
                format!("{}: compare one point with `report RUN/points/N --baseline`", names.baseline)
            } else {
                return None;
            };
            Some(format!("{} cannot be combined with {other}", names.sweep))
        })
    }

    fn refuse_what_workloads_cannot_honour(&self, profile: &Profile) -> Result<(), Usage> {
        Usage::check(|names| {
            let other = if profile.workloads.is_empty() {
                return None;
            } else if self.gates.baseline.is_some() {
                format!("{}: compare one workload with `report RUN/points/N --baseline`", names.baseline)
            } else if self.metrics.is_some() {
                "--metrics, which shows one load at a time".to_owned()
            } else if self.placement.is_remote() {
                "--on: run the command on that machine".to_owned()
            } else {
                return None;
            };
            Some(format!("[workloads] cannot be combined with {other}"))
        })
    }

    fn point_builder<'a>(
        &'a self,
        profile: &'a Profile,
        subjects: &'a [SubjectRequest],
        gates: &Gates,
    ) -> PointBuilder<'a> {
        PointBuilder {
            profile,
            subjects,
            load: &self.load,
            caller: self.caller.as_ref(),
            baseline: gates.baseline.as_ref().map(Run::decode).unwrap_or_default(),
            sources: &self.servers.sources,
        }
    }

    /// Checks the shards, faults and open files of the points, and gives each point its objective, curve, soak tests
    /// and search for headroom.
    fn complete_points(
        &self,
        points: &mut [Point],
        axes: &[Axis],
        draft: &Draft,
        remarks: Remarks<'_>,
    ) -> Result<(), Usage> {
        let task = &draft.task;
        machines::check_shards(&self.placement, points, task)?;
        if task.is_rounds() {
            faults::check_targets(points, &self.servers.sources)?;
        }
        if has_changing_rate(&draft.profile) && !has_changing_rate(&points[0].profile) {
            let name = &draft.profile.name;
            remarks.say(&format!("note: one constant rate replaces the changing rates of profile {name}"));
        }
        let questions = Questions {
            options: &self.question,
            task,
            load: &self.load,
            sources: &self.servers.sources,
            is_main_job: self.is_main_job(),
        };
        for point in points {
            let label = label(axes, &point.values);
            if point.profile.workloads.is_empty() {
                questions.ask(point, &label, remarks)?;
            } else {
                workloads::ask(&questions, point)?;
            }
            // This comes after `ask`, because a curve, a search or a soak test would send a service the same ids again.
            service::check_ids(point, task)?;
            if !self.placement.is_remote() {
                for profile in point.profile.each_workload() {
                    platform::check_open_files(&profile, &point.subjects)?;
                }
            }
        }
        Ok(())
    }

    /// Whether the command line compares queues or pipelines on this machine, under the default profile.
    fn is_main_job(&self) -> bool {
        let has_default_profile = self.profile.is_none() && self.pipeline.soak.is_none();
        let is_local_command = self.caller.is_none() && !self.placement.is_remote();
        matches!(self.kind, Kind::Queues | Kind::Pipeline) && has_default_profile && is_local_command
    }

    /// The files that the flags name: the profile, unless it is built in, and the baseline.
    fn own_files(&self) -> Vec<PathBuf> {
        let mut files = Vec::new();
        if self.has_profile_file() {
            files.extend(self.profile.as_deref().map(PathBuf::from));
        }
        files.extend(self.gates.files());
        files
    }

    /// Whether the profile is the user's own, and not built in.
    pub(super) fn has_profile_file(&self) -> bool {
        self.profile.as_deref().is_some_and(|name| builtin::text(name).is_none())
    }
}

fn has_changing_rate(profile: &Profile) -> bool {
    profile.phases.iter().any(|phase| !matches!(phase.rate, None | Some(RateShape::Constant(_))))
}

/// The number of trials of each subject; `None` if the run adds trials as needed.
fn fixed_trials(profile: &Profile) -> Option<usize> {
    if profile.trials == Profile::AUTO_TRIALS { None } else { Some(profile.trials as usize) }
}

/// The quantiles that a trial records only because a gate or an objective names them.
fn further_quantiles(gates: &Gates, objective: &[Slo], task: &Task) -> Vec<f64> {
    let objective = match task {
        Task::Rounds => objective,
        Task::Capacity(search) => &search.slo,
    };
    let mut quantiles = gates.further_quantiles();
    quantiles.extend(objective.iter().filter_map(|slo| slo.metric().further_quantile()));
    quantiles
}
