//! The flags of the commands that measure. Each group writes what was given into its part of a [`Request`].
//!
//! A flag with a default is optional too. So the flags of a load test, which have no defaults, leave alone what the
//! test's methods have set.

use std::ffi::OsString;

use clap::builder::Resettable;
use clap::{CommandFactory as _, FromArgMatches as _, Parser};
use queuebench_harness::subject::BackendName;

use crate::run::experiment::{Request, Usage};

mod capacity;
mod command;
mod load;
mod placement;
mod recorded;
mod run;
mod servers;
mod service;

pub(crate) use command::Command;
pub(super) use placement::PlacementFlags;
pub(super) use run::GateFlags;
pub(super) use servers::{DurabilityArg, ServerFlags, ViaArg};

/// What the program prints. A request knows nothing of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Output {
    pub(super) dry_run: bool,
    pub(super) json: bool,
}

/// Overrides an option with the value of its flag, if that was given.
fn set<T>(option: &mut Option<T>, given: Option<T>) {
    if given.is_some() {
        *option = given;
    }
}

/// The same for an option that always has a value.
fn set_value<T>(option: &mut T, given: Option<T>) {
    if let Some(given) = given {
        *option = given;
    }
}

/// The flags of all commands that measure.
#[derive(Parser)]
#[command(no_binary_name = true, args_override_self = true, disable_help_flag = true)]
struct AnyFlags {
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    backends: Vec<BackendName>,
    #[arg(long, value_name = "NAME|FILE")]
    profile: Option<String>,
    #[command(flatten)]
    pipeline: command::PipelineFlags,
    #[command(flatten)]
    search: capacity::SearchFlags,
    #[command(flatten)]
    options: recorded::Recorded<run::RunFlags>,
    #[command(flatten)]
    load: load::LoadFlags,
}

/// Adds the flags of a load test to its request.
pub(crate) fn read_into(request: &mut Request, words: &[OsString]) -> Result<(), Usage> {
    // A method may give what a flag requires, so that is checked when the request is resolved.
    let parser = AnyFlags::command().mut_args(|flag| {
        flag.default_value(Resettable::Reset).env(Resettable::Reset).requires(Resettable::Reset)
    });
    let flags = parser.try_get_matches_from(words).and_then(|matches| AnyFlags::from_arg_matches(&matches));
    let flags = flags.map_err(|error| without_usage(&error))?;
    request.backends.extend(flags.backends);
    set(&mut request.profile, flags.profile);
    flags.pipeline.fill(&mut request.pipeline);
    flags.search.fill(&mut request.search);
    flags.load.fill(request);
    if flags.options.fill(request).dry_run {
        return Err(Usage::new("--dry-run is for the command line; a load test always runs"));
    }
    Ok(())
}

/// Leaves out the lines about a command's usage, which the caller did not type.
fn without_usage(error: &clap::Error) -> Usage {
    let text = error.to_string();
    let parts = text.trim_start_matches("error: ").split("\n\n");
    let parts = parts.take_while(|part| !part.starts_with("Usage:") && !part.starts_with("For more"));
    Usage::new(parts.collect::<Vec<_>>().join("\n").trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::experiment::Kind;

    #[derive(Parser)]
    struct Line {
        #[command(subcommand)]
        command: Command,
    }

    #[test]
    fn the_defaults_of_the_help_are_those_of_a_request() {
        let (mut parsed, _) = Line::parse_from(["", "capacity", "--slo", "p99<1s"]).command.into_request();
        parsed.question.slo.clear();
        parsed.flags.remove("data-dir");
        parsed.servers.data_dir = None;
        let usual = Request { kind: Kind::Capacity, ..Request::default() };
        assert_eq!(format!("{parsed:#?}"), format!("{usual:#?}"));
    }

    #[test]
    fn the_flags_of_a_load_test_change_only_what_they_name() {
        let mut request = Request::default();
        read_into(&mut request, &["--seed=7", "--via=docker", "--via=native"].map(OsString::from)).unwrap();
        read_into(&mut request, &["--headroom=2".into()]).unwrap();
        assert_eq!(request.seed, 7);
        assert_eq!(request.servers.sources.via.to_string(), "native");
        assert_eq!(request.question.headroom, Some(2.0));
    }
}
