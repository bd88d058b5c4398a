//! Starts real brokers and stores for tests and benchmarks, waits until they are ready, injects faults and stops them.
//!
//! This crate is internal, and any release may change it. A user's test starts a server with `queuebench::Broker`.
//!
//! [`start`] takes a [`Server`] and [`StartOptions`] and returns a [`Running`] server: at an address the user gave
//! (`external`), in a container (`docker`), or as a child process (`native`), by default in that order. A server is
//! ready when it answers a client in its own protocol and proves to be the one that was started; an open port is not
//! enough.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use queuebench_testcontainers::{Server, StartOptions, start};
//!
//! let nats = start(Server::Nats, StartOptions::from_env(Server::Nats)).await?;
//! println!("{} {} at {} ({})", nats.backend(), nats.version(), nats.address(), nats.provisioner());
//! nats.kill().await?;
//! nats.restart().await?;
//! nats.stop(std::time::Duration::from_secs(10)).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Guarantees: a start ends within its time limits, with a server or a [`StartError`] that quotes the end of the
//! server's log. No server outlives this process unnoticed: the kernel kills native children, and the next start
//! removes whatever else a killed run left behind. Load goes to loopback only. Topics and streams belong to the queues,
//! and this crate measures nothing.
//!
//! Async functions return boxed futures, so that the clients behind them (Docker, HTTP, TLS) are compiled once with
//! this crate and not again in every program and test that starts a server.
//!
//! [`start_cluster`] does the same for the members of a store or a coordination cluster and for the replicas of a
//! broker. Their links can be broken ([`LinkFault`]), and so can the [`Disk`] of a child process.
//!
//! Each folder of the source imports only from those above it:
//!
//! | folder | what it has |
//! |---|---|
//! | `request` | what a caller asks for, and the errors |
//! | `machine` | processes, ports, cores, cgroups, folders and logs |
//! | `install` | gets a program into the cache |
//! | `recipe` | what the folder of a server implements |
//! | `servers` | one folder for each server |
//! | `catalog` | the release, program and settings that a request means for a server |
//! | `ways` | a container, a child process or an address |
//! | `running` | starts one server, and breaks, upgrades and stops it |
//! | `cluster` | several of them |

#![expect(missing_docs, reason = "internal: a comment stands only where a name does not say enough")]

mod catalog;
mod cluster;
mod install;
mod machine;
mod recipe;
mod request;
mod running;
mod servers;
mod ways;

pub use catalog::Release;
pub use cluster::{Cluster, start_cluster};
pub use install::Availability;
pub use machine::{Cgroup, Cores, show_logs, show_logs_if_panicking};
pub use machine::{Port, Service, ServiceError, ServiceSpec, Storage};
pub use queuebench_faults::descendants;
pub use queuebench_faults::{Degradation, Disk, DiskFault, LinkFault};
pub use recipe::limit::{LimitEvidence, ReachedLimit};
pub use recipe::setup::AppliedSettings;
pub use recipe::setup::settings::{Settings as ServerSettings, SetupError};
pub use request::ServerSetup;
pub use request::{
    ContainerNetwork, Credentials, External, FaultError, LogTail, MAX_PAYLOAD_BYTES, Needs, Progress,
    Provisioner, Server, StartError, StartOptions, UnknownWord, Via,
};
pub use running::Running;
pub use running::extension::{Extension, install_pgmq};
pub use running::missing::missing_tools;
pub use running::start::{prepare, start, sweep};
pub use running::survey::{ProvisionerStatus, survey};
pub use ways::docker::engine_socket;
pub use ways::docker::engine_version;
pub use ways::{Ending, ServerInfo};
