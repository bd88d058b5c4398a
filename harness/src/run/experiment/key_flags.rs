//! The flags that set the profile's key of the same name.
//!
//! An entry of [`KEY_FLAGS`] is all that such a flag needs. The command line, its help, `LoadTest::flags` and the
//! command that repeats a run all read this table.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use queuebench_harness::profile::Profile;
use queuebench_harness::units::{Rate, Size, Span};
use queuebench_model::AUTO;
use toml::Value;

#[derive(Debug)]
pub(crate) struct KeyFlag {
    /// The name of the flag and of its key.
    pub(crate) key: &'static str,
    pub(crate) value_name: &'static str,
    pub(crate) help: &'static str,
    /// Checks what the user has typed, and spells it as a profile does.
    pub(crate) read: fn(&str) -> Result<Value, String>,
    pub(crate) scope: Scope,
    /// Every flag is for queues. These systems take it too.
    pub(crate) also_for: &'static [SystemKind],
    /// Whether the key counts as this flag when it is swept, or set by its full name. The same defaults and the same
    /// name of the load then follow from it.
    pub(super) follows_key: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// It changes the load, which then gets a name of its own.
    Load,
    /// It says how often, or from how many processes, the load is sent.
    Run,
}

/// What is measured, if it is no queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SystemKind {
    PipelineOrStore,
    Service,
    /// An operation of a load test.
    Operation,
    /// A store of a load test.
    TestStore,
}

const ALL_SYSTEMS: &[SystemKind] =
    &[SystemKind::PipelineOrStore, SystemKind::Service, SystemKind::Operation, SystemKind::TestStore];

/// What an entry has unless it says otherwise: a count from 1 that describes the load of queues.
const COUNT: KeyFlag = KeyFlag {
    key: "",
    value_name: "N",
    help: "",
    read: count::<1, { u16::MAX }>,
    scope: Scope::Load,
    also_for: &[],
    follows_key: true,
};

/// The order is that of the help. The name of a load depends on it, and `runs --profile` finds stored runs by that
/// name. So the flags that are here keep their order.
pub(crate) const KEY_FLAGS: &[KeyFlag] = &[
    KeyFlag {
        key: "rate",
        value_name: "RATE",
        help: "Rate of every open phase but a pause, like `500/s`",
        read: quantity::<Rate>,
        also_for: ALL_SYSTEMS,
        ..COUNT
    },
    KeyFlag {
        key: "payload",
        value_name: "SIZE",
        help: "Size of a message, like `2KiB`",
        read: quantity::<Size>,
        also_for: &[SystemKind::PipelineOrStore, SystemKind::TestStore],
        ..COUNT
    },
    KeyFlag {
        key: "work",
        value_name: "SPAN",
        help: "A consumer's time for each message, like `20ms`",
        read: quantity::<Span>,
        ..COUNT
    },
    KeyFlag {
        key: "topics",
        help: "Topics, each with its own producers and consumers. The rate is the total of all",
        follows_key: false,
        ..COUNT
    },
    KeyFlag {
        key: "producers",
        help: "Producers of each topic, each with its own client. They share the rate",
        also_for: &[SystemKind::Service, SystemKind::Operation, SystemKind::TestStore],
        follows_key: false,
        ..COUNT
    },
    KeyFlag { key: "consumers", help: "Consumers that share the messages", ..COUNT },
    KeyFlag {
        key: "groups",
        help: "Consumer groups. Each has its own consumers, and gets every message. With 0, the load only publishes",
        read: count::<0, { u16::MAX }>,
        also_for: &[SystemKind::Service],
        follows_key: false,
        ..COUNT
    },
    KeyFlag { key: "concurrency", help: "Messages that each consumer works on at once", ..COUNT },
    KeyFlag {
        key: "prefetch",
        help: "Unacknowledged messages that a consumer may have at once [default: the profile's; without a profile, \
               enough for 10ms of --work, and at least 1 for each worker]",
        ..COUNT
    },
    KeyFlag {
        key: "partitions",
        help: "Partitions of a topic [default: the profile's; without one, as many as --consumers and at least 4]",
        ..COUNT
    },
    KeyFlag {
        key: "duration",
        value_name: "SPAN",
        help: "Length of each measured phase [default: the profile's; without one, 5s to 60s for --rate and --work]",
        read: quantity::<Span>,
        also_for: ALL_SYSTEMS,
        ..COUNT
    },
    KeyFlag {
        key: "shards",
        help: "Processes that load a system at once, overriding the profile",
        read: count::<1, 64>,
        scope: Scope::Run,
        follows_key: false,
        ..COUNT
    },
    KeyFlag {
        key: "trials",
        value_name: "N|auto",
        help: "Trials per system, overriding the profile; `auto` continues until the main comparisons and the gates are decided",
        read: trials,
        scope: Scope::Run,
        follows_key: false,
        ..COUNT
    },
    KeyFlag {
        key: "budget",
        value_name: "SPAN",
        help: "Time limit for `auto` trials and for trials that are repeated, once the servers are built [default: the profile's]",
        read: quantity::<Span>,
        scope: Scope::Run,
        follows_key: false,
        ..COUNT
    },
];

impl KeyFlag {
    pub(crate) fn named(key: &str) -> Option<&'static Self> {
        KEY_FLAGS.iter().find(|flag| flag.key == key)
    }

    pub(crate) fn in_scope(scope: Scope) -> impl Iterator<Item = &'static Self> {
        KEY_FLAGS.iter().filter(move |flag| flag.scope == scope)
    }

    /// Whether the flag describes something that the load of this kind of system lacks, such as consumers for a store.
    pub(crate) fn is_useless_for(&self, kind: SystemKind) -> bool {
        self.scope == Scope::Load && !self.also_for.contains(&kind)
    }
}

/// Parses a rate, a size or a duration, and returns it as a string in the spelling of a profile.
pub(crate) fn quantity<T: FromStr<Err: Display> + Display>(text: &str) -> Result<Value, String> {
    match text.parse::<T>() {
        Ok(quantity) => Ok(Value::String(quantity.to_string())),
        Err(error) => Err(error.to_string()),
    }
}

fn count<const MIN: u16, const MAX: u16>(text: &str) -> Result<Value, String> {
    match text.parse::<u16>() {
        Ok(count) => within(count, &(MIN..=MAX)).map(|count| Value::Integer(count.into())),
        Err(_) => Err(format!("{text} is not a number from {MIN} to {MAX}")),
    }
}

/// Returns `count` if it is in `range`, and otherwise a message for the user.
pub(crate) fn within<T: PartialOrd + Display>(count: T, range: &RangeInclusive<T>) -> Result<T, String> {
    if range.contains(&count) {
        Ok(count)
    } else {
        Err(format!("{count} is not a number from {} to {}", range.start(), range.end()))
    }
}

fn trials(text: &str) -> Result<Value, String> {
    match text.parse() {
        Ok(count @ 1..=1_000) => Ok(Value::Integer(count)),
        _ if text == AUTO => Ok(AUTO.into()),
        _ => Err(format!("`{text}` is neither a number from 1 to 1000 nor `{AUTO}`")),
    }
}

/// Formats a trial count as the user writes it: a number or `auto`.
pub(crate) fn trials_word(trials: u32) -> String {
    if trials == Profile::AUTO_TRIALS { AUTO.to_owned() } else { trials.to_string() }
}
