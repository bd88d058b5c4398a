//! The adapter for drivers, with the stock NATS client as its driver.

use queuebench_queue::driver::Driven;
use queuebench_queue::nats::StockNats;
use queuebench_queue::{Durability, conformance};
use serde_json::json;

use crate::common::{Queues, server};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn a_driver_is_a_whole_backend() {
    let server = server("nats", Durability::ProcessCrash).await;
    let streams = Queues::<Driven<StockNats>>::new(server.address(), json!({ "ack_wait_ms": 3_000 }));
    Box::pin(conformance::run_all(&streams)).await.assert_passed();
}
