//! Backends against the conformance suite, on servers started as a run starts them.
#![expect(clippy::unwrap_used, reason = "tests")]

mod common;
mod compatible;
mod kafka;
mod managed_postgres;
mod nats;
mod outages;
mod postgres;
mod rabbitmq;
mod redis;
mod refusals;
mod stock;
