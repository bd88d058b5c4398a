//! Loads a key-value store: queuebench's own over HTTP, etcd over gRPC, or that of a load test. All get the same trial.
//!
//! A trial works on keys of its own, so every key begins without a value. For queuebench's store and for etcd, writes and
//! linearizable reads go to the leader as long as it is known. Serializable reads are spread over all members.
//!
//! Every operation is recorded. After the load, the store must take new writes. The trial then reads every key once more,
//! compares the members' states, and has [`consistency`](crate::consistency) judge the history, or what is left
//! of it if it was checked in parts during the load.

mod access;
mod check;
mod client;
mod etcd;
mod etcd_messages;
mod external;
mod http;
mod keeper;
mod keys;
mod leader;
mod mixed;
mod own;
mod quota;
mod ranges;
mod recorder;
mod response;
mod subject;
mod target;
mod trial;
mod values;

pub use external::{examine, has_keys, remove_keys};
pub use own::measure_own;
#[doc(inline)]
pub use queuebench_harness::store::*;
pub use target::Target;
pub use trial::measure;
