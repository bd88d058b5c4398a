//! What a backend can do with given settings, and its limits. All of it is known before a server runs.

use std::fmt;
use std::time::Duration;

/// What [`Client::abilities`](crate::Client::abilities) states. The default is a plain work queue without retries.
///
/// ```
/// let mut abilities = queuebench_queue::Abilities::retrying_by("a release with a delay");
/// abilities.acknowledges_in_any_order = false;
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Abilities {
    /// How a [nack](crate::Delivery::nack) brings a failed message back after its backoff; `None` if it does not. A
    /// report quotes it after "each by".
    pub retry: Option<&'static str>,
    /// Whether several consumers can each work on their own part of the messages.
    pub shares_messages: bool,
    /// Whether the promise holds while consumers join and leave.
    pub regroups: bool,
    /// How long the messages on their way to a consumer wait if it leaves; `None` if the client returns them.
    pub strands_on_leave: Option<Duration>,
    /// Whether a consumer may acknowledge a message before an earlier one.
    pub acknowledges_in_any_order: bool,
    /// The server gives up a message after so many deliveries.
    pub delivery_limit: Option<Limit>,
    /// The server lets a group hold at most so many messages, with those in their backoff.
    pub unacknowledged_limit: Option<Limit>,
    /// Whether consumers hand partitions over to one that joins, which takes seconds.
    pub rebalances: bool,
    /// Whether a new leader may lack messages that the old one acknowledged.
    pub may_lose_in_failover: bool,
    /// Whether a consumer clears a backlog sooner if it subscribes again with a larger prefetch.
    pub gains_by_resubscribing: bool,
    /// Whether the depth still counts what consumers in other processes have acknowledged.
    pub has_depth_per_process: bool,
    /// Whether the client gives an id to each message that has none.
    pub assigns_ids: bool,
    /// How long the client holds a message back to fill a batch. A report counts that wait as the client's.
    pub linger: Duration,
    /// Whether the server keeps every message after consumers have acknowledged it. A run warns if they will not fit.
    pub keeps_processed: bool,
    /// Whether the server has all of its messages in memory, so that they must fit there.
    pub stores_in_memory: bool,
    /// What the queue is, and what its consumers do for each message. A report has it below the subject's name.
    pub description: Option<&'static str>,
    pub(crate) delays: bool,
    pub(crate) holds_snapshots: bool,
    pub(crate) has_headers: bool,
    pub(crate) footprint: Footprint,
}

/// Reads the [`Abilities`] that only a built-in backend can state.
pub trait BuiltInAbilities {
    /// Whether [`delay_messages`](crate::built_in::delay_messages) works.
    fn delays(&self) -> bool;
    /// Whether [`hold_snapshot`](crate::built_in::hold_snapshot) works.
    fn holds_snapshots(&self) -> bool;
    /// Whether the server keeps a message's headers apart from its payload, so that any client sees the bare payload.
    fn has_headers(&self) -> bool;
    /// What its topics and clients take.
    fn footprint(&self) -> Footprint;
}

impl BuiltInAbilities for Abilities {
    fn delays(&self) -> bool {
        self.delays
    }

    fn holds_snapshots(&self) -> bool {
        self.holds_snapshots
    }

    fn has_headers(&self) -> bool {
        self.has_headers
    }

    fn footprint(&self) -> Footprint {
        self.footprint
    }
}

/// What a load with many topics and clients takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footprint {
    /// Our open files for a topic, for a producer and for a consumer.
    pub files: [u32; 3],
    /// About how long a topic takes to open and to remove, with many at a time.
    pub time_for_topic: Duration,
    /// The same for a client.
    pub time_for_client: Duration,
    /// Present if a client takes far more than a connection, and says what.
    pub heavy_part: Option<&'static str>,
}

impl Footprint {
    pub(crate) const USUAL: Self = Self {
        files: [1, 1, 1],
        time_for_topic: Duration::from_millis(5),
        time_for_client: Duration::from_millis(1),
        heavy_part: None,
    };

    fn plus(self, other: Self) -> Self {
        Self {
            files: std::array::from_fn(|index| self.files[index] + other.files[index]),
            time_for_topic: self.time_for_topic + other.time_for_topic,
            time_for_client: self.time_for_client + other.time_for_client,
            heavy_part: self.heavy_part.or(other.heavy_part),
        }
    }
}

impl Default for Abilities {
    fn default() -> Self {
        Self {
            retry: None,
            shares_messages: true,
            regroups: true,
            strands_on_leave: None,
            acknowledges_in_any_order: true,
            delivery_limit: None,
            unacknowledged_limit: None,
            rebalances: false,
            may_lose_in_failover: false,
            gains_by_resubscribing: false,
            has_depth_per_process: false,
            assigns_ids: false,
            delays: false,
            holds_snapshots: false,
            linger: Duration::ZERO,
            keeps_processed: false,
            description: None,
            stores_in_memory: false,
            has_headers: false,
            footprint: Footprint::USUAL,
        }
    }
}

impl Abilities {
    /// The default, with this way to [`retry`](Self::retry).
    pub fn retrying_by(method: &'static str) -> Self {
        Self { retry: Some(method), ..Self::default() }
    }

    /// What a composite of these children can do.
    pub(crate) fn of_composite(children: &[Self]) -> Self {
        Self {
            regroups: false,
            assigns_ids: true,
            has_depth_per_process: children.iter().any(|child| child.has_depth_per_process),
            linger: children.iter().map(|child| child.linger).max().unwrap_or_default(),
            footprint: children
                .iter()
                .map(|child| child.footprint)
                .reduce(Footprint::plus)
                .unwrap_or(Footprint::USUAL),
            keeps_processed: children.iter().any(|child| child.keeps_processed),
            ..Self::default()
        }
    }
}

/// A limit that the server enforces. It displays as its setting and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limit {
    /// The setting that changes it.
    pub setting: &'static str,
    /// The most that it allows.
    pub most: u32,
}

impl Limit {
    /// The limit that `setting` puts at `most`.
    pub fn new(setting: &'static str, most: u32) -> Self {
        Self { setting, most }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {}", self.setting, self.most)
    }
}
