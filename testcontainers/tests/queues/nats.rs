//! The NATS backend against the conformance suite, on servers started as a run starts them: natively and in
//! a container.
#![expect(clippy::print_stdout, reason = "tests")]

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use async_nats::jetstream::consumer::{AckPolicy, PriorityPolicy, pull};
use async_nats::jetstream::{self, stream};
use futures_util::StreamExt as _;
use queuebench_queue::conformance::{self, Capabilities, Factory, Full, Protocol, Relay, Requirements};
use queuebench_queue::message::Message;
use queuebench_queue::nats::{Nats, NatsConfig, NatsRetention};
use queuebench_queue::{
    Acknowledge, Delivery, DepthError, Durability, Outcome, Producer, Queue, QueueError, SubscribeError,
    SubscribeOptions, Subscriber,
};
use queuebench_testcontainers::{Running, Server, StartOptions, Via, start, start_cluster};
use queuebench_waiting::{DEADLINE, in_time};
use serde_json::json;

use crate::common;
use crate::refusals::last_position;

struct Streams {
    server: Running,
}

impl Streams {
    fn config(&self, stream: &str) -> NatsConfig {
        NatsConfig {
            servers: vec![format!("nats://{}", self.server.address().trim_start_matches("nats://"))],
            subject: format!("test.{stream}"),
            stream: stream.to_owned(),
            monitor_url: self.server.monitoring_url(),
            connect_timeout_ms: DEADLINE.as_secs() * 1_000,
            ..NatsConfig::default()
        }
    }
}

impl Factory for Streams {
    type Queue = Nats;

    fn capabilities(&self) -> Capabilities {
        Capabilities {
            full: Full::Rejects,
            groups: false,
            deduplicates: true,
            ..Capabilities::plain(DEADLINE)
        }
    }

    async fn open(&self, wanted: Requirements) -> Result<Nats, QueueError> {
        Nats::open(NatsConfig {
            retention: NatsRetention::WorkQueue,
            max_messages: wanted.capacity.map(|capacity| capacity as u64),
            ack_wait_ms: common::ack_wait_ms(wanted),
            ..self.config(wanted.case)
        })
        .await
    }
}

async fn open(options: StartOptions) -> Running {
    start(Server::Nats, options).await.unwrap()
}

