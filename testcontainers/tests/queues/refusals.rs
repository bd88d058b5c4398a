//! How a relay makes each server refuse a request.

use std::net::SocketAddr;

use queuebench_queue::client::Client;
use queuebench_queue::conformance::{self, Protocol, Relay};
use serde_json::Value;

use crate::common::Queues;

/// Runs the case with a relay in front of `address`.
pub(crate) async fn refuses<C: Client>(address: &str, protocol: impl Protocol, settings: Value) {
    let relay = Relay::start(address.trim_start_matches("nats://"), protocol).await.unwrap();
    let queues = Queues::<C>::new(&relay.address().to_string(), settings.clone());
    let result = Box::pin(conformance::refused_request(&queues, &relay)).await;
    assert!(result.is_ok(), "{settings}: {result:?}");
}

pub(crate) fn last_position(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes.windows(wanted.len()).rposition(|window| window == wanted)
}

/// Changes a byte after the last `prefix`.
pub(crate) struct Misspelt {
    prefix: &'static [u8],
    skipped: usize,
}

/// A subject that no stream takes.
pub(crate) const NATS: Misspelt = Misspelt { prefix: b"PUB ", skipped: 0 };
/// A command that does not exist.
pub(crate) const REDIS: Misspelt = Misspelt { prefix: b"\r\nXAD", skipped: 0 };
/// An exchange that does not exist. Its name follows the numbers of `basic.publish`, two reserved bytes and a length.
pub(crate) const RABBITMQ: Misspelt = Misspelt { prefix: &[0, 60, 0, 40, 0, 0], skipped: 1 };

impl Protocol for Misspelt {
    fn spoil(&self, requests: &mut [u8]) {
        requests[last_position(requests, self.prefix).unwrap() + self.prefix.len() + self.skipped] = b'Z';
    }
}

/// Where the last frame begins. Each has `kind_bytes` and then its length, which counts `uncounted` bytes too few.
fn last_frame(requests: &[u8], kind_bytes: usize, uncounted: usize) -> usize {
    let mut start = 0;
    loop {
        let length = u32::from_be_bytes(requests[start + kind_bytes..][..4].try_into().unwrap());
        let next = start + length as usize + uncounted;
        if next >= requests.len() {
            return start;
        }
        start = next;
    }
}

/// A prepared statement that does not exist.
pub(crate) struct Postgres;

impl Protocol for Postgres {
    fn spoil(&self, requests: &mut [u8]) {
        // The statement's name follows the kind, the length and the empty name of the portal.
        requests[last_frame(requests, 1, 1) + 6] = b'Z';
    }
}

/// The broker's address, and what is wrong with the request.
#[derive(Clone, Copy)]
pub(crate) enum Kafka {
    /// The broker answers as one that still creates the partition, and the client tries again.
    NoSuchPartition(SocketAddr),
    /// The client gives the batch up.
    WrongChecksum(SocketAddr),
}

impl Protocol for Kafka {
    fn spoil(&self, requests: &mut [u8]) {
        let start = last_frame(requests, 0, 4);
        let request = &mut requests[start..];
        match self {
            Self::NoSuchPartition(_) => request[partition_at(request)] = 1,
            // That is the last byte of the key.
            Self::WrongChecksum(_) => request[request.len() - 2] ^= 1,
        }
    }

    fn rewrite(&self, responses: &mut [u8], relay: SocketAddr) {
        let (Self::NoSuchPartition(broker) | Self::WrongChecksum(broker)) = self;
        let written = |address: &SocketAddr| {
            [address.ip().to_string().as_bytes(), &u32::from(address.port()).to_be_bytes()].concat()
        };
        let own = written(broker);
        while let Some(start) = last_position(responses, &own) {
            responses[start..][..own.len()].copy_from_slice(&written(&relay));
        }
    }
}

/// Where the number of the first partition is in a produce request, from version 9 on. No name is longer than 126 bytes.
fn partition_at(request: &[u8]) -> usize {
    let short = |at: usize| usize::from(u16::from_be_bytes([request[at], request[at + 1]]));
    let after_name = |at: usize| at + usize::from(request[at]).max(1);
    // The header ends with the client's id and no tags.
    let transactional_id = 14 + short(12) + 1;
    // `acks`, the timeout and the number of topics follow it.
    let topic = after_name(transactional_id) + 7;
    let has_topic_id = short(6) >= 13;
    1 + if has_topic_id { topic + 16 } else { after_name(topic) }
}
