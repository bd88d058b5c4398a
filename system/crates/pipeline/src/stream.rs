//! A persistent connection between two services that multiplexes many requests.
//!
//! It begins as an HTTP/1.1 upgrade on the service's own port ([`PATH`], [`PROTOCOL`]). If the service declines the
//! upgrade, the client falls back to plain HTTP. Requests and responses are frames with an id, so responses may arrive
//! in any order and each message fails on its own. Frames that are ready at the same time go out in one write, without
//! a timer or added delay.
//!
//! Before a service stops, it sends a farewell frame, like HTTP/2's GOAWAY. The client then starts no new request, and
//! the service still answers those already sent.

pub(crate) mod client;
pub(crate) mod frame;
pub(crate) mod outbox;
pub(crate) mod pending;
pub(crate) mod server;

/// The path of the upgrade request.
pub(crate) const PATH: &str = "/internal/v1/stream";
/// What the `Upgrade` header says.
pub(crate) const PROTOCOL: &str = "queuebench-stream/1";
/// Read and write buffers larger than this shrink once they are empty.
const KEEP_BUFFER_BYTES: usize = 1 << 20;
