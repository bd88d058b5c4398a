//! The flags that set keys of the profile, and those of the objective.

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use queuebench_reports::gate::Slo;

use super::recorded::Recorded;
use super::set;
use crate::run::experiment::Request;
use crate::run::experiment::assignment::{Assignment, Origin};
use crate::run::experiment::key_flags::{KEY_FLAGS, KeyFlag};
use crate::run::experiment::load::LoadOptions;

/// The flags of a load and of its objective.
#[derive(Debug, Args)]
pub(crate) struct LoadFlags {
    #[command(flatten)]
    keys: KeyFlags<true>,
    #[command(flatten)]
    objective: Recorded<ObjectiveFlags>,
}

#[derive(Debug, Args)]
struct ObjectiveFlags {
    /// An objective, like `p99<100ms` (end to end); may be given more than once. Exit code 3 when no system meets it
    #[arg(long, value_name = "EXPR")]
    slo: Vec<Slo>,
    /// Search for headroom up to this multiple of the rate; 1 skips the search [default: 10, or 1 with a server that the
    /// run did not start]
    #[arg(long, value_name = "FACTOR", requires = "slo", value_parser = factor)]
    headroom: Option<f64>,
}

impl LoadFlags {
    pub(super) fn fill(self, request: &mut Request) {
        self.keys.fill(&mut request.load);
        let objective = self.objective.record_in(&mut request.flags);
        request.question.slo.extend(objective.slo);
        set(&mut request.question.headroom, objective.headroom);
    }
}

/// A flag for each entry of [`KEY_FLAGS`]. A capacity search chooses its own rates, so it has no `--rate`.
#[derive(Debug)]
pub(super) struct KeyFlags<const HAS_RATE: bool> {
    given: Vec<Assignment>,
}

impl<const HAS_RATE: bool> KeyFlags<HAS_RATE> {
    fn offered() -> impl Iterator<Item = &'static KeyFlag> {
        KEY_FLAGS.iter().filter(|flag| HAS_RATE || flag.key != "rate")
    }

    pub(super) fn fill(self, load: &mut LoadOptions) {
        for assignment in self.given {
            load.assign(assignment);
        }
    }
}

impl<const HAS_RATE: bool> Args for KeyFlags<HAS_RATE> {
    fn augment_args(command: Command) -> Command {
        command.args(Self::offered().map(argument))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const HAS_RATE: bool> FromArgMatches for KeyFlags<HAS_RATE> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = Self::offered().filter_map(|flag| matches.get_one::<Assignment>(flag.key));
        Ok(Self { given: given.cloned().collect() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn argument(flag: &'static KeyFlag) -> Arg {
    Arg::new(flag.key)
        .long(flag.key)
        .value_name(flag.value_name)
        .help(flag.help)
        .action(clap::ArgAction::Set)
        .value_parser(move |text: &str| Assignment::from_flag(flag, text, Origin::Flag))
}

/// Reads `2` or `2x`.
fn factor(text: &str) -> Result<f64, &'static str> {
    match text.trim_end_matches(['x', 'X', '×']).parse() {
        Ok(factor) if (1.0..=1_000.0).contains(&factor) => Ok(factor),
        _ => Err("want a number from 1 to 1000"),
    }
}
