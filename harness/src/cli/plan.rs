//! `queuebench plan`: prints a trial's specification, for shards that a scheduler starts.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use queuebench_harness::profile::{Consumer, Profile};
use queuebench_harness::subject::{Endpoints, SubjectRequest, configure_at};
use queuebench_harness::units::Rate;
use queuebench_queue::guest::budget::Room;
use queuebench_testcontainers::{Needs, Running, StartOptions, start};
use rustix::fs::{FileType, Mode, fchmod, fstat};

use super::flags::ServerFlags;
use super::print;
use crate::admission;
use crate::exit::Exit;
use crate::program::runtime;
use crate::run::experiment::record::uuid_seed;
use crate::run::experiment::servers::{ServerOptions, from_this_machine};
use crate::run::experiment::trust::Consent;
use crate::run::experiment::{Usage, modest_load, programs, targets};
use crate::shard::ShardSpec;
use crate::ui::{say, warn};

/// How long an external server may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Arguments of `queuebench plan`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    queuebench plan kafka --at kafka=broker:9092 --profile mine.toml > trial.json\n  \
    queuebench shard trial.json --index 0 --of 4 --out shard-0   # and 1 to 3, anywhere\n  \
    queuebench merge shard-* --out trial\n\n\
    The specification contains the credentials that the servers ask for.")]
pub(super) struct Plan {
    /// A backend, or a name under [subjects] of the profile
    subject: String,
    /// A built-in profile or a file [default: steady]
    #[arg(long, value_name = "NAME|FILE")]
    profile: Option<String>,
    /// Rate of every open phase, for all shards together [default: the profile's; without a profile, 100/s]
    #[arg(long, value_name = "RATE")]
    rate: Option<Rate>,
    /// Allow the plugins and commands that the profile gives Kafka's client
    #[arg(long)]
    allow_programs: bool,
    #[command(flatten)]
    place: ServerFlags,
    /// Seed for payloads, keys and arrivals
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

impl Plan {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let mut profile = Profile::load(self.profile.as_deref().unwrap_or("steady"), warn)?;
        if !profile.workloads.is_empty() {
            return Err(Usage::new(
                "a plan has one [workload]; make a plan for each, or use `queuebench run`",
            )
            .into());
        }
        // Shards start no servers, so the default load is the one for servers of others.
        let modest_rate = Rate::per_second(modest_load::RATE_PER_S);
        let is_modest = self.profile.is_none() && self.rate.is_none();
        if is_modest || self.rate.is_some() {
            modest_load::set_rate(&mut profile, self.rate.unwrap_or(modest_rate))?;
        }
        profile.check_inputs()?;
        profile.check_files()?;
        let mut place = ServerOptions::default();
        self.place.fill(&mut place);
        let mut request =
            SubjectRequest::new(&self.subject, &profile, place.durability).map_err(Usage::new)?;
        place.apply(&mut profile, std::slice::from_mut(&mut request))?;
        request.omit_needless_ids(&profile, &profile, &[]);
        if let Some(reason) = profile.consumer.as_ref().and_then(Consumer::needs_one_shard) {
            return Err(Usage::new(format!("a plan for shards does not go with {reason}")).into());
        }
        let faults = &profile.faults;
        if let Some(upgrade) = faults.iter().find(|fault| fault.release().is_some()) {
            return Err(
                Usage::new(format!("shards start no servers, so they cannot {upgrade}; see `run`")).into()
            );
        }
        if let Some(fault) = faults.first() {
            warn(&format!("shards inject no faults, and this profile has one: {fault}"));
        }
        for remark in request.tables_without_effect() {
            warn(&remark);
        }
        let backend = request.backend;
        if !backend.traits().has_queue_clients {
            return Err(Usage::new(format!(
                "{backend} is loaded by one process: only queues support shards"
            ))
            .into());
        }
        let code = programs::code(&request);
        if !code.is_empty() && !self.allow_programs {
            return Err(programs::refusal(programs::CODE_OF_PROFILE, &code).into());
        }
        if let Some(file) = self.profile.as_deref().filter(|_| !place.trust_profile) {
            let named = place.addresses_in_at();
            let consent =
                Consent { profile_file: Path::new(file), profile: &profile, named, is_remote: false };
            consent.check(&profile, std::slice::from_ref(&request))?;
        }
        let mut externals = Vec::new();
        for part in request.parts() {
            let server = part.server;
            let Some(address) = place.sources.address_of_part(&part) else {
                let message =
                    format!("shards start no servers: say where {server} runs, with --at {server}=ADDRESS");
                return Err(Usage::new(message).into());
            };
            externals.push(from_this_machine(server, address).map_err(Usage::new)?);
        }
        for line in targets::lines(std::slice::from_ref(&request), &place.sources, true) {
            say(&line);
        }
        if is_modest {
            say(&modest_load::line(modest_rate, "--rate"));
        }
        let mut servers: Vec<Running> = Vec::new();
        for (part, external) in request.parts().into_iter().zip(externals) {
            let server = part.server;
            let options = StartOptions {
                external: Some(external),
                time_limit: RESPONSE_TIMEOUT,
                needs: part.request.with_client_settings(Needs::default()),
                ..StartOptions::from_env(server)
            };
            match runtime()?.block_on(start(server, options)) {
                Ok(running) => servers.push(running),
                Err(error) => {
                    say(&format!("error: {error}"));
                    return Ok(Exit::Missing);
                }
            }
        }
        let endpoints = Endpoints { running: servers.iter().collect(), external: Vec::new() };
        let probe = configure_at(&request, &profile, &endpoints, admission::PROBE)?.json;
        let given = request.backend.server_kinds();
        let admission =
            runtime()?.block_on(Box::pin(admission::admit(&probe, &request, &profile, given, place.room)));
        for warning in &admission.warnings {
            warn(&warning.text);
        }
        if let Some(reason) = admission.refusal {
            anyhow::bail!("{} gets no load: {reason}", request.name);
        }
        let trial_id = uuid_seed();
        let name = format!("qb-{:06x}-{}", trial_id & 0xff_ffff, request.plain_name());
        let config = configure_at(&request, &profile, &endpoints, &name)?.json;
        let mut spec = ShardSpec::new(&request, config, profile, self.seed, trial_id);
        spec.guard(&request, given, Room { stated: place.room, taken_before: 0 });
        // The specification may hold a password, and the shell creates a redirect's file world-readable.
        let out = std::io::stdout();
        if fstat(&out).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode).is_file()) {
            let _ = fchmod(&out, Mode::RUSR | Mode::WUSR);
        }
        print(&serde_json::to_string_pretty(&spec)?);
        Ok(Exit::Done)
    }
}
