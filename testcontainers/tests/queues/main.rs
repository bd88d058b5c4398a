//! Backends against the conformance suite, on servers started as a run starts them. A server that cannot be had is left
//! out with its reason; with `QUEUEBENCH_REQUIRE` that is a failure.
#![expect(clippy::unwrap_used, reason = "tests")]

mod common;
mod managed_postgres;
mod postgres;
mod rabbitmq;
mod redis;
#[path = "../support/skip.rs"]
mod skip;
mod stock;