async fn conforms(via: Via) {
    let server = open(StartOptions { via, ..StartOptions::default() }).await;
    let streams = Streams { server };
    let restart = async || {
        streams.server.kill().await.map_err(|error| error.to_string())?;
        streams.server.restart().await.map_err(|error| error.to_string())
    };
    let report = Box::pin(conformance::run_all_disturbed(&streams, restart)).await;
    println!("{report}");
    report.assert_passed();
    streams.server.stop(DEADLINE).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn long_check_nats_conforms_on_a_native_server() {
    conforms(Via::Native).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a container engine"]
async fn long_check_nats_conforms_in_a_container() {
    conforms(Via::Docker).await;
}

/// The durability class is a setting of the server, so the test reads it back from the server.
#[tokio::test]
#[ignore = "needs NATS"]
async fn the_server_itself_says_which_durability_it_keeps() {
    for durability in [Durability::ProcessCrash, Durability::PowerLoss] {
        let options = StartOptions { via: Via::Native, durability, ..StartOptions::default() };
        let server = open(options).await;
        let streams = Streams { server };
        let config = streams.config("DURABLE");
        let wanted = NatsConfig { durability: Durability::PowerLoss, ..config.clone() };
        let promised = Nats::open(wanted).await;
        let queue = Nats::open(config).await.unwrap();
        let settings = queue.effective_settings().await.unwrap();
        if durability == Durability::PowerLoss {
            assert_eq!(promised.unwrap().promise().durability, Durability::PowerLoss);
            assert_eq!(settings["jetstream.sync_always"], "true");
        } else {
            let error = promised.unwrap_err();
            assert!(matches!(error, QueueError::Setting { setting: "durability", .. }), "{error}");
            assert!(!settings.contains_key("jetstream.sync_always"), "{settings:?}");
        }
        streams.server.stop(DEADLINE).await.unwrap();
    }
}

/// A server with streams of ours and of somebody else, and a client of the latter.
async fn shared() -> (Streams, jetstream::Context) {
    let server = open(StartOptions { via: Via::Native, ..StartOptions::default() }).await;
    let client = async_nats::connect(server.address()).await.unwrap();
    (Streams { server }, jetstream::new(client))
}

fn options(prefetch: usize) -> SubscribeOptions {
    SubscribeOptions { group: "g".to_owned(), prefetch, acknowledge: Acknowledge::Explicit }
}

async fn publish(queue: &Nats, count: usize) {
    let producer = Producer::open(queue, count).await.unwrap();
    for number in 0..count {
        let message = Message::new(number.to_string()).with_id(number.to_string());
        assert_eq!(producer.publish(message).await.unwrap().await, Outcome::Acknowledged);
    }
}

async fn take(queue: &Nats, prefetch: usize, count: usize) {
    let mut subscriber = queue.subscriber(options(prefetch)).await.unwrap();
    for number in 0..count {
        let delivery = in_time(&format!("message {number} of {count}"), subscriber.recv()).await.unwrap();
        assert_eq!(delivery.message().payload, number.to_string());
        delivery.ack().await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn amending_a_stream_of_somebody_else_changes_only_what_was_named() {
    let (streams, theirs) = shared().await;
    let subjects = |subject: &str| vec![subject.to_owned()];
    let source = stream::Config { name: "SOURCE".into(), subjects: subjects("source"), ..Default::default() };
    theirs.create_stream(source).await.unwrap();
    let mine = stream::Config {
        name: "MINE".into(),
        subjects: subjects("mine.>"),
        sources: Some(vec![stream::Source { name: "SOURCE".into(), ..Default::default() }]),
        republish: Some(stream::Republish {
            source: "mine.>".into(),
            destination: "again.>".into(),
            headers_only: false,
        }),
        compression: Some(stream::Compression::S2),
        description: Some("theirs".into()),
        metadata: [("owner".to_owned(), "them".to_owned())].into(),
        max_bytes: 1 << 20,
        discard: stream::DiscardPolicy::New,
        ..Default::default()
    };
    let before = theirs.create_stream(mine).await.unwrap().cached_info().config.clone();
    theirs.publish("source", "not for us".into()).await.unwrap().await.unwrap();

    let config = NatsConfig {
        subject: "mine.m".to_owned(),
        amend: true,
        max_messages: Some(1_000),
        ..streams.config("MINE")
    };
    let queue = Nats::open(config).await.unwrap();
    publish(&queue, 10).await;
    take(&queue, 100, 10).await;
    let after = theirs.get_stream("MINE").await.unwrap().cached_info().config.clone();
    assert_eq!(after, stream::Config { max_messages: 1_000, ..before });
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn messages_are_asked_for_as_the_consumer_allows() {
    let (streams, theirs) = shared().await;
    let queue = Nats::open(streams.config("LIMITED")).await.unwrap();
    let consumer = pull::Config {
        durable_name: Some("g".to_owned()),
        ack_policy: AckPolicy::Explicit,
        ack_wait: Duration::from_secs(30),
        max_ack_pending: 10_000,
        max_deliver: -1,
        max_batch: 10,
        max_expires: Duration::from_secs(1),
        ..Default::default()
    };
    theirs.create_consumer_on_stream(consumer.clone(), "LIMITED").await.unwrap();
    publish(&queue, 50).await;
    take(&queue, 100, 50).await;

    // One that wants each request to name a group of priority, which ours never do.
    let demanding = pull::Config {
        durable_name: Some("demanding".to_owned()),
        priority_policy: PriorityPolicy::Overflow,
        priority_groups: vec!["a".to_owned()],
        ..consumer
    };
    theirs.create_consumer_on_stream(demanding, "LIMITED").await.unwrap();
    let mut refused =
        queue.subscriber(SubscribeOptions { group: "demanding".to_owned(), ..options(1) }).await.unwrap();
    let refusal = in_time("a refusal", refused.recv()).await.unwrap_err();
    let SubscribeError::Client { reason, .. } = &refusal else { panic!("{refusal}") };
    assert!(reason.contains("refuses every request for messages: Bad Request"), "{reason}");
}

#[tokio::test]
#[ignore = "needs NATS and a calm machine"]
async fn timed_a_subscriber_goes_on_as_soon_as_its_consumer_has_a_new_leader() {
    // Both wait for an election nearly all the time.
    tokio::join!(
        Box::pin(goes_on_after_losing_the_leader(false)),
        Box::pin(goes_on_after_losing_the_leader(true))
    );
}

/// The lost server also leads the metadata, so nobody may answer a question about the consumer.
async fn goes_on_after_losing_the_leader(is_frozen: bool) {
    let on_loopback = StartOptions { via: Via::Native, ..StartOptions::default() };
    let cluster = start_cluster(Server::Nats, 3, &on_loopback).await.unwrap();
    // That is the leader of the metadata.
    let lost = cluster.last_to_upgrade("S").await.unwrap();
    let streams = NatsConfig { stream: "S".to_owned(), replicas: 3, ..NatsConfig::default() };
    let address = cluster.members()[(lost + 1) % 3].address();
    let queue = Nats::open(NatsConfig { servers: vec![address.to_owned()], ..streams }).await.unwrap();
    publish(&queue, 2).await;
    let mut subscriber = queue.subscriber(options(1)).await.unwrap();
    let first = subscriber.recv().await.unwrap();

    let observer = async_nats::connect(address).await.unwrap();
    let mut elections = observer.subscribe("$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED.S.g").await.unwrap();
    let name = cluster.name(lost).unwrap();
    let context = jetstream::new(observer.clone());
    let stream = context.get_stream("S").await.unwrap();
    if stream.consumer_info("g").await.unwrap().cluster.unwrap().leader.unwrap() != name {
        let placement = format!(r#"{{"placement":{{"preferred":"{name}"}}}}"#);
        observer.request("$JS.API.CONSUMER.LEADER.STEPDOWN.S.g", placement.into()).await.unwrap();
        in_time("an election", elections.next()).await;
    }

    let member = &cluster.members()[lost];
    if is_frozen { member.pause().await } else { member.kill().await }.unwrap();
    let elected = async {
        elections.next().await;
        Instant::now()
    };
    let received = async {
        first.ack().await.unwrap();
        subscriber.recv().await.unwrap();
        Instant::now()
    };
    let (elected, received) =
        in_time("an election and a message", async { tokio::join!(elected, received) }).await;
    let waited = received.saturating_duration_since(elected);
    assert!(waited < Duration::from_secs(1), "{waited:?} after the election; frozen: {is_frozen}");
    member.kill().await.ok();
}

/// The server's race is too rare for a test. A file in the place of the stream's folder gets the same refusal, and the
/// server removes it when it cleans up.
#[tokio::test]
#[ignore = "needs NATS"]
async fn a_stream_is_asked_for_again_if_the_server_cannot_make_its_folder() {
    let data = tempfile::tempdir().unwrap();
    let data_dir = Some(data.path().to_owned());
    let server = open(StartOptions { via: Via::Native, data_dir, ..StartOptions::default() }).await;
    let streams = Streams { server };
    let store = data.path().join("jetstream");
    std::fs::create_dir_all(store.join("$G/streams")).unwrap();
    std::fs::write(store.join("$G/streams/ONCE"), "").unwrap();
    publish(&Nats::open(streams.config("ONCE")).await.unwrap(), 1).await;

    std::fs::rename(&store, data.path().join("elsewhere")).unwrap();
    std::fs::write(&store, "").unwrap();
    let error = Nats::open(streams.config("NEVER")).await.unwrap_err().to_string();
    assert!(error.contains("refused stream `NEVER`: error creating store"), "{error}");
}

/// Gives every stream another creation time once it is switched on, as an older server does after a repeated create.
struct Redated(Arc<AtomicBool>);

impl Protocol for Redated {
    fn spoil(&self, _: &mut [u8]) {}

    fn rewrite(&self, responses: &mut [u8], _: SocketAddr) {
        const BEFORE_YEAR: &[u8] = br#""created":""#;
        if self.0.load(Ordering::SeqCst) && last_position(responses, b"stream_info_response").is_some() {
            let Some(start) = last_position(responses, BEFORE_YEAR) else { return };
            responses[start + BEFORE_YEAR.len()] = b'3';
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn a_new_creation_time_is_a_loss_only_if_the_stream_is_new() {
    let server = common::server("nats", Durability::ProcessCrash).await;
    let is_redated = Arc::new(AtomicBool::new(false));
    let address = server.address().trim_start_matches("nats://");
    let relay = Relay::start(address, Redated(Arc::clone(&is_redated))).await.unwrap();
    let names = json!({ "stream": "pinned", "subject": "pinned" });
    let queue = common::open::<Nats>(&relay.address().to_string(), &names).await.unwrap();
    queue.pin_identity().await.unwrap();
    let _subscriber = queue.subscriber(options(1)).await.unwrap();
    is_redated.store(true, Ordering::SeqCst);
    queue.depth_or_gone().await.unwrap();

    jetstream::new(async_nats::connect(address).await.unwrap()).delete_stream("pinned").await.unwrap();
    let new = common::open::<Nats>(address, &names).await.unwrap();
    let _subscriber = new.subscriber(options(1)).await.unwrap();
    assert_eq!(
        queue.depth_or_gone().await,
        Err(DepthError::gone("nats", &"another stream has taken its name"))
    );
}
