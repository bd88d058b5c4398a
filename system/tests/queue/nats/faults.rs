//! Servers that crash, pause and restart while messages are in flight.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_executor::block_on;
use futures_util::FutureExt;
use queuebench_queue::message::Message;
use queuebench_queue::nats::{Nats, NatsConfig};
use queuebench_queue::{
    Delivery, Outcome, Publisher, Queue, QueueError, RejectReason, Subscriber, Token, UnknownReason,
};
use queuebench_waiting::{DEADLINE, in_time};

use crate::idle_clock::count_only_idle_time;
use crate::nats::server::Server;
use crate::nats::sink::Sink;
use crate::nats::{numbered, open_publisher, options, patient, publish, take};

/// A client that soon gives up a silent server.
fn quick(server: &Server, stream: &str) -> NatsConfig {
    NatsConfig {
        ping_interval_ms: 300,
        ack_timeout_ms: 1_000,
        // However often a slow server looks silent, the client does not run out of attempts.
        max_tries: 1_000,
        max_in_flight: 500,
        ..server.config_across_restarts(stream)
    }
}

/// The server is killed twice amid a stream of messages from a thread without a runtime. Each message is
/// acknowledged, stored once, in order; the subscriber goes on by itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn killed_amid_publishing_each_message_is_stored_once_and_in_order() {
    const COUNT: u64 = 4_000;
    const PART: u64 = 1_500;
    let mut server = Server::start("");
    let (queue, sink, publisher) =
        open_publisher(NatsConfig { ack_wait_ms: 1_500, ..quick(&server, "KILLED") }).await;
    let mut subscriber = queue.subscriber(options(200)).await.unwrap();
    let consumer = tokio::spawn(async move {
        let mut seen = BTreeSet::new();
        while seen.len() < usize::try_from(COUNT).unwrap() {
            let delivery = in_time("a message", subscriber.recv()).await.unwrap();
            seen.insert(delivery.message().id.to_string());
            let _ = delivery.ack().await;
        }
        seen.len()
    });
    let (restarted, has_restarted) = std::sync::mpsc::channel();
    let sending = std::thread::spawn(move || {
        for n in 0..COUNT {
            // However late a kill comes, some messages are left for the time after it.
            if n > 0 && n % PART == 0 {
                has_restarted.recv().unwrap();
            }
            let _pending = block_on(publisher.publish(numbered(n), Token(n))).unwrap();
        }
    });
    for settled in [300, PART + 300] {
        sink.wait(settled.try_into().unwrap());
        server.kill();
        server.run();
        restarted.send(()).unwrap();
    }
    sending.join().unwrap();
    let outcomes = sink.wait(usize::try_from(COUNT).unwrap());
    let odd: Vec<_> = outcomes.iter().filter(|(_, o)| **o != Outcome::Acknowledged).take(5).collect();
    assert!(odd.is_empty(), "not acknowledged: {odd:?}");
    assert_eq!(consumer.await.unwrap() as u64, COUNT);
    assert_eq!(server.stored(), COUNT, "a message was stored twice or not at all");
    assert!(queue.statistics().reconnects >= 2);

    let mut reader = queue.subscriber(crate::nats::group("auditor", 1_000)).await.unwrap();
    let payloads = take(&mut reader, usize::try_from(COUNT).unwrap()).await;
    let expected: Vec<String> = (0..COUNT).map(|n| format!("message {n}")).collect();
    assert!(payloads == expected, "the order of storage is not the order of publishing");
}

/// With so many slots, another message arrives during each search for those that wait for the new connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn acknowledgements_resume_while_messages_keep_coming() {
    const SLOTS: usize = 1 << 18;
    let mut server = Server::start("");
    let config = NatsConfig { max_in_flight: SLOTS, ..server.config_across_restarts("STEADY") };
    let (queue, sink, publisher) = open_publisher(config).await;
    let has_resumed = Arc::new(AtomicBool::new(false));
    let sending = std::thread::spawn({
        let has_resumed = Arc::clone(&has_resumed);
        move || {
            let mut sent = 0;
            while !has_resumed.load(Relaxed) {
                let _pending = block_on(publisher.publish(numbered(sent), Token(sent))).unwrap();
                sent += 1;
                std::thread::sleep(Duration::from_micros(500));
            }
            (sent, publisher)
        }
    });
    sink.wait(100);
    server.kill();
    let before = sink.all().len();
    server.run();
    sink.wait(before + 500);
    has_resumed.store(true, Relaxed);
    let (sent, _publisher) = sending.join().unwrap();
    assert!(sent < SLOTS as u64, "no acknowledgement came until the load had to wait");

    let mut reader = queue.subscriber(options(1_000)).await.unwrap();
    let payloads = take(&mut reader, usize::try_from(sent).unwrap()).await;
    let expected: Vec<String> = (0..sent).map(|n| format!("message {n}")).collect();
    assert!(payloads == expected, "the order of storage is not the order of publishing");
}

