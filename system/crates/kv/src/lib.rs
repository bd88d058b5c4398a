//! A durable, linearizable key-value store on Raft, served over HTTP and gRPC.
//!
//! This crate is internal to queuebench, and any release may change it. Programs use `queuebench-system`.
//!
//! Keys have revisions as in etcd: one counter for the whole store; a creation revision, a modification revision and a
//! version per key; and history until it is compacted.
//!
//! [`server::KvServer`] runs a member on [`queuebench_raft`], and [`client::KvClient`] calls a cluster. A store of one
//! member, and a client:
//!
//! ```
//! use std::time::Duration;
//!
//! use queuebench_kv::{client::KvClient, server::KvServer};
//! use queuebench_raft::{identity::Membership, node::NodeConfig};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let data = tempfile::tempdir()?;
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
//! let urls = vec![format!("http://{}", listener.local_addr()?)];
//! let node = NodeConfig::new("kv1", &urls[0], Membership::Founder(urls.clone()), data.path());
//! let server = KvServer::start(listener.into(), node.into()).await?;
//!
//! KvClient::new(&urls, Duration::from_secs(30)).put(b"greeting", "hello".into()).await?;
//! server.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! Read the modules in this order:
//!
//! - [`command`]: the commands that the log replicates.
//! - [`store`]: the keys and their history, as a plain data structure.
//! - [`machine`]: applies committed commands to that state.
//! - `snapshot`: the state's format on disk.
//! - [`service`]: writes and reads, with their limits.
//! - `consistency_check`: compares the members' states.
//! - `forward`: passes a follower's writes on to the leader.
//! - `http` and [`grpc`]: the two APIs.
//! - [`server`] and [`client`]: a running member, and a client that finds the leader.

mod access;
mod admission;
pub mod client;
pub mod command;
mod consistency_check;
mod forward;
pub mod grpc;
mod http;
pub mod machine;
mod members;
mod pending;
pub mod program;
pub mod server;
pub mod service;
mod snapshot;
pub mod store;
mod traces;
mod uploads;
