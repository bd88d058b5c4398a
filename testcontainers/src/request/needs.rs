//! What a load needs of the servers that are started for it.

use std::path::PathBuf;

use crate::request::ServerSetup;

/// The largest payload that every queue server accepts when this crate starts it. [`Needs`] raises it.
pub const MAX_PAYLOAD_BYTES: usize = 1024 * 1024;

/// Room for a message's headers and key.
const HEADER_BYTES: usize = 64 * 1024;
/// For probes, administration, and connections that are still closing.
const SPARE_CONNECTIONS: usize = 50;

/// What a load needs of a server. A need only ever raises a server's limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// The folder in which the server's temporary directory is made. The default is
    /// [`Storage::default_folder`](crate::Storage::default_folder).
    pub data_root: Option<PathBuf>,
    /// The longest payload.
    pub payload_bytes: usize,
    /// The most connections that clients hold at once.
    pub connections: usize,
    pub setup: ServerSetup,
    /// The user's client settings, without which the probe may not get into a given Kafka.
    pub kafka_client: Option<Box<queuebench_queue::kafka::KafkaConfig>>,
}

impl Needs {
    /// The server's limit for a whole message.
    pub(crate) fn message_limit(&self) -> usize {
        self.payload_bytes.max(MAX_PAYLOAD_BYTES).saturating_add(HEADER_BYTES)
    }

    /// The limit of connections for a server that has `usual` otherwise.
    pub(crate) fn connection_limit(&self, usual: usize) -> usize {
        self.connections.saturating_add(SPARE_CONNECTIONS).max(usual)
    }
}
