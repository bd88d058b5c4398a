//! The family of a backend, and one table of what each family needs and allows.
//!
//! Code that prepares a run asks [`Backend::traits`] for the property that it means. Code that differs for each family,
//! such as reading its settings, matches on [`Backend::family`]. So a new family compiles only when all have an answer.

use super::{Backend, Kind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// A queue on a server, with a client of ours.
    Queue,
    /// `memory` and `null`.
    InProcessQueue,
    /// A queue whose client a user's program has added.
    Custom,
    Composite,
    /// Over this queue.
    Pipeline(Backend),
    /// A command of the user's.
    Program,
    /// Somebody's service, behind its broker.
    Service,
    Store,
    /// A key-value store of a load test.
    TestStore,
    Cluster,
    /// An async function of a load test.
    Function,
}

/// What the key `replicas` counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replicas {
    /// The run does not choose how many servers it has.
    None,
    /// The copies of a queue, where its server can keep several.
    Copies,
    /// The members of a store. It has three by default, and they always flush.
    Members,
    /// The nodes that each trial starts.
    Nodes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Traits {
    /// What a record says that it compares, if all its subjects agree.
    pub compared: &'static str,
    /// Whether it delivers messages. Otherwise it answers requests.
    pub has_consumers: bool,
    /// Whether its producers and consumers are plain clients of a queue. Only those can follow `[consumer]`, or run in
    /// another process or on another machine.
    pub has_queue_clients: bool,
    /// Whether the client is one of ours, so that we know which releases of a server it needs.
    pub has_built_in_client: bool,
    /// Whether only the trial's process has what the verdict needs: a history, or the ids of all messages.
    pub needs_one_process: bool,
    /// Whether it runs as our own processes, started anew for every trial.
    pub has_own_processes: bool,
    /// Whether a trial starts commands of the user's. They need consent, and run on this machine.
    pub runs_commands: bool,
    /// Whether it is code of a load test, which no flag or profile can name.
    pub is_test_code: bool,
    /// Whether the trial chooses if its messages have ids.
    pub chooses_ids: bool,
    /// Whether a trial may create something on its server, which a killed run would leave there.
    pub may_leave_data: bool,
    pub replicas: Replicas,
}

const QUEUE: Traits = Traits {
    compared: "queues",
    has_consumers: true,
    has_queue_clients: true,
    has_built_in_client: true,
    needs_one_process: false,
    has_own_processes: false,
    runs_commands: false,
    is_test_code: false,
    chooses_ids: true,
    may_leave_data: true,
    replicas: Replicas::Copies,
};

/// What all have in common that the trial does not load as a plain queue.
const SYSTEM: Traits =
    Traits { has_queue_clients: false, needs_one_process: true, chooses_ids: false, ..QUEUE };

impl Family {
    fn traits(self) -> Traits {
        match self {
            Self::Queue | Self::InProcessQueue => QUEUE,
            Self::Custom => Traits { has_built_in_client: false, ..QUEUE },
            Self::Composite => Traits { needs_one_process: true, ..QUEUE },
            Self::Pipeline(_) => Traits { compared: "pipeline", has_own_processes: true, ..SYSTEM },
            Self::Program => Traits { has_built_in_client: false, runs_commands: true, ..SYSTEM },
            Self::Service => Traits {
                compared: "services",
                needs_one_process: false,
                may_leave_data: false,
                replicas: Replicas::None,
                ..SYSTEM
            },
            Self::Store => {
                Traits { compared: "kv", has_consumers: false, replicas: Replicas::Members, ..SYSTEM }
            }
            Self::Cluster => Traits {
                compared: "cluster",
                has_consumers: false,
                has_own_processes: true,
                replicas: Replicas::Nodes,
                ..SYSTEM
            },
            Self::TestStore => Traits { compared: "kv", ..Self::Function.traits() },
            Self::Function => Traits {
                compared: "operations",
                has_consumers: false,
                has_built_in_client: false,
                is_test_code: true,
                replicas: Replicas::None,
                ..SYSTEM
            },
        }
    }
}

impl Backend {
    pub fn family(self) -> Family {
        match self.0 {
            Kind::Composite(_) => Family::Composite,
            Kind::Program(_) => Family::Program,
            Kind::Service(_) => Family::Service,
            Kind::Function => Family::Function,
            Kind::OwnStore => Family::TestStore,
            Kind::Named(_) => match self {
                Self::Memory | Self::Null => Family::InProcessQueue,
                Self::Composite => Family::Composite,
                Self::Kv | Self::Etcd => Family::Store,
                Self::Cluster => Family::Cluster,
                _ if let Some(queue) = self.queue_of_pipeline() => Family::Pipeline(queue),
                _ if Self::ALL.contains(&self) => Family::Queue,
                _ => Family::Custom,
            },
        }
    }

    pub fn traits(self) -> Traits {
        self.family().traits()
    }
}
