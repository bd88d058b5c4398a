//! `queuebench capacity`: finds the highest rate that meets an objective.

use clap::Args;
use queuebench_reports::gate::Slo;

use super::load::ShapeOptions;
use super::options::{RunOptions, load_profile, trials_word};
use super::resolve::Request;
use super::{CapacityTask, Gates, Task, Usage, question, quoted, systems};
use crate::capacity::Bounds;
use crate::profile::Profile;
use crate::subject::{Backend, BackendName, SubjectRequest};
use crate::ui::{say, warn};
use crate::units::{Rate, Span};

/// Arguments of `queuebench capacity`.
#[derive(Debug, Args)]
pub(crate) struct Capacity {
    /// The objective, like `response_p99_us < 5ms`; may be given more than once. Every acknowledged message must also
    /// arrive
    #[arg(long, value_name = "EXPR", required = true)]
    slo: Vec<Slo>,
    /// Subjects, separated by commas [default: memory,nats,kafka,composite; for a profile of the pipeline, the stores
    /// or the cluster, its own]
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    backends: Vec<BackendName>,
    /// A built-in profile or a file; the search sends its messages, at rates of its own [default: standard]
    #[arg(long, value_name = "NAME|FILE")]
    profile: Option<String>,
    #[command(flatten)]
    shape: ShapeOptions,
    /// The first rate to try
    #[arg(long, value_name = "RATE", default_value = "1k/s")]
    from: Rate,
    /// The highest rate to try
    #[arg(long, value_name = "RATE", default_value = "2M/s")]
    to: Rate,
    /// Factor by which the rate grows while the objective is met
    #[arg(long, value_name = "FACTOR", default_value_t = 2.0)]
    growth: f64,
    /// How precisely to locate the limit
    #[arg(long, value_name = "PERCENT", default_value_t = 5.0)]
    precision: f64,
    /// Length of a trial's measured phase; extended at low rates, so that there are samples beyond the objective's
    /// percentile
    #[arg(long, value_name = "SPAN", default_value = "3s", conflicts_with = "duration")]
    step: Span,
    /// Time limit of the whole search; the rate found by then is still confirmed
    #[arg(long, value_name = "SPAN", default_value = "15m")]
    limit: Span,
    #[command(flatten)]
    pub(super) options: RunOptions,
}

/// Says what the objective means, since the user may leave out the kind of latency and the unit.
pub(crate) fn say_how_read(objective: &[Slo]) {
    for slo in objective {
        say(&format!("objective: {}", slo.words()));
        // A bare 10 is easily meant as milliseconds.
        if let Some(unit) = slo.assumed_unit() {
            warn(&format!("--slo '{slo}' has no unit and is read as '{slo}{unit}'"));
        }
    }
}

/// Keeps a search within what the load can show.
pub(crate) fn fit(search: &mut CapacityTask, profile: &Profile) -> Result<(), Usage> {
    // No queue carries more than its workers finish, and the backlog of such a trial would take long to drain.
    if let Some(limit) = profile.worker_limit_per_s().filter(|limit| *limit < search.bounds.to_per_s) {
        search.bounds.to_per_s = limit.max(1.0);
        search.bounds.from_per_s = search.bounds.from_per_s.min(search.bounds.to_per_s);
        say(&format!(
            "the workers finish at most {}, so the search ends there",
            super::probe::per_second(limit)
        ));
    }
    question::check_metrics(&search.slo, profile)
}

impl Capacity {
    pub(super) fn request(mut self) -> anyhow::Result<(Request, RunOptions)> {
        self.step = self.shape.duration.unwrap_or(self.step);
        self.options.load.shape = self.shape.clone();
        self.options.load.is_whole_load = self.profile.is_none();
        self.check().map_err(Usage)?;
        let gates: Gates = self.options.gates.read(&[])?;
        let mut profile = load_profile(self.profile.as_deref().unwrap_or("standard"), &self.options)?;
        if !profile.faults.is_empty() || !profile.consumer_events().is_empty() {
            say(&format!("note: a search leaves out the faults and events of profile {}", profile.name));
            profile.clear_timeline();
        }
        let durability = self.options.place.durability.map(Into::into);
        let mut subjects: Vec<SubjectRequest> = Vec::new();
        let own = systems::own_subjects(&profile).filter(|_| self.backends.is_empty());
        if self.backends.is_empty() && own.is_none() {
            self.backends = Backend::COMPARED.map(BackendName::from).into();
        }
        let names: Vec<_> =
            own.iter().flatten().map(String::as_str).chain(self.backends.iter().map(|b| b.name)).collect();
        for &name in &names {
            if subjects.iter().any(|s| s.name == name) {
                return Err(Usage(format!("--backends names {name} twice")).into());
            }
            subjects.push(SubjectRequest::new(name, &profile, durability).map_err(Usage)?);
        }
        systems::fit_objective(&mut self.slo, &subjects);
        say_how_read(&self.slo);
        gates.check_names(&names, &["probe"]).map_err(|e| Usage(e.to_string()))?;
        let task = CapacityTask {
            slo: self.slo.clone(),
            bounds: Bounds {
                from_per_s: self.from.get(),
                to_per_s: self.to.get(),
                growth: self.growth,
                precision: self.precision / 100.0,
                confirmations: self
                    .options
                    .trials
                    .filter(|trials| *trials != Profile::AUTO_TRIALS)
                    .unwrap_or(3),
            },
            step: self.step.0,
            time_limit: self.limit.0,
        };
        let command = self.command(self.profile.as_deref());
        let folder_command = self.command(Some(super::folder_profile::FILE));
        let (compared, task) = ("capacity".to_owned(), Task::Capacity(task));
        Ok((Request { compared, subjects, profile, command, folder_command, gates, task }, self.options))
    }

    fn check(&self) -> Result<(), String> {
        let rules = [
            (
                self.options.faults.is_none(),
                "--faults: a capacity search injects no faults; see `compare queues`",
            ),
            (
                self.options.upgrade_to.is_none(),
                "--upgrade-to: a capacity search injects no faults; see `compare queues`",
            ),
            (self.from <= self.to, "--from must not be over --to"),
            (self.growth >= 1.1 && self.growth <= 100.0, "--growth must be 1.1 to 100"),
            (self.precision >= 0.5 && self.precision <= 50.0, "--precision must be 0.5 to 50 (percent)"),
            (self.step.0.as_millis() >= 100 && self.step.0.as_secs() <= 3_600, "--step must be 100ms to 1h"),
            (self.limit.0 >= self.step.0, "--limit must be at least one --step"),
        ];
        match rules.into_iter().find(|(kept, _)| !kept) {
            Some((_, message)) => Err(message.to_owned()),
            None => Ok(()),
        }
    }

    /// The command that repeats the search, without the options that all runs share.
    fn command(&self, profile: Option<&str>) -> String {
        let names: Vec<_> = self.backends.iter().map(|b| b.name).collect();
        let mut command = "capacity".to_owned();
        for slo in &self.slo {
            command.push_str(&format!(" --slo {}", quoted(&slo.to_string())));
        }
        command.extend((!names.is_empty()).then(|| format!(" --backends {}", names.join(","))));
        command.push_str(&format!(
            " --from {} --to {} --growth {} --precision {} --limit {}",
            self.from, self.to, self.growth, self.precision, self.limit
        ));
        command.extend(profile.map(|name| format!(" --profile {}", quoted(name))));
        command.extend(self.shape.duration.is_none().then(|| format!(" --step {}", self.step)));
        if let Some(trials) = self.options.trials {
            command.push_str(&format!(" --trials {}", trials_word(trials)));
        }
        command
    }
}
