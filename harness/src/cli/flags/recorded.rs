//! Notes which flags of a group were given, so that the command that repeats a run can have the same.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use queuebench_harness::units::Span;

use crate::run::experiment::command_line::Flags;

/// A group of flags that parses as `T` does.
#[derive(Debug)]
pub(crate) struct Recorded<T> {
    parsed: T,
    given: Vec<GivenFlag>,
}

#[derive(Debug)]
struct GivenFlag {
    name: String,
    /// Empty for a switch.
    values: Vec<String>,
    /// Whether its values join earlier ones. Otherwise they replace them.
    adds_up: bool,
}

impl<T> Recorded<T> {
    /// Adds the given flags to `flags`, and returns their typed values.
    pub(super) fn record_in(self, flags: &mut Flags) -> T {
        for GivenFlag { name, values, adds_up } in self.given {
            if !adds_up {
                flags.remove(&name);
            }
            flags.add(&name, values);
        }
        self.parsed
    }
}

impl GivenFlag {
    /// `None` if the flag was left to its default.
    fn from_matches(flag: &Arg, matches: &ArgMatches) -> Option<Self> {
        let id = flag.get_id().as_str();
        if matches.value_source(id)? == ValueSource::DefaultValue {
            return None;
        }
        let values = if !flag.get_action().takes_values() {
            Vec::new()
        } else if let Ok(Some(spans)) = matches.try_get_many::<Span>(id) {
            // A record spells a duration, and a factor like `2x`, in one way.
            spans.map(Span::to_string).collect()
        } else if let Ok(Some(factors)) = matches.try_get_many::<f64>(id) {
            factors.map(f64::to_string).collect()
        } else {
            matches.get_raw(id)?.map(|value| value.to_string_lossy().into_owned()).collect()
        };
        let adds_up = matches!(flag.get_action(), ArgAction::Append);
        Some(Self { name: flag.get_long()?.to_owned(), values, adds_up })
    }
}

impl<T: Args> Args for Recorded<T> {
    fn augment_args(command: Command) -> Command {
        T::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        T::augment_args_for_update(command)
    }
}

impl<T: Args> FromArgMatches for Recorded<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let group = T::augment_args(Command::new("group"));
        let given = group.get_arguments().filter_map(|flag| GivenFlag::from_matches(flag, matches)).collect();
        Ok(Self { parsed: T::from_arg_matches(matches)?, given })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
