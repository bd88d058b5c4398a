//! Loads and trials of queuebench. Use the crate `queuebench`, which exports these modules and adds runs and the
//! command line.
//!
//! Items marked `#[doc(hidden)]` are public only for that crate and `queuebench-stores`, and may change.
//!
//! Imports run one way: `profile` ← `plan` ← `description` ← `client` ← `trial` ← `queue_trial`. A *description* says what a
//! subject is, a *client* talks to one, and `queue_trial` opens the clients for a trial. `tests/structure.rs` has the whole order.
//!
//! # The path of one message
//!
//! 1. The *plan* fixes each message's due time, key and body. It is a pure function of profile, seed and shard.
//! 2. The *driver* gives the producers a *segment*: the phases that follow each other on one clock. In an open phase,
//!    a producer's *pacer* takes the next messages from a shared counter, and sleeps until they are due. In a closed
//!    phase, the producer sends whenever its in-flight table has room.
//! 3. The *sender* writes the envelope and notes the message in the in-flight table. Its place there is the token of
//!    the publish.
//! 4. The *queue* reports the outcome with that token, on the thread that read the response. That thread takes the time.
//! 5. A *consumer* checks the envelope, notes the sequence number, records the latency and acknowledges. If the profile
//!    has `[consumer]`, `trial::jobs` runs in its place.
//! 6. After the last phase, `trial::drain` waits for the missing messages. The *ledger* then gives the verdict.
//!
//! Other loads replace a part of this path:
//!
//! | load | what differs |
//! |---|---|
//! | a store or a cluster | `operation` gives each request to a worker, and a check of the answers replaces the ledger |
//! | a test's async function | `operation::functions` is that worker, and nothing checks the answers |
//! | the pipeline | `client::pipeline` wraps it as a queue |
//! | a user's program | `client::program` replaces the client, and `trial::jobs::program` fills the ledger |
//! | somebody's service | `client::service` sends the user's messages, and `trial::service` watches the group or the results |
//! | simulated users | goose replaces the pacer, in `trial::users` |
//! | other machines | an agent on each starts the shards, and `trial::clocks` converts their times |

mod added_backends;
mod client;
pub mod clock;
pub mod cluster;
pub mod consistency;
#[doc(hidden)]
pub mod counts;
mod description;
pub mod envelope;
pub mod event;
#[doc(hidden)]
pub mod handler;
pub mod ledger;
#[doc(hidden)]
pub mod line;
#[doc(hidden)]
pub mod messages;
pub mod operation;
pub mod plan;
#[doc(hidden)]
pub mod plan_clock;
pub mod profile;
mod queue_trial;
pub mod recorder;
#[doc(hidden)]
pub mod runtime;
#[doc(hidden)]
pub mod shard_output;
pub mod store;
pub mod subject;
pub mod trial;
mod trial_config;
pub mod units;
#[doc(hidden)]
pub mod user_code;
