//! The broker's side of `queuebench load`, which measures a service that the user runs.
//!
//! We never talk to the service itself. We send messages to the topic, stream or queue that it reads, and learn from the
//! broker what it does with them. There are three parts:
//!
//! - [`attach`] opens the service's destination as it is, so that we can publish to it.
//! - A [`Group`] asks the broker how far the service's consumers have come. It never joins them.
//! - [`Results`] reads what the service publishes, beside the usual readers of that destination.
//!
//! Nothing here creates, changes or removes what the service uses.

use futures_util::future::BoxFuture;

use crate::guest::Findings;
use crate::message::Message;
use crate::{Client, QueueConfig, QueueError, SingleQueue};

mod load;
mod names;
mod published;

pub(crate) use load::{DropLimit, RefusalLimit};
pub use load::{Load, LoadKeys};
pub use names::Detour;
pub(crate) use names::{did_you_mean, usual_detours};
pub use published::Published;
pub(crate) use published::Totals;

/// The routing key with which results are read, unless the user names one.
pub const ALL_KEYS: &str = "#";

/// What a broker's words are for the parts of a service, and what its messages can have.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// Like `topic`.
    pub destination: &'static str,
    /// Whether a message has a key.
    pub has_keys: bool,
    /// Whether a message is a list of fields, one of which is the body.
    pub has_fields: bool,
    /// Whether a reader of results may name the key that they are routed by.
    pub routes_results: bool,
    /// Whether groups commit now and then, and acknowledge no single message.
    pub commits: bool,
    /// Whether a group is known by the queue that it reads.
    pub groups_are_queues: bool,
    /// The header that the client wants as [`Message::id`].
    pub id_header: Option<&'static str>,
}

impl Terms {
    pub const fn for_destination(destination: &'static str) -> Self {
        Self {
            destination,
            has_keys: false,
            has_fields: false,
            routes_results: false,
            commits: false,
            groups_are_queues: false,
            id_header: None,
        }
    }
}

/// Where the messages go, or where the results come from.
#[derive(Clone, Debug, Default)]
pub struct Destination {
    pub name: String,
    /// The field of the body, where messages have fields.
    pub field: Option<String>,
    /// Whether the messages that we send have keys.
    pub has_keys: bool,
    /// The routing key of the results.
    pub key: Option<String>,
    /// Whether results may be taken out of a queue that nobody else reads.
    pub may_take: bool,
    /// For results: where our own messages go.
    pub input: Option<Box<Destination>>,
    /// For dead letters: the name of that place, after which others may be named.
    pub input_name: Option<String>,
    /// What we have sent there. For a stage or the dead letters, what we have sent to the service.
    pub published: Published,
    pub role: Role,
    /// Which of its group's other topics are watched too.
    pub other_topics: OtherTopics,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Our messages go there, or their results.
    #[default]
    Main,
    /// The service hands messages on to it. Its group shows it in [`GroupState::other_partitions`].
    Stage,
    DeadLetters,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OtherTopics {
    /// All that the group reads.
    #[default]
    All,
    Repartitions,
    None,
}

/// What a run would watch and read.
#[derive(Clone, Copy, Debug)]
pub struct Observed<'a> {
    pub group: Option<&'a str>,
    pub results: Option<&'a str>,
    pub results_key: Option<&'a str>,
    pub dead_letters: Option<&'a str>,
}

/// A difference between what we saw and what the broker counts. It allows no pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// Follows "billing is not verified: ", like `the broker removed messages before the service got them`.
    pub cause: String,
    /// Whether a result may be missing through no fault of the service. Then the gap allows no blame either.
    pub explains_missing: bool,
}

impl Gap {
    /// We could not look, for this reason.
    pub fn unseen(reason: &dyn std::fmt::Display) -> Self {
        Self {
            cause: format!("queuebench could not see what became of some messages: {reason}"),
            explains_missing: true,
        }
    }

    pub fn removed() -> Self {
        let cause =
            "the broker removed messages before the service got them, as a limit on length or age does";
        Self { cause: cause.to_owned(), explains_missing: true }
    }
}

