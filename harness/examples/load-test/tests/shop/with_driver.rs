//! The service's own client carries queuebench's load, so the run accounts for every message and measures it.

use async_nats::jetstream;
use queuebench::LoadTest;
use queuebench::queue::client::QueueSpec;
use queuebench::queue::driver::{Driven, Driver, DriverResult, Received};
use queuebench::queue::message::Message;
use queuebench::queue::{
    DeliveryPromise, Depth, Durability, Outcome, Promise, QueueError, SubscribeOptions, UnknownReason,
};

use crate::shop::{Error, Orders, Worker};

#[tokio::test]
async fn the_worker_outlives_a_crash_of_its_broker() -> Result<(), Error> {
    let report = LoadTest::new("own-client")
        .with::<Driven<ShopClient>>()
        .backends(["shop"])
        .rate("200/s")
        .duration("8s")
        .trials(1)
        .fault("kill-leader")
        .gate("shop.delivery.consumer_restarts == 0")
        .run()
        .await?;
    report.assert_passed();
    Ok(())
}

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
struct Config {
    url: String,
    stream: String,
}

struct ShopClient {
    config: Config,
    orders: Orders,
}

impl Driver for ShopClient {
    const NAME: &'static str = "shop";
    const SERVER: Option<&'static str> = Some("nats");
    type Config = Config;
    type Producer = Orders;
    type Consumer = Worker;
    type Receipt = jetstream::Message;

    fn fresh(spec: &QueueSpec<'_>) -> Config {
        Config { url: spec.address.unwrap_or_default().to_owned(), stream: spec.name.to_owned() }
    }

    fn among(config: &mut Config, number: u16) {
        config.stream.push_str(&format!("-{number}"));
    }

    async fn open(config: Config) -> DriverResult<Self> {
        Ok(Self { orders: Orders::connect(&config.url, &config.stream).await?, config })
    }

    fn promise(&self) -> Promise {
        Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            ordered_per_key: false,
            ordered_among_consumers: false,
            durability: Durability::ProcessCrash,
        }
    }

    async fn producer(&self) -> DriverResult<Orders> {
        Orders::connect(&self.config.url, &self.config.stream).await
    }

    async fn send(
        orders: &mut Orders,
        message: Message,
    ) -> DriverResult<impl Future<Output = Outcome> + use<>> {
        let stored = orders.send(message.payload.into()).await?;
        Ok(async {
            match stored.await {
                Ok(_) => Outcome::Acknowledged,
                Err(_) => Outcome::Unknown(UnknownReason::TimedOut),
            }
        })
    }

    async fn consumer(&self, _: &SubscribeOptions) -> DriverResult<Worker> {
        self.producer().await?.worker().await
    }

    async fn receive(worker: &mut Worker) -> DriverResult<Received<jetstream::Message>> {
        let receipt = worker.next().await?;
        let redelivered = receipt.info()?.delivered > 1;
        Ok(Received { message: Message::new(receipt.payload.clone()), redelivered, receipt })
    }

    async fn ack(receipt: jetstream::Message) -> DriverResult<()> {
        receipt.ack().await
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        match self.orders.consumer.get_info().await {
            Ok(info) => {
                Ok(Depth { ready: Some(info.num_pending), unacknowledged: Some(info.num_ack_pending as u64) })
            }
            Err(error) => Err(QueueError::Failed { backend: Self::NAME, reason: error.to_string() }),
        }
    }
}
