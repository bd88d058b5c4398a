//! A team's own client on a server that the run starts and kills.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use queuebench::finding::FindingKind;
use queuebench::queue::client::QueueSpec;
use queuebench::queue::driver::{Driven, Driver, DriverResult, Received};
use queuebench::queue::message::Message;
use queuebench::queue::{
    Bound, DeliveryPromise, Depth, Durability, Holder, Outcome, Promise, QueueError, SubscribeOptions,
};
use queuebench_harness::subject::Backend;
use queuebench_reports::folder::RunFolder;
use queuebench_reports::record::Provisioner;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::{PAYLOAD, short, words};

/// A Redis list as a queue.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
struct List {
    address: String,
    key: String,
    /// In which pass of the warm-ups, from 1, the client sends each message twice. That breaks its promise.
    repeats_in_pass: Option<u32>,
    #[serde(skip)]
    repeats: bool,
}

/// The passes of warm-ups that clients with `repeats_in_pass` have begun.
static PASSES: AtomicU32 = AtomicU32::new(0);
/// A test checks that the backend `list` ends with it, so no other may have that backend meanwhile.
static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

struct Connection {
    stream: BufReader<TcpStream>,
    key: String,
    repeats: bool,
}

impl Connection {
    /// Sends a command on the list, and returns the number that its reply begins with.
    async fn ask(&mut self, command: &str, argument: Option<&[u8]>) -> DriverResult<usize> {
        let words = Vec::from_iter([command.as_bytes(), self.key.as_bytes()].into_iter().chain(argument));
        let mut request = format!("*{}\r\n", words.len()).into_bytes();
        for word in words {
            request.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
        }
        self.stream.write_all(&request).await?;
        self.number().await
    }

    async fn number(&mut self) -> DriverResult<usize> {
        Ok((&mut self.stream).lines().next_line().await?.ok_or("the server hung up")?[1..].parse()?)
    }

    async fn string(&mut self) -> DriverResult<Vec<u8>> {
        let mut bytes = vec![0; self.number().await?];
        self.stream.read_exact(&mut bytes).await?;
        self.stream.read_u16().await?;
        Ok(bytes)
    }
}

impl Driver for List {
    const NAME: &'static str = "list";
    const SERVER: Option<&'static str> = Some("redis");
    type Config = Self;
    type Producer = Connection;
    type Consumer = Connection;
    type Receipt = ();

    fn fresh(spec: &QueueSpec<'_>) -> Self {
        Self {
            address: spec.address.unwrap_or_default().to_owned(),
            key: spec.name.to_owned(),
            repeats_in_pass: None,
            repeats: false,
        }
    }

    fn among(config: &mut Self, number: u16) {
        config.key.push_str(&format!("-{number}"));
    }

    async fn open(mut config: Self) -> DriverResult<Self> {
        if let Some(pass) = config.repeats_in_pass
            && config.key.contains("-warm")
        {
            config.repeats = PASSES.fetch_add(1, Relaxed) + 1 == pass;
        }
        Ok(config)
    }

    fn promise(&self) -> Promise {
        Promise {
            delivery: DeliveryPromise::AtMostOnce,
            ordered_per_key: false,
            ordered_among_consumers: false,
            durability: Durability::Volatile,
        }
    }

    /// A connection waits for each reply.
    fn bounds(&self) -> Vec<Bound> {
        vec![Bound::messages(Holder::Publisher, 1, "producers")]
    }

    async fn producer(&self) -> DriverResult<Connection> {
        Ok(Connection {
            stream: BufReader::new(TcpStream::connect(&self.address).await?),
            key: self.key.clone(),
            repeats: self.repeats,
        })
    }

    async fn send(
        producer: &mut Connection,
        message: Message,
    ) -> DriverResult<impl Future<Output = Outcome> + use<>> {
        producer.ask("RPUSH", Some(&message.payload)).await?;
        if producer.repeats {
            producer.ask("RPUSH", Some(&message.payload)).await?;
        }
        Ok(async { Outcome::Acknowledged })
    }

    async fn consumer(&self, _: &SubscribeOptions) -> DriverResult<Connection> {
        self.producer().await
    }

    async fn receive(consumer: &mut Connection) -> DriverResult<Received<()>> {
        consumer.ask("BLPOP", Some(b"0")).await?;
        let (_key, payload) = (consumer.string().await?, consumer.string().await?);
        Ok(Received { message: Message::new(payload), redelivered: false, receipt: () })
    }

    async fn ack((): ()) -> DriverResult<()> {
        Ok(())
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        let length = async { self.producer().await?.ask("LLEN", None).await }.await;
        let length =
            length.map_err(|error| QueueError::Failed { backend: Self::NAME, reason: error.to_string() })?;
        Ok(Depth { ready: Some(length as u64), unacknowledged: Some(0) })
    }
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn it_meets_our_faults() {
    let _turn = TURN.lock().await;
    let (test, _folder) = short("own client", PAYLOAD);
    let test = test.with::<Driven<List>>().backends(["list"]).rate("100/s").duration("3s");
    let test = test.fault("kill-leader").gate("list.delivery.consumer_restarts == 0");
    let report = test.run().await.unwrap();
    let list = RunFolder::open(report.folder()).unwrap().record().unwrap().subjects.remove(0);
    assert_eq!((list.provisioner, list.trials[0].faults.len()), (Provisioner::Native, 1), "{report}");
    let counts = &report.subjects()[0];
    assert!(counts.received > 100 && counts.unknown + counts.rejected > 0, "{report}");
    assert!(counts.consumer_restarts > 0 && !report.passed(), "{report}");
    assert!(
        report.findings().iter().any(|finding| finding.kind() == FindingKind::ConsumerRestarts),
        "{report}"
    );
    assert!("list".parse::<Backend>().is_err(), "the backend ends with its test");
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_promise_that_breaks_while_fresh_servers_warm_up_fails_the_test() {
    let _turn = TURN.lock().await;
    // Each warm-up has one pass. The second is that of the fresh server of the soak test.
    let keys = format!("{PAYLOAD}warm_up = '100ms'\nsubjects.list.repeats_in_pass = 2");
    let (test, _folder) = short("fresh servers", &keys);
    let report = test.with::<Driven<List>>().backends(["list"]).hold("1s").run().await.unwrap();
    assert_eq!(PASSES.load(Relaxed), 2, "{report}");
    assert!(!report.passed() && words(&report).contains("warm-up"), "{report}");
    assert!(report.findings().iter().any(|finding| finding.kind() == FindingKind::PromiseBroken), "{report}");
}