/// Where a broker has stored a message. Within a partition, a later message has a higher offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub partition: u32,
    pub offset: u128,
}

/// What a broker knows of a group's work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sight {
    /// The group acknowledges each message when it is done.
    Acknowledgements,
    /// The group commits now and then, so it may be further than the broker knows.
    Commits,
    /// The broker tells only what it has handed out. The group may still hold that.
    Deliveries,
}

/// A group at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupState {
    /// `None` if the broker does not tell.
    pub members: Option<u64>,
    /// The messages that it has not passed in its input and its repartition topics, as the broker's own tools count them. `None` if
    /// the broker does not tell.
    pub lag: Option<u64>,
    /// What waits in the further stages that have a group of their own. It is no part of `lag`.
    pub lag_of_stages: u64,
    /// The messages that anybody has added for it since the first look; `None` if the broker does not tell.
    pub added: Option<u64>,
    /// Whether a message that is delivered again may count in `added` again.
    pub adds_redeliveries: bool,
    /// Why a message that is passed may not be done, as when the broker has removed it or given up on it. One look with a
    /// gap is enough.
    pub gap: Option<Gap>,
    /// How many times it has handed the group a message since the first look; `None` if it does not tell.
    pub deliveries: Option<u64>,
    /// Empty where messages have no [`Place`].
    pub partitions: Vec<PartitionState>,
    /// Where a message may wait after the group has passed it.
    pub other_partitions: Vec<OtherPartition>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OtherPartition {
    pub topic: String,
    pub partition: u32,
    pub relation: Relation,
    /// Its end before the load.
    pub first_end: u128,
    /// The group has passed all offsets below this one. It equals `end` if no message is left in between.
    pub passed: u128,
    /// Read after all positions of this look. So it covers what the group wrote before it passed those.
    pub end: u128,
    /// Whether the group has ever said how far it has come here.
    pub is_committed: bool,
    /// What is known of single messages. Only a [`Role::Stage`] has it.
    pub position: PartitionState,
}

impl OtherPartition {
    /// Nothing of ours is in one that has not.
    pub fn has_grown(&self) -> bool {
        self.end > self.first_end
    }

    /// The only partition of a [`Role::Stage`].
    pub(crate) fn of_stage(name: &str, first_end: u128, passed: u128, end: u128) -> Self {
        Self {
            topic: name.to_owned(),
            first_end,
            passed: passed.min(end),
            end,
            is_committed: true,
            ..Self::default()
        }
    }
}

/// What a partition has to do with our messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Relation {
    /// A stream processor hands them on to it.
    #[default]
    Repartition,
    /// It belongs to the stage with this index, which the user has named.
    Named(usize),
    /// The group reads it too, perhaps for other work.
    AlsoRead,
    /// Its name says that it takes retries.
    Retries,
}

/// A destination whose name says that it takes the retries or the dead letters of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Neighbour {
    pub name: String,
    pub detour: Detour,
    /// It changes when a message is added, and is 0 before the first.
    pub mark: u128,
    /// The group that reads it, if the broker tells.
    pub group: Option<String>,
}

/// The result of a search for a service's retries and dead letters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Neighbours {
    pub found: Vec<Neighbour>,
    /// Why there may be more, like ``it may not describe the topic `orders-retry` ``.
    pub blind_spot: Option<String>,
}

impl Neighbours {
    /// Why a place of dead letters that does not exist may be mistyped. A sound service may never create its own.
    pub(crate) fn doubt_about_absent(&self, name: &str) -> Option<String> {
        let other = self.found.iter().find(|one| one.detour == Detour::DeadLetters && one.mark > 0)?;
        Some(format!(
            "there is no `{name}`, and `{}` has had messages; check --dead-letters, or create `{name}`",
            other.name
        ))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    /// The group has passed all offsets below this one, except those in `pending`.
    pub passed: u128,
    /// In rising order.
    pub pending: Vec<u128>,
    /// It has passed none from this one on. The broker may not tell which of those in between it has.
    pub untouched: u128,
    /// The broker has handed it none from this one on; `None` if it does not tell.
    pub undelivered: Option<u128>,
}

/// A service's consumer group, seen from outside.
pub trait Group: Send + Sync {
    fn sight(&self) -> Sight;

