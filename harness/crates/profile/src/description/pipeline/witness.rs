//! The witness queues of a pipeline.
//!
//! Its processors read their queue all the time, so no message waits there. Our own client therefore fills a queue on
//! each of its brokers.

use queuebench_queue::client::QueueSpec;
use queuebench_queue::{Durability, QueueConfig};

use crate::description::{Backend, Endpoints};

/// A queue for each broker of `queue`, in the trial called `name`. No fault hits a broker that the
/// run did not start, so that gets none.
pub fn queues(queue: Backend, endpoints: &Endpoints<'_>, name: &str) -> Vec<QueueConfig> {
    let name = format!("{name}-witness");
    let mut queues = Vec::new();
    for &server in queue.server_kinds() {
        if endpoints.of_kind(server).any(|running| running.external_access().is_some()) {
            continue;
        }
        let addresses = endpoints.addresses(server);
        // As the processors ask for it.
        let spec = QueueSpec {
            durability: Durability::ProcessCrash,
            replicas: endpoints.of_kind(server).count().try_into().unwrap_or(u8::MAX),
            ..QueueSpec::new(&name, &addresses)
        };
        // A build may lack the client of this broker.
        if let Some(witness) = QueueConfig::fresh(server.name(), &spec) {
            queues.push(witness);
        }
    }
    queues
}
