//! The Kafka queue against a real broker.
//!
//! Most tests share one broker and have topics of their own; those that break a broker start another one.

mod common;
mod composite;
mod conforms;
mod delivery;
mod faults;
mod groups;
mod limits;
#[cfg(feature = "kafka-tls")]
mod secured;
mod share_groups;
mod topic;
mod transactions;