    fn look(&mut self) -> BoxFuture<'_, Result<GroupState, QueueError>>;

    /// A missing right is no error, but a blind spot.
    fn neighbours(&mut self) -> BoxFuture<'_, Result<Neighbours, QueueError>> {
        Box::pin(async { Ok(Neighbours::default()) })
    }

    /// Why the broker itself keeps our last messages from the group just now.
    fn hold_up(&mut self) -> BoxFuture<'_, Option<Gap>> {
        Box::pin(async { None })
    }

    /// Two with the same id have the same messages in their lag.
    fn id(&self) -> String;
}

/// The messages that reach a destination from now on.
pub trait Results: Send {
    /// Waits for at least one, and appends all that are there. After an error, some may have passed unseen. A further call
    /// goes on if the connection allows that. Cancel it only to stop for good.
    /// The broker's own copy of one of our messages is no result.
    fn receive<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Result<(), QueueError>>;

    /// Stops reading without harm to others, and holds what was read against the broker's own counts. It appends the results
    /// that were still on their way, and takes at most a few seconds.
    fn finish<'a>(&'a mut self, _into: &'a mut Vec<Message>) -> BoxFuture<'a, Option<Gap>> {
        Box::pin(async { None })
    }

    /// The broker's own copies of our messages that `receive` has left out so far.
    fn copies(&self) -> u64 {
        0
    }

    /// For a [`Role::Stage`], the places of the messages that were appended since the last call. Empty if the broker does not
    /// tell.
    fn take_places(&mut self) -> Vec<Place> {
        Vec::new()
    }

    /// After `finish`, the messages that arrived and that we could only count.
    fn unread(&self) -> u64 {
        0
    }
}

/// Whether a subject or a routing key fits a pattern. `*` stands for one word, `>` for one or more, and `#` for any number.
pub fn matches(pattern: &str, name: &str) -> bool {
    let words: Vec<&str> = name.split('.').collect();
    // Whether the pattern so far fits the first words, for each number of them.
    let mut fits: Vec<bool> = (0..=words.len()).map(|count| count == 0).collect();
    for wanted in pattern.split('.') {
        let fits_after = |count: usize| match wanted {
            "#" => fits[..=count].contains(&true),
            ">" => fits[..count].contains(&true),
            _ => count > 0 && fits[count - 1] && (wanted == "*" || wanted == words[count - 1]),
        };
        fits = (0..=words.len()).map(fits_after).collect();
    }
    fits[words.len()]
}

pub(crate) type Opening<'a, T> = BoxFuture<'a, Result<T, QueueError>>;

/// A backend through which a service can be loaded. One that cannot keeps the defaults.
pub(crate) trait Broker: Client {
    const TERMS: Option<Terms> = None;

    /// Finds what forbids a run, how it would harm others, and what the user should hear before it begins.
    fn examine_service<'a>(_: &'a Self::Config, _: Observed<'a>) -> Opening<'a, Findings> {
        Box::pin(async { Ok(Findings::for_backend(Self::NAME)) })
    }

    /// The ways in which the load can push messages of others out of its destination, as far as the broker shows its limits.
    fn displacements<'a>(_: &'a Self::Config, _: &'a Load) -> Opening<'a, Vec<String>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// A queue that only publishes.
    fn attach<'a>(_: &'a Self::Config, _to: &'a Destination) -> Opening<'a, Self> {
        Box::pin(async { Err(unsupported(Self::NAME)) })
    }

    fn watch<'a>(_: &'a Self::Config, _to: &'a Destination, _group: &'a str) -> Opening<'a, Box<dyn Group>> {
        Box::pin(async { Err(unsupported(Self::NAME)) })
    }

    /// It is ready when this returns.
    fn read<'a>(_: &'a Self::Config, _from: &'a Destination) -> Opening<'a, Box<dyn Results>> {
        Box::pin(async { Err(unsupported(Self::NAME)) })
    }

    /// Fails if `read` would not find the destination. The default suits a reader that creates and takes nothing.
    fn find<'a>(config: &'a Self::Config, from: &'a Destination) -> Opening<'a, ()> {
        let reading = Self::read(config, from);
        Box::pin(async move { reading.await.map(drop) })
    }
}

