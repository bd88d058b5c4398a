//! What the crews of a trial share if it has several workloads: the start of each segment, the end of the faults, and a stop.
//!
//! Each workload has shards of its own, so that none waits for another's threads or connections. The first workload's crew
//! injects the faults and shows the progress.

use std::cell::Cell;

use queuebench_harness::clock::{self, Nanos};
use queuebench_harness::event::Order;
use tokio::sync::Barrier;
use tokio_util::sync::CancellationToken;

use super::shard_coordinator::LEAD_NS;

pub(crate) struct Together {
    start_line: Barrier,
    start_ns: Cell<Nanos>,
    pub(super) faults_over: CancellationToken,
    /// Ends all crews. One workload without the others is another load.
    pub(crate) stop: CancellationToken,
}

impl Together {
    pub(crate) fn new(workloads: usize, stop: &CancellationToken) -> Self {
        Self {
            start_line: Barrier::new(workloads),
            start_ns: Cell::new(0),
            faults_over: CancellationToken::new(),
            stop: stop.child_token(),
        }
    }

    /// Holds an order to begin until every crew has one, and gives them all the same time. Each crew ends by itself.
    pub(super) async fn agree_on(&self, order: Order) -> Order {
        let Order::Begin { phase, .. } = order else { return order };
        let waiting = async {
            if self.start_line.wait().await.is_leader() {
                self.start_ns.set(clock::now() + LEAD_NS);
            }
            self.start_line.wait().await;
            Order::Begin { phase, at_ns: self.start_ns.get() }
        };
        self.stop.run_until_cancelled(waiting).await.unwrap_or(order)
    }
}
