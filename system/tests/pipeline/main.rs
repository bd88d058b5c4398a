//! The pipeline as its clients see it: real services on loopback ports, driven over real connections.
#![expect(clippy::unwrap_used, reason = "tests")]

mod access;
mod attacks;
mod client;
#[path = "../common/mod.rs"]
mod common;
mod deploy;
mod drill;
mod faults;
mod floods;
mod gateway;
mod grpc;
mod hangs;
mod hostile;
#[path = "../common/idle_clock.rs"]
mod idle_clock;
mod ingest;
#[allow(dead_code, reason = "shared with the tests of the client")]
#[path = "../queue/nats/server.rs"]
mod nats_server;
mod outage;
mod processor;
mod programs;
mod scaling;
mod tls;
mod traces;
mod unfinished;