fn unsupported(backend: &'static str) -> QueueError {
    QueueError::Failed { backend, reason: "no service can be loaded through it".to_owned() }
}

macro_rules! brokers {
    ($($(#[cfg($gate:meta)])? $variant:ident($client:ty)),+ $(,)?) => {
        /// `None` unless a service can be loaded through this backend.
        pub fn terms(backend: &str) -> Option<Terms> {
            $($(#[cfg($gate)])? if backend == <$client as Client>::NAME {
                return <$client as Broker>::TERMS;
            })+
            None
        }

        /// Asks the broker before a run. It leaves nothing behind.
        pub fn examine<'a>(queue: &'a QueueConfig, observed: Observed<'a>) -> BoxFuture<'a, Result<Findings, QueueError>> {
            match queue {
                $($(#[cfg($gate)])? QueueConfig::$variant(config) => <$client>::examine_service(config, observed),)+
                _ => Box::pin(async { Err(unsupported(queue.backend())) }),
            }
        }

        /// Asks the broker how the load can push messages of others out of its destination. Each text is a clause for the user.
        pub fn displacements<'a>(queue: &'a QueueConfig, load: &'a Load) -> BoxFuture<'a, Result<Vec<String>, QueueError>> {
            match queue {
                $($(#[cfg($gate)])? QueueConfig::$variant(config) => <$client>::displacements(config, load),)+
                _ => Box::pin(async { Err(unsupported(queue.backend())) }),
            }
        }

        /// Opens a destination that exists, for publishing only. `queue` gives the server and the client's settings.
        pub fn attach<'a>(queue: &'a QueueConfig, to: &'a Destination) -> BoxFuture<'a, Result<SingleQueue, QueueError>> {
            Box::pin(async move {
                match queue {
                    $($(#[cfg($gate)])? QueueConfig::$variant(config) => Ok(<$client>::attach(config, to).await?.into()),)+
                    _ => Err(unsupported(queue.backend())),
                }
            })
        }

        /// Finds the group that reads `to`.
        pub fn watch<'a>(queue: &'a QueueConfig, to: &'a Destination, group: &'a str) -> BoxFuture<'a, Result<Box<dyn Group>, QueueError>> {
            match queue {
                $($(#[cfg($gate)])? QueueConfig::$variant(config) => <$client>::watch(config, to, group),)+
                _ => Box::pin(async { Err(unsupported(queue.backend())) }),
            }
        }

        /// Fails if [`read`] would not find the destination. It creates nothing, and takes no message.
        pub fn find<'a>(queue: &'a QueueConfig, from: &'a Destination) -> BoxFuture<'a, Result<(), QueueError>> {
            match queue {
                $($(#[cfg($gate)])? QueueConfig::$variant(config) => <$client as Broker>::find(config, from),)+
                _ => Box::pin(async { Err(unsupported(queue.backend())) }),
            }
        }

        /// Begins to read a destination at its end.
        pub fn read<'a>(queue: &'a QueueConfig, from: &'a Destination) -> BoxFuture<'a, Result<Box<dyn Results>, QueueError>> {
            match queue {
                $($(#[cfg($gate)])? QueueConfig::$variant(config) => <$client>::read(config, from),)+
                _ => Box::pin(async { Err(unsupported(queue.backend())) }),
            }
        }
    };
}

with_clients!(brokers);

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn a_pattern_fits_as_it_does_in_nats_and_rabbitmq() {
        for pattern in ["order.new", "*.new", "#", ">", "order.>", "order.new.#", "#.new"] {
            assert!(matches(pattern, "order.new"), "{pattern}");
        }
        for pattern in ["order", "*", "order.new.>", "*.paid", "#.paid"] {
            assert!(!matches(pattern, "order.new"), "{pattern}");
        }
    }
}
