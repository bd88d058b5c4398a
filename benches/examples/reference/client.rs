//! The backend `reference`: a client of the reference server. It pipelines its messages, as brokers' clients do.

use queuebench::queue::client::QueueSpec;
use queuebench::queue::driver::{Driver, DriverResult, Received};
use queuebench::queue::message::Message;
use queuebench::queue::{
    DeliveryPromise, Durability, Outcome, Promise, RejectReason, SubscribeOptions, UnknownReason,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot};

use crate::script::PARTITIONS;
use crate::server::{CONSUMER, PRODUCER, REFUSED};

/// The server has one queue, so its address is the whole configuration.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Reference {
    address: String,
}

/// The ways to the two tasks of a connection, which end with it. The limit on messages in flight bounds both channels.
pub(crate) struct Producer {
    to_write: mpsc::UnboundedSender<Message>,
    to_acknowledge: mpsc::UnboundedSender<oneshot::Sender<u8>>,
}

impl Reference {
    pub(crate) fn at(address: std::net::SocketAddr) -> Self {
        Self { address: address.to_string() }
    }

    async fn connect(&self, role: u8) -> DriverResult<TcpStream> {
        let mut stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        stream.write_u8(role).await?;
        stream.read_u8().await?;
        Ok(stream)
    }
}

impl Driver for Reference {
    const NAME: &'static str = "reference";
    type Config = Self;
    type Producer = Producer;
    type Consumer = BufReader<TcpStream>;
    /// The partition.
    type Receipt = u8;

    fn fresh(spec: &QueueSpec<'_>) -> Self {
        Self { address: spec.address.unwrap_or_default().to_owned() }
    }

    fn among(_: &mut Self, _: u16) {}

    async fn open(config: Self) -> DriverResult<Self> {
        Ok(config)
    }

    fn promise(&self) -> Promise {
        Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            ordered_per_key: true,
            ordered_among_consumers: true,
            durability: Durability::Volatile,
        }
    }

    async fn producer(&self) -> DriverResult<Producer> {
        let (reader, writer) = self.connect(PRODUCER).await?.into_split();
        let (to_write, messages) = mpsc::unbounded_channel();
        let (to_acknowledge, unacknowledged) = mpsc::unbounded_channel();
        tokio::spawn(write_messages(writer, messages));
        tokio::spawn(read_acknowledgements(reader, unacknowledged));
        Ok(Producer { to_write, to_acknowledge })
    }

    async fn send(
        producer: &mut Producer,
        message: Message,
    ) -> DriverResult<impl Future<Output = Outcome> + use<>> {
        let (acknowledge, acknowledged) = oneshot::channel();
        producer.to_acknowledge.send(acknowledge)?;
        producer.to_write.send(message)?;
        Ok(async {
            match acknowledged.await {
                Ok(REFUSED) => Outcome::Rejected(RejectReason::Refused),
                Ok(_) => Outcome::Acknowledged,
                Err(_) => Outcome::Unknown(UnknownReason::Disconnected),
            }
        })
    }

    async fn consumer(&self, _: &SubscribeOptions) -> DriverResult<Self::Consumer> {
        Ok(BufReader::new(self.connect(CONSUMER).await?))
    }

    async fn receive(consumer: &mut Self::Consumer) -> DriverResult<Received<u8>> {
        let mut payload = vec![0; consumer.read_u32().await? as usize];
        let partition = consumer.read_u8().await?;
        consumer.read_exact(&mut payload).await?;
        Ok(Received { message: Message::new(payload), redelivered: false, receipt: partition })
    }

    fn partition(receipt: &u8) -> Option<u32> {
        Some(u32::from(*receipt))
    }

    async fn ack(_: u8) -> DriverResult<()> {
        Ok(())
    }
}

/// Writes all messages that are ready with one system call.
async fn write_messages(
    writer: OwnedWriteHalf,
    mut messages: mpsc::UnboundedReceiver<Message>,
) -> DriverResult<()> {
    let mut writer = BufWriter::new(writer);
    let mut partition = 0;
    while let Some(message) = messages.recv().await {
        writer.write_u32(message.payload.len().try_into()?).await?;
        writer.write_u8(partition).await?;
        partition = (partition + 1) % PARTITIONS;
        writer.write_all(&message.payload).await?;
        if messages.is_empty() {
            writer.flush().await?;
        }
    }
    Ok(())
}

async fn read_acknowledgements(
    reader: OwnedReadHalf,
    mut unacknowledged: mpsc::UnboundedReceiver<oneshot::Sender<u8>>,
) -> DriverResult<()> {
    let mut reader = BufReader::new(reader);
    while let Some(acknowledge) = unacknowledged.recv().await {
        let answer = reader.read_u8().await?;
        // Nobody waits for a message that has timed out.
        let _ = acknowledge.send(answer);
    }
    Ok(())
}
