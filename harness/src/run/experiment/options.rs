//! The options that all kinds of run share.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use queuebench_harness::handler::Handler;
use queuebench_reports::statistics::AUTO;
use queuebench_testcontainers::Via;

use super::gate_options::GateOptions;
use super::servers::ServerOptions;
use super::{load, placement, scenario, sweep};
use crate::profile::Profile;
use crate::ui::warn;
use crate::units::Span;

/// Options shared by `compare`, `run` and `capacity`.
#[derive(Debug, Args)]
pub(crate) struct RunOptions {
    /// Trials per subject, overriding the profile; `auto` continues until the main comparisons are decided
    #[arg(long, value_name = "N|auto", value_parser = trials)]
    pub(crate) trials: Option<u32>,
    /// Time limit of a run with `auto` trials, once its servers are built [default: the profile's]
    #[arg(long, value_name = "SPAN")]
    pub(crate) budget: Option<Span>,
    /// Add one trial of this length for each subject; 0s skips it [default: 1m to 2m for --slo on servers that the run
    /// starts, unless --trials or --duration is given]
    #[arg(long, value_name = "SPAN")]
    pub(crate) hold: Option<Span>,
    /// Processes that load a subject at once, overriding the profile
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) shards: Option<u16>,
    /// Inject this fault during the longest measured phase, instead of the profile's faults
    #[arg(long, value_enum, value_name = "NAME")]
    pub(crate) faults: Option<scenario::Scenario>,
    /// Upgrade the servers to this release under load, one member after the other, instead of the profile's faults. Like
    /// `2.12.1` or `valkey@9.1`; an older one is a rollback
    #[arg(long, value_name = "VERSION", conflicts_with = "faults")]
    pub(crate) upgrade_to: Option<String>,
    /// Vary a key, like `consumers=1..8`; it may be a subject's, like `kafka.linger_ms=0,5`. May be given twice
    #[arg(long, value_name = "KEY=VALUES")]
    pub(crate) sweep: Vec<String>,
    /// Filled in by the commands that have these flags.
    #[arg(skip)]
    pub(crate) load: load::LoadOptions,
    /// Print the plan and start nothing; with `--on kubernetes`, print the Job
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Allow what can run commands: `backend = "program"`, a `server_file`, and text in `server_settings`
    #[arg(long)]
    pub(crate) allow_programs: bool,
    /// How servers may be started
    #[arg(long, value_enum, default_value = "auto")]
    pub(crate) via: ViaArg,
    #[command(flatten)]
    pub(crate) place: ServerOptions,
    /// Seed for payloads, keys, arrivals and trial order
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Subjects and servers that must start, separated by commas, or `all`. Defaults to the entries of
    /// QUEUEBENCH_REQUIRE that this run uses
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    pub(crate) require: Vec<String>,
    /// Where run folders go
    #[arg(long, value_name = "DIR", default_value = "reports/runs")]
    pub(crate) out: PathBuf,
    /// Print the record's summary as JSON, and nothing else, on standard output
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) gates: GateOptions,
    #[command(flatten)]
    pub(crate) placement: placement::PlacementOptions,
    #[arg(skip)]
    pub(crate) caller: Option<Caller>,
}

/// What a load test adds to the flags.
#[derive(Debug)]
pub(crate) struct Caller {
    /// Replaces the name that a load gets from its flags.
    pub(crate) name: String,
    pub(crate) handler: Option<Handler>,
}

impl RunOptions {
    pub(super) fn handler(&self) -> Option<&Handler> {
        self.caller.as_ref()?.handler.as_ref()
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ViaArg {
    /// An external address, else docker, else native
    Auto,
    /// Containers only
    Docker,
    /// Child processes only
    Native,
}

impl From<ViaArg> for Via {
    fn from(way: ViaArg) -> Self {
        match way {
            ViaArg::Auto => Self::Auto,
            ViaArg::Docker => Self::Docker,
            ViaArg::Native => Self::Native,
        }
    }
}

pub(crate) fn load_profile(name: &str, options: &RunOptions) -> anyhow::Result<Profile> {
    let mut profile = Profile::load(name, warn)?;
    if let Some(trials) = options.trials {
        profile.trials = trials;
    }
    if !options.sweep.is_empty() && profile.trials == Profile::AUTO_TRIALS {
        profile.trials = sweep::TRIALS;
    }
    if let Some(budget) = options.budget {
        profile.budget = budget;
        profile.check()?;
    }
    if let Some(shards) = options.shards {
        profile.shards = shards;
        profile.check()?;
    }
    Ok(profile)
}

/// Formats a trial count as the user writes it: a number or `auto`.
pub(crate) fn trials_word(trials: u32) -> String {
    if trials == Profile::AUTO_TRIALS { AUTO.to_owned() } else { trials.to_string() }
}

fn trials(text: &str) -> Result<u32, String> {
    let number = text.parse().ok().filter(|trials| (1..=1_000).contains(trials));
    let auto = (text == AUTO).then_some(Profile::AUTO_TRIALS);
    number.or(auto).ok_or_else(|| format!("`{text}` is neither a number from 1 to 1000 nor `{AUTO}`"))
}
