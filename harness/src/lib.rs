//! Load tests for message queues and Raft stores, on the real servers.
//!
//! queuebench starts NATS, Kafka, Redis, RabbitMQ or PostgreSQL on your machine and sends them your load. It can kill a
//! server meanwhile. It accounts for every message, and writes an HTML report. Latency counts from the moment when a
//! message was due, so a queue that stalls cannot hide it.
//!
//! # A first test
//!
//! Add `tokio` and these lines to `Cargo.toml`, with the path of your clone. They build all queues, without queuebench's
//! pipeline and servers, and nothing on Windows:
//!
//! ```toml
//! [target.'cfg(unix)'.dev-dependencies]
//! queuebench = { path = "../queuebench/harness", default-features = false }
//!
//! [profile.dev.package."*"]
//! debug = false
//! ```
//!
//! Begin a test file with `#![cfg(unix)]`, and put this into a `#[tokio::test]`:
//!
//! ```no_run
//! # async fn test() -> Result<(), queuebench::Error> {
//! let report = queuebench::LoadTest::new("orders")
//!     .backends(["nats", "redis"])
//!     .rate("200/s")
//!     .duration("8s")
//!     .trials(1)
//!     .fault("kill-leader")
//!     .gate("*.delivery.lost == 0")
//!     .gate("*.steady.p50 < 60s")
//!     .run()
//!     .await?;
//! report.assert_passed();
//! # Ok(()) }
//! ```
//!
//! This sends the load to NATS and then to Redis, and kills each server once. The test fails if one of them breaks its delivery
//! guarantee, or if a [`gate`](LoadTest::gate) fails. The report is
//! `target/queuebench/orders/latest/index.html`.
//!
//! The servers come from Docker. Without it, the first run installs them with Go, Maven or micromamba.
//!
//! # Where to go next
//!
//! | to | use |
//! |---|---|
//! | run your own code as the worker | [`LoadTest::handler`], which gets each message as a [`Job`] |
//! | load any async function | [`LoadTest::operation`] |
//! | check that your key-value store is linearizable | a [`Store`] in [`LoadTest::store`] |
//! | read the figures, or compare them with an earlier run | [`Report`], [`LoadTest::baseline`] |
//! | replay ramps, spikes, traces or your own payloads | [`LoadTest::profile`] |
//! | find the highest rate, or see whether a rate lasts | [`LoadTest::capacity`], [`LoadTest::hold`] |
//! | see where the winner changes | [`LoadTest::sweep`] |
//! | give your own service a broker, and break that | [`Broker`] |
//! | test your own client, or another broker | a [`Driver`](queue::driver::Driver) in [`LoadTest::with`] |
//! | measure under `cargo bench` | [`Harness::bench`] |
//! | load queuebench's pipeline or store, or kill a client | [`Harness::host`] |
//!
//! In the clone, `docs/guide/rust.md` has examples. It also says what happens when your code fails, and what to do about
//! conflicts with your other dependencies.

mod admission;
mod capacity;
mod cli;
mod evidence;
mod exit;
mod harness;
mod load_test;
mod merge;
mod metrics;
mod own_servers;
mod program;
mod run;
mod shard;
mod ui;
mod victim;
mod whole_file;

pub use harness::Harness;
pub use load_test::{Broker, BrokerBuilder, Error, ErrorKind, LoadTest, PhaseReport, Report, SubjectReport};
#[doc(inline)]
pub use queuebench_harness::handler::Job;
#[doc(inline)]
pub use queuebench_harness::profile::{Profile, ProfileError};
#[doc(inline)]
pub use queuebench_harness::user_code::{Store, StoreError};

/// What a run has found, as typed values. [`Report::findings`] returns them.
pub mod finding {
    #[doc(inline)]
    pub use queuebench_reports::finding::{Finding, FindingKind, Stage};
}

/// What a backend of your own needs. Begin with [`Driver`](queue::driver::Driver).
pub mod queue {
    #[doc(inline)]
    pub use queuebench_queue::{
        Abilities, Acknowledge, Amount, Assignment, Bound, DeliveryPromise, Depth, DepthError, Durability,
        Holder, Limit, Options, Outcome, Promise, QueueError, RejectReason, SubscribeOptions, UnknownReason,
        conformance,
    };
    // Every `Client` is a `Queue`, so these are in its signatures.
    #[doc(inline)]
    pub use queuebench_queue::{
        AckError, ClientErrors, Completions, Delivery, Oversize, Position, PublishError, Publisher, Queue,
        Statistics, Storage, Submitted, SubscribeError, Subscriber, Token,
    };

    /// A backend as a run sees it. [`Driven`](driver::Driven) makes one from a driver.
    pub mod client {
        #[doc(inline)]
        pub use queuebench_queue::client::{Client, Credentials, QueueSpec, Visit};
    }

    /// Builds a backend on a client library: implement [`Driver`](driver::Driver), and register it as
    /// [`Driven<Mine>`](driver::Driven) with [`LoadTest::with`](crate::LoadTest::with) or
    /// [`Harness::with`](crate::Harness::with). The folder `harness/examples/beanstalkd` has a whole driver to copy.
    ///
    /// The payload of each message begins with a stamp of 48 binary bytes, which must arrive unchanged. If your client can
    /// carry only its own types, use [`LoadTest::stamp_in_header`](crate::LoadTest::stamp_in_header). The driver must then
    /// pass the message's headers on, both when it sends and when it receives.
    ///
    /// [`conformance`] has the tests that the built-in backends pass, and can run them on yours.
    pub mod driver {
        #[doc(inline)]
        pub use queuebench_queue::driver::{Driven, Driver, DriverResult, Received};
    }

    /// What a driver sends and receives.
    pub mod message {
        #[doc(inline)]
        pub use queuebench_queue::message::{Headers, Message, MessageId};
    }
}

/// For queuebench's own tests and benches. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use crate::load_test::target_folder;
    pub use crate::metrics::example_scrape;

    pub mod cli {
        pub use crate::cli::{BenchFlags, Cli};
    }

    pub mod merge {
        pub use crate::merge::Merged;
    }

    pub mod shard {
        pub use crate::shard::{RECORD_FILE, ShardOutput, read, write};
    }
}
