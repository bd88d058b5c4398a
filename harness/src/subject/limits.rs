//! The longest message that a subject takes, as far as that is known before it is there.

use queuebench_system::kv::service::REQUEST_BYTES_MAX;
use queuebench_testcontainers::{MAX_PAYLOAD_BYTES, Server};
use serde::Deserialize as _;
use serde_json::Value;

use super::pipeline::PipelinePublisher;
use super::{Backend, SubjectConfig};

/// What stands around a value in a store's request: its key, above all.
const AROUND_VALUE: usize = 1024;

/// In bytes, of the subject that `config` describes; `None` where there is no limit or somebody else set it:
/// `is_given` says whether a server was given by address.
pub fn longest_message(backend: Backend, config: &Value, is_given: impl Fn(Server) -> bool) -> Option<usize> {
    let of_ours = |server, limit| (!is_given(server)).then_some(limit);
    match backend {
        // Both have the same limit unless told otherwise.
        Backend::Kv => return of_ours(Server::Kv, REQUEST_BYTES_MAX - AROUND_VALUE),
        Backend::Etcd => return of_ours(Server::Etcd, REQUEST_BYTES_MAX - AROUND_VALUE),
        _ => {}
    }
    match SubjectConfig::deserialize(config).ok()? {
        SubjectConfig::Pipeline(_) => Some(PipelinePublisher::MAX_PAYLOAD_BYTES),
        other => {
            let of_server = backend.servers().iter().find_map(|&server| of_ours(server, MAX_PAYLOAD_BYTES));
            other.queue()?.longest_payload().into_iter().chain(of_server).min()
        }
    }
}
