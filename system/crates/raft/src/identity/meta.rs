//! The file `meta`: who owns a data directory, and which peers it has seen.

use std::{collections::BTreeMap, io, path::Path, time::Duration};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{Membership, start_history::Start};
use crate::{disk::replace, types::NodeId};

/// Format version of the file `meta`.
const FORMAT: u32 = 1;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct KnownPeer {
    pub(super) incarnation: u64,
    pub(super) name: String,
    /// The peer's newest start that this node has seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) start: Option<Start>,
    /// Whether the peer came back rolled back to an older copy of its directory. It is then refused permanently.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) set_back: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Meta {
    pub(super) format: u32,
    pub(super) node: NodeId,
    pub(super) name: String,
    pub(super) incarnation: u64,
    pub(super) cluster: Option<u64>,
    pub(super) met: BTreeMap<NodeId, KnownPeer>,
    /// Whether a log was ever created. If so, a missing log is an error.
    #[serde(default)]
    pub(super) begun: bool,
    /// For how long the last process promised its leaders to refuse its vote.
    #[serde(default)]
    pub(super) promise: Duration,
}

impl Meta {
    pub(super) fn new(name: &str, url: &str, membership: &Membership, incarnation: u64) -> Self {
        let (node, cluster) = match membership {
            Membership::Joiner => (incarnation.max(1), None),
            Membership::Founder(urls) => (founder_id(url), Some(cluster_of(urls))),
        };
        Self {
            format: FORMAT,
            node,
            name: name.into(),
            incarnation,
            cluster,
            met: BTreeMap::new(),
            begun: false,
            promise: Duration::ZERO,
        }
    }
}

/// The part of `meta` that is the same in every format.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

pub(super) fn parse(json: &[u8]) -> io::Result<Meta> {
    let Format { format } = serde_json::from_slice(json)?;
    if format != FORMAT {
        let what = format!(
            "it has format {format}, and this release reads format {FORMAT}: use the one that wrote it, or a later one"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    Ok(serde_json::from_slice(json)?)
}

pub(super) fn save(path: &Path, meta: &Meta) -> io::Result<()> {
    replace(path, &serde_json::to_vec_pretty(meta)?)
}

/// Hashes a text to a stable number; never zero, below 2^63.
fn number_of(text: &str) -> u64 {
    let digest = Sha256::digest(text.as_bytes());
    let mut first = [0; 8];
    first.copy_from_slice(&digest[..8]);
    (u64::from_le_bytes(first) >> 1).max(1)
}

pub(super) fn cluster_of(founders: &[String]) -> u64 {
    let mut urls = founders.to_vec();
    urls.sort();
    number_of(&format!("cluster {}", urls.join(" ")))
}

/// Node id of the founding member at `url`.
#[must_use]
pub fn founder_id(url: &str) -> NodeId {
    number_of(&format!("node {url}"))
}
