//! Four services that accept messages over HTTP or gRPC, put them into a queue and process them.
//!
//! This crate is internal, and any release may change it. Users get a part of it as `queuebench_system::pipeline`.
//!
//! An HTTP request passes the [`gateway`] (tokens and rate limits) and [`ingest`] (which makes it a message) to the
//! [`processor`], which owns the queue and the workers. The [`grpc`] server calls the processor directly.
//!
//! Each module's `start(config)` returns a handle with `address()` and `shutdown(deadline)`. [`config`] has the
//! settings, and [`embedded::start`] runs all four services in one process. The Cargo features `nats` and `kafka`, both
//! on by default, add those queues to the in-memory one.

mod admission;
mod breaker;
mod call_error;
pub mod config;
mod context;
pub mod embedded;
#[cfg(any(fuzzing, test))]
pub mod fuzz;
pub mod gateway;
pub mod grpc;
mod guard;
mod http;
pub mod ingest;
pub mod processor;
pub mod program;
mod rate_limit;
mod span;
mod stream;
mod upstream;
mod validation;
pub mod wire;
