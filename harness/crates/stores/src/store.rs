//! Key-value stores as subjects: our own over HTTP, etcd over gRPC, and those of a load test. All get the same trial.
//!
//! A trial works on keys of its own, so that every register begins absent. Writes and linearizable reads go
//! to the leader, as long as it is known, for both stores alike; serializable reads are spread over all
//! members. Every operation is recorded; after the load the store must take new writes, every key is read
//! once more, the members' states are compared, and the history is judged ([`consistency`](crate::consistency)).

mod access;
mod check;
mod client;
mod etcd;
mod etcd_messages;
mod external;
mod http;
mod keys;
mod leader;
mod mixed;
mod own;
mod ranges;
mod recorder;
mod response;
mod subject;
mod target;
mod trial;
mod values;

#[doc(hidden)]
pub use external::{examine, has_keys, remove_keys};
#[doc(hidden)]
pub use own::measure_own;
#[doc(inline)]
pub use queuebench_harness::store::*;
#[doc(hidden)]
pub use target::Target;
#[doc(hidden)]
pub use trial::measure;

pub use crate::compat::run_store as run;
