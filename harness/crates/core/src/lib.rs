//! Sends a load to one queue, and measures and checks what arrives.
//!
//! This crate is internal, and any release may change it. Use the crate `queuebench`, which adds whole runs and the command line, and
//! exports [`Job`](handler::Job), [`Store`](user_code::Store) and [`StoreError`](user_code::StoreError) from here.
//!
//! The code says `subject` for a system under test. The crate `queuebench-profile` turns a profile's table into its settings, `client`
//! connects to it, and `queue_trial` opens those clients and hands them to `trial`. `tests/structure.rs` checks the order of imports.
//!
//! # The path of one message
//!
//! 1. Before the trial, the *plan* computes the message's due time, key and body from the profile and the seed.
//! 2. The *driver* starts the producers on a *segment*: phases that follow each other without a pause. In an open phase, a producer's
//!    *pacer* takes the next message from a shared counter, and sleeps until it is due. In a closed phase, the producer sends as soon
//!    as fewer than `in_flight` messages await a response.
//! 3. The *sender* adds the stamp, and enters the message into its table of messages in flight. The index in that table goes with the
//!    publish as a token.
//! 4. The *queue* reports the outcome with that token. The thread that read the response also takes the time, so no latency includes
//!    a hand-over between threads.
//! 5. A *consumer* checks the stamp, notes the sequence number, records the latency, and acknowledges. If the profile has
//!    `[consumer]`, `trial::jobs` does this and the simulated work.
//! 6. After the last phase, `trial::drain` waits for missing messages. The *ledger* then compares what was acknowledged with what
//!    arrived.
//!
//! Other loads replace a part of this path:
//!
//! | load | what differs |
//! |---|---|
//! | a store or a cluster | `operation` gives each request to a worker, and a check of the responses replaces the ledger |
//! | a test's async function | `operation::functions` is that worker, and nothing checks the responses |
//! | the pipeline | `client::pipeline` wraps it as a queue |
//! | a user's program | `client::program` replaces the client, and `trial::jobs::program` fills the ledger |
//! | somebody's service | `client::service` sends the user's messages, and `trial::service` watches the group or the results |
//! | simulated users | goose replaces the pacer, in `trial::users` |
//! | other machines | an agent on each starts the shards, and `trial::clocks` converts their times |

#![allow(missing_docs, reason = "an internal crate; the types that users get turn the lint on again")]

pub mod allowance;
mod client;
pub mod cluster;
pub mod consistency;
pub mod counts;
pub mod event;
pub mod guard;
pub mod handler;
pub mod ledger;
pub mod line;
pub mod messages;
pub mod operation;
pub mod plan;
pub mod plan_clock;
mod queue_trial;
pub mod recorder;
pub mod runtime;
pub mod shard_output;
pub mod store;
pub mod subject;
pub mod trial;
mod trial_config;
pub mod user_code;

pub use queuebench_messages::{clock, envelope, units};
pub use queuebench_profile::profile;
use queuebench_profile::{added_backends, description};
