//! Looks for the streams that take a service's retries and dead letters.
//!
//! To list the keys would take long on a large server, so this asks for the usual names. In a cluster, each name has its own
//! node.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use super::super::RedisConfig;
use super::super::connection::{Connection, ConnectionError, within};
use super::super::resp::Reply;
use super::extent::Extent;
use crate::service::{Neighbour, Neighbours, usual_detours};

/// The neighbours of the stream `input`.
pub(super) async fn find(config: &RedisConfig, input: &str) -> Result<Neighbours, ConnectionError> {
    let mut nodes = Nodes { config, first: Connection::connect(config).await?, others: HashMap::new() };
    let mut all = Neighbours::default();
    for (name, detour) in usual_detours(input) {
        match nodes.describe(&name).await {
            Ok(mut reply) => {
                let mark = Extent::read(&mut reply)?.last.offset();
                all.found.push(Neighbour { name, detour, mark, group: None });
            }
            // The user may still have the right for another of the names.
            Err(ConnectionError::Refused(reason)) if reason.starts_with("NOPERM") => {
                all.blind_spot.get_or_insert(format!("it may not ask `XINFO STREAM {name}`"));
            }
            // There is no such key, or it is no stream.
            Err(ConnectionError::Refused(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(all)
}

/// One connection to each node that has one of the names.
struct Nodes<'a> {
    config: &'a RedisConfig,
    first: Connection,
    /// By the address that a redirection has named.
    others: HashMap<String, Connection>,
}

impl Nodes<'_> {
    async fn describe(&mut self, stream: &str) -> Result<Reply, ConnectionError> {
        let command: &[&[u8]] = &[b"XINFO", b"STREAM", stream.as_bytes()];
        let limit = self.config.answer_timeout();
        let address = match within(limit, self.first.request(command)).await {
            Err(ConnectionError::NotReady(reply)) if reply.starts_with("MOVED") => {
                reply.rsplit(' ').next().unwrap_or_default().to_owned()
            }
            answer => return answer,
        };
        let node = match self.others.entry(address) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                // A new connection finds the node of its stream by itself.
                let config = RedisConfig { stream: stream.to_owned(), ..self.config.clone() };
                place.insert(Connection::connect(&config).await?)
            }
        };
        within(limit, node.request(command)).await
    }
}
