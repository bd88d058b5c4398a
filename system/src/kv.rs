//! A durable, linearizable key-value store on Raft.
//!
//! [`server::KvServer`] runs a member, and [`client::KvClient`] calls a cluster over HTTP. In a member's own process,
//! [`service::Kv`] reads and writes without HTTP.

/// A client that finds the leader by itself.
pub mod client {
    pub use queuebench_kv::client::{
        BackupError, HttpAnswer, HttpClient, HttpError, KvClient, KvClientError,
    };
}

/// The writes and transactions that [`Kv`](service::Kv) takes, and their results.
pub mod command {
    pub use queuebench_kv::command::{
        Action, Alarm, Branch, Check, Command, CommandResult, Compact, Compare, Delete, Grant, KeyValue,
        Operation, OperationResult, Order, Put, Range, Refusal, Relation, Revoke, SortBy, Step, Target, Txn,
        UnknownCommand,
    };
}

/// The state that a member replicates.
pub mod machine {
    pub use queuebench_kv::machine::KvMachine;
}

/// A running member, and its settings.
pub mod server {
    pub use queuebench_kv::server::{KvConfig, KvServer, Listeners, Secrets};
}

/// Reads and writes in a member's own process.
pub mod service {
    pub use queuebench_kv::service::{Consistency, Kv, KvError, Limits, List, Page};
}

/// The keys and their history, as a read sees them.
pub mod store {
    pub use queuebench_kv::store::{KeyValue, Lease, RangeResult, RevisionError, Store};
}