/// A server that stops answering without closing its connections is noticed; when it goes on, what was sent
/// twice is stored once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn a_paused_server_is_noticed_and_nothing_is_stored_twice() {
    let server = Server::start("");
    let (queue, sink, publisher) = open_publisher(quick(&server, "PAUSED")).await;
    publish(&publisher, 0..100).await;
    sink.wait(100);
    server.signal("-STOP");
    publish(&publisher, 100..400).await;
    // Twice the time after which the client gives a connection up.
    assert_eq!(publisher.flush(Duration::from_secs(2)).await, 300);
    server.signal("-CONT");
    let outcomes = sink.wait(400);
    assert!(outcomes.values().all(|outcome| *outcome == Outcome::Acknowledged), "{outcomes:?}");
    assert_eq!(server.stored(), 400);
    assert_eq!(queue.statistics().acknowledged, 400);
    assert!(queue.statistics().reconnects > 0, "the connection was given up");
}

/// Without an id a second copy would be stored as a second message, so a disconnect leaves the outcome unknown.
#[tokio::test]
#[ignore = "needs NATS"]
async fn a_message_without_an_id_is_never_sent_again() {
    let mut server = Server::start("");
    let (queue, sink, publisher) = open_publisher(quick(&server, "NOID")).await;
    server.signal("-STOP");
    for n in 0..50 {
        let _pending = publisher.publish(Message::new(format!("{n}")), Token(n)).await.unwrap();
    }
    let outcomes = tokio::task::spawn_blocking({
        let sink = sink.clone();
        move || sink.wait(50)
    });
    let outcomes = outcomes.await.unwrap();
    assert!(outcomes.values().all(|outcome| matches!(outcome, Outcome::Unknown(_))), "{outcomes:?}");
    server.kill();
    server.run();
    let _pending = publisher.publish(Message::new("after").with_id("after"), Token(50)).await.unwrap();
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    assert_eq!(sink.all()[&50], Outcome::Acknowledged);
    assert!(server.stored() <= 51);
    assert_eq!(queue.statistics().unknown, 50);
}

/// During an outage messages wait in their slots; what cannot be sent in time is settled, not forgotten.
#[tokio::test]
#[ignore = "needs NATS"]
async fn an_outage_longer_than_the_retries_settles_everything() {
    let mut server = Server::start("");
    let config = NatsConfig { retry_for_ms: 1_500, max_in_flight: 8, ..quick(&server, "OUTAGE") };
    let (queue, sink, publisher) = open_publisher(config).await;
    server.signal("-STOP");
    publish(&publisher, 0..4).await;
    server.kill();
    publish(&publisher, 4..8).await;
    // The window is full now: the next publish waits until a message times out.
    publish(&publisher, 8..9).await;
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    for (token, outcome) in sink.all() {
        let expected = matches!(
            outcome,
            Outcome::Unknown(UnknownReason::Disconnected | UnknownReason::TimedOut)
                | Outcome::Rejected(RejectReason::NotSent)
        );
        assert!(expected, "{token}: {outcome:?}");
    }
    let statistics = queue.statistics();
    assert_eq!(statistics.accepted, statistics.unknown + statistics.rejected);
}

/// With the library's own pauses, these attempts take over 16 s.
#[tokio::test]
#[ignore = "needs NATS"]
async fn a_long_outage_does_not_make_the_client_slow_to_return() {
    let mut server = Server::start("");
    let _queue = Nats::open(server.config_across_restarts("PERSISTENT")).await.unwrap();
    server.kill();
    let door = tokio::net::TcpListener::bind(server.url().trim_start_matches("nats://")).await.unwrap();
    count_only_idle_time();
    let attempts = async {
        for _ in 0..16 {
            drop(door.accept().await.unwrap());
        }
    };
    tokio::time::timeout(Duration::from_secs(12), attempts).await.expect("it tries too seldom");
}

