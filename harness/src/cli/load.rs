//! The flags that describe a load and its objective without a profile.

use std::time::Duration;

use clap::Args;
use queuebench_reports::gate::Slo;
use toml::Value;

use super::key::Key;
use super::{Usage, quoted};
use crate::profile::Profile;
use crate::units::{Rate, Size, Span};

/// A p99 needs about so many messages in a trial.
const MESSAGES_MIN: f64 = 1_000.0;
/// A worker should finish about so many messages in a trial.
const TURNS_MIN: f64 = 20.0;
/// So much prefetched work hides the round trip to a server.
const PREFETCHED_WORK: Duration = Duration::from_millis(10);

/// Each flag of the load sets the profile's key of the same name.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Load and objective")]
pub(super) struct LoadOptions {
    /// Messages to send in every open phase, like `500/s`
    #[arg(long, value_name = "RATE")]
    pub(super) rate: Option<Rate>,
    /// Size of a message, like `2KiB`
    #[arg(long, value_name = "SIZE")]
    payload: Option<Size>,
    /// Time that a consumer works on each message, like `20ms`
    #[arg(long, value_name = "SPAN")]
    work: Option<Span>,
    /// Consumers that share the messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    consumers: Option<u16>,
    /// Messages that a consumer holds at once [default: the profile's; without one, 10ms of --work and at least 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    prefetch: Option<u16>,
    /// Partitions of a topic [default: the profile's; without one, as many as --consumers and at least 4]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    partitions: Option<u16>,
    /// Length of each measured phase [default: the profile's; without one, 5s to 60s for --rate and --work]
    #[arg(long, value_name = "SPAN")]
    duration: Option<Span>,
    /// Say which subjects meet this objective, like `end_to_end_p99_us < 100ms`; may be given more than once. Exit code 3
    /// when none does
    #[arg(long, value_name = "EXPR")]
    pub(super) slo: Vec<Slo>,
    /// Search for headroom up to this multiple of the rate; 1 skips the search [default: 10, or 1 with a server that the
    /// run did not start]
    #[arg(long, value_name = "FACTOR", requires = "slo", value_parser = factor)]
    pub(super) headroom: Option<f64>,
}

fn factor(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|factor| (1.0..=1_000.0).contains(factor)).ok_or("want a number from 1 to 1000")
}

impl LoadOptions {
    /// Chooses the profile for a command that names none, and fills in the flags that follow from the others. `sweeps`
    /// are the values of `--sweep`.
    pub(super) fn choose_profile(&mut self, sweeps: &[String]) -> Result<&'static str, Usage> {
        let keys: Vec<&str> = sweeps.iter().filter_map(|text| Some(text.split_once('=')?.0.trim())).collect();
        let is_swept = |name: &str| keys.iter().any(|key| key.rsplit('.').next() == Some(name));
        if self.partitions.is_none() && !is_swept("partitions") {
            // Nobody would give a Kafka group fewer partitions than consumers on purpose.
            self.partitions = self.consumers.filter(|consumers| *consumers > 4);
        }
        if self.prefetch.is_none() && !is_swept("prefetch") && !is_swept("concurrency") {
            // With more, messages wait behind a busy consumer while others are idle, and the queue gets the blame.
            let count = |work: Span| PREFETCHED_WORK.as_nanos().div_ceil(work.0.as_nanos().max(1)).min(1_000);
            self.prefetch = self.work.and_then(|work| count(work).try_into().ok());
        }
        if let (Some(rate), None, false) = (self.rate, self.duration, is_swept("duration")) {
            let seconds = (MESSAGES_MIN / rate.get())
                .max(TURNS_MIN * self.work.map_or(0.0, |work| work.0.as_secs_f64()));
            self.duration = (seconds > 5.0).then(|| Span(Duration::from_secs_f64(seconds.min(60.0).ceil())));
        }
        if self.rate.is_some() || keys.contains(&"rate") {
            Ok("steady")
        } else if !self.slo.is_empty() {
            Err(Usage("--slo needs your load: give --rate or --profile; `queuebench capacity` finds the highest rate".to_owned()))
        } else if self.work.is_some() || is_swept("work") {
            Ok("jobs")
        } else {
            Ok("standard")
        }
    }

    /// The flags of the load that were given, with their values.
    pub(super) fn given(&self) -> impl Iterator<Item = (&'static str, Value)> {
        let (text, count) = (|it: &dyn ToString| it.to_string().into(), |it: u16| Value::Integer(it.into()));
        let flags = [
            ("rate", self.rate.map(|it| text(&it))),
            ("payload", self.payload.map(|it| text(&it))),
            ("work", self.work.map(|it| text(&it))),
            ("consumers", self.consumers.map(count)),
            ("prefetch", self.prefetch.map(count)),
            ("partitions", self.partitions.map(count)),
            ("duration", self.duration.map(|it| text(&it))),
        ];
        flags.into_iter().filter_map(|(flag, value)| Some((flag, value?)))
    }

    pub(super) fn apply(&self, profile: &mut Profile) -> Result<(), Usage> {
        let (mut flags, mut name) = (Vec::new(), profile.name.clone());
        for (flag, value) in self.given() {
            let set = Key::find(flag, profile, &[]).and_then(|key| key.set(&value, profile, &mut []));
            set.map_err(|reason| Usage(format!("--{flag}: {reason}")))?;
            flags.push(format!("--{flag} {}", plain(&value)));
        }
        if flags.is_empty() {
            return Ok(());
        }
        let flags = flags.join(" ");
        profile.check().map_err(|error| Usage(format!("{flags}: {error}")))?;
        super::question::allow_for_backlog(profile);
        profile.description = Some(format!("{name} with {flags}"));
        // `history` takes the runs of one name as one load.
        name.truncate(33);
        profile.name = format!("{name}-{:06x}", xxhash_rust::xxh3::xxh3_64(flags.as_bytes()) >> 40);
        Ok(())
    }

    /// These options in the command that repeats a run.
    pub(super) fn words(&self) -> String {
        let load = self.given().map(|(flag, value)| (flag, plain(&value)));
        let objective = self.slo.iter().map(|slo| ("slo", slo.to_string()));
        let all = load.chain(objective).chain(self.headroom.map(|factor| ("headroom", factor.to_string())));
        all.map(|(flag, value)| format!(" --{flag} {}", quoted(&value))).collect()
    }
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
