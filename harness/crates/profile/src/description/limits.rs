//! The longest message that a subject accepts, as far as that is known before its servers start.

use queuebench_testcontainers::Server;
use serde_json::Value;

use super::{Backend, ClientSettings};

/// The longest request that both stores accept by default.
const REQUEST_BYTES_MAX: usize = 1_572_864;
/// The allowance for everything but the value in a store's request, mostly the key.
const REQUEST_OVERHEAD_BYTES: usize = 1024;

/// The longest message, in bytes, that the subject in `config` accepts. `None` if there is no limit or an external
/// server sets it. `is_given` says whether a server was given by address.
pub fn longest_message(backend: Backend, config: &Value, is_given: impl Fn(Server) -> bool) -> Option<usize> {
    if backend.is_store() {
        let server = *backend.server_kinds().first()?;
        return if is_given(server) { None } else { Some(REQUEST_BYTES_MAX - REQUEST_OVERHEAD_BYTES) };
    }
    match ClientSettings::from_json(config).ok()? {
        ClientSettings::Pipeline { .. } => Some(super::pipeline::MAX_PAYLOAD_BYTES),
        // A queue server of ours is sized for the load.
        ClientSettings::Queue(queue) => queue.longest_payload(),
        _ => None,
    }
}