/// Closing keeps its deadline when the server does not answer, and leaves no token without an outcome.
#[tokio::test]
#[ignore = "needs NATS"]
async fn closing_keeps_its_deadline() {
    let server = Server::start("");
    let (queue, sink, publisher) = open_publisher(patient(server.config("DEADLINE"))).await;
    server.signal("-STOP");
    publish(&publisher, 0..10).await;

    let closed = in_time("closing", queue.close(Duration::from_millis(300))).await;
    assert_eq!(closed, Err(QueueError::CloseDeadline { backend: "nats", outstanding: 10 }));

    assert!(sink.all().values().all(|outcome| matches!(outcome, Outcome::Unknown(_))));
    assert_eq!(sink.all().len(), 10);
    server.signal("-CONT");
}

/// Nor does closing wait for a connection that is being made.
#[tokio::test]
#[ignore = "needs NATS"]
async fn closing_gives_up_what_is_still_connecting() {
    let server = Server::start("");
    let queue = Nats::open(patient(server.config("CONNECTING"))).await.unwrap();
    server.signal("-STOP");

    let (publisher, closed) = in_time("closing", async {
        tokio::join!(queue.publisher(Sink::new()), queue.close(Duration::from_millis(300)))
    })
    .await;
    assert_eq!(publisher.unwrap_err(), QueueError::Closed("nats"));
    closed.unwrap();

    server.signal("-CONT");
}

/// A subscriber that was asked for before closing, and would connect after it, is refused.
#[tokio::test]
#[ignore = "needs NATS"]
async fn no_connection_is_made_after_closing() {
    let server = Server::start("");
    let queue = Nats::open(server.config("LATE")).await.unwrap();
    let mut late = pin!(queue.subscriber(options(10)));
    assert!(late.as_mut().now_or_never().is_none());
    queue.close(DEADLINE).await.unwrap();
    assert_eq!(late.await.unwrap_err(), QueueError::Closed("nats"));
}

/// The server comes back with a lower limit while a message that was measured by the old one waits for room.
#[tokio::test]
#[ignore = "needs NATS"]
async fn a_message_that_has_become_too_large_gets_its_outcome() {
    let mut server = Server::start("max_payload: 4000");
    let config = NatsConfig { max_in_flight: 1, ..quick(&server, "SHRUNK") };
    let (_queue, sink, publisher) = open_publisher(config).await;
    server.kill();
    publish(&publisher, 0..1).await;
    let large = Message::new(vec![0; 3_000]).with_id("large");
    let mut waiting = pin!(publisher.publish(large, Token(1)));
    assert!(waiting.as_mut().now_or_never().is_none());
    server.reconfigure("max_payload: 4000", "max_payload: 1000");
    server.run();
    let _pending = waiting.await.unwrap();
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    let outcomes = sink.all();
    assert_eq!(outcomes[&0], Outcome::Acknowledged);
    assert_eq!(outcomes[&1], Outcome::Rejected(RejectReason::TooLarge));
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_resend_that_has_become_too_large_is_unknown() {
    let mut server = Server::start("max_payload: 4000");
    let (_queue, sink, publisher) = open_publisher(quick(&server, "RESENT")).await;
    server.signal("-STOP");
    let _pending = publisher.publish(Message::new(vec![0; 3_000]).with_id("large"), Token(0)).await.unwrap();
    server.kill();
    server.reconfigure("max_payload: 4000", "max_payload: 1000");
    server.run();
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    let outcome = sink.all()[&0];
    assert!(matches!(outcome, Outcome::Unknown(_)), "the first attempt may have been stored: {outcome:?}");
}

/// The runtime that owned the connection goes away: its messages are settled, and another one takes over.
#[test]
#[ignore = "needs NATS"]
fn a_runtime_that_ends_settles_its_messages() {
    let server = Server::start("");
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let main = runtime();
    let queue = main.block_on(Nats::open(server.config("RUNTIME"))).unwrap();
    let sink = Sink::new();
    let short_lived = runtime();
    let publisher = short_lived.block_on(queue.publisher(sink.clone())).unwrap();
    block_on(publish(&publisher, 0..10));
    drop(short_lived);
    let outcomes = sink.wait(10);
    assert!(outcomes.values().all(|outcome| matches!(outcome, Outcome::Unknown(_))), "{outcomes:?}");
    assert!(block_on(publisher.publish(numbered(10), Token(10))).is_err());
    main.block_on(async {
        let next = queue.publisher(sink.clone()).await.unwrap();
        publish(&next, 11..12).await;
        assert_eq!(next.flush(DEADLINE).await, 0);
    });
    assert_eq!(sink.all()[&11], Outcome::Acknowledged);
}
