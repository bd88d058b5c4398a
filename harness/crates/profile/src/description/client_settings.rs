//! The settings with which a trial reaches its subject, for every kind of subject.

use queuebench_queue::composite::Strategy;
use queuebench_queue::{Abilities, QueueConfig};
use serde_json::Value;

use super::custom::Custom;
use super::pipeline::PipelineConfig;
use super::program::ProgramConfig;
use super::service::ServiceConfig;
use crate::cluster::ClusterConfig;
use crate::store::{StoreAccess, StoreConfig};

/// A subject's settings for one trial, in both forms.
#[derive(Clone, Debug)]
pub struct Configured {
    pub client: ClientSettings,
    /// The form in which they reach a shard. Only this one can be written with its secrets.
    pub json: Value,
}

impl From<ClientSettings> for Configured {
    fn from(client: ClientSettings) -> Self {
        Self { json: client.to_json(), client }
    }
}

/// The settings of each kind of subject.
#[derive(Clone, Debug)]
pub enum ClientSettings {
    Null,
    Queue(QueueConfig),
    Pipeline {
        config: PipelineConfig,
        /// How its processors write to a composite; `None` for their default.
        strategy: Option<Strategy>,
        /// A queue on each of its brokers.
        witnesses: Vec<QueueConfig>,
        /// Our own client of its brokers, if the run did not start one of them. It only reads their limits.
        broker: Option<Box<Configured>>,
    },
    /// A backend that a user's program has added, which reads its settings itself.
    Custom(Custom, Value),
    Program(Box<ProgramConfig>),
    Service {
        config: Box<ServiceConfig>,
        /// The client of its broker; `None` if the run sees only its responses.
        queue: Option<QueueConfig>,
    },
    Function,
    Store {
        config: StoreConfig,
        access: StoreAccess,
    },
    Cluster(ClusterConfig),
}

impl ClientSettings {
    /// The settings of one of our own queue clients.
    pub fn into_queue(self) -> Option<QueueConfig> {
        if let Self::Queue(queue) = self { Some(queue) } else { None }
    }

    /// What the subject states of itself; `None` if its settings cannot be read, or it has no consumers of ours.
    pub(super) fn abilities(&self) -> Option<Abilities> {
        match self {
            Self::Null => {
                // Without redelivery, a consumer that leaves takes its messages with it.
                let mut abilities = Abilities::default();
                abilities.regroups = false;
                Some(abilities)
            }
            Self::Queue(queue) => Some(queue.abilities()),
            Self::Pipeline { .. } => Some(Abilities::default()),
            Self::Custom(custom, settings) => (custom.abilities)(settings),
            Self::Program(_)
            | Self::Service { .. }
            | Self::Function
            | Self::Store { .. }
            | Self::Cluster(_) => None,
        }
    }

    /// Whether the subject deduplicates messages by id.
    pub(super) fn knows_ids(&self) -> bool {
        match self {
            Self::Queue(queue) => queue.knows_ids(),
            Self::Custom(custom, _) => custom.knows_ids,
            _ => false,
        }
    }
}
