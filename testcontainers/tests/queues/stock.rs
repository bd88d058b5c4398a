//! The adapter for drivers, with the stock NATS client as its driver.

use queuebench_queue::driver::Driven;
use queuebench_queue::nats::{Nats, StockNats};
use queuebench_queue::{Durability, conformance};
use serde_json::json;

use crate::common::{Queues, server};
use crate::refusals::{self, refuses};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn a_driver_is_a_whole_backend() {
    let server = server("nats", Durability::ProcessCrash).await;
    let streams = Queues::<Driven<StockNats>>::new(server.address(), json!({}));
    Box::pin(conformance::run_all(&streams)).await.assert_passed();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn neither_client_of_nats_acknowledges_what_the_server_refused() {
    let server = server("nats", Durability::ProcessCrash).await;
    tokio::join!(
        refuses::<Nats>(server.address(), refusals::NATS, json!({})),
        refuses::<Driven<StockNats>>(server.address(), refusals::NATS, json!({})),
    );
}
