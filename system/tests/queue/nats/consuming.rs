//! Redelivery, sharing, bounds and the ways of acknowledging.

use std::collections::BTreeSet;

use std::time::{Duration, Instant};

use futures_util::FutureExt;
use queuebench_queue::nats::{Nats, NatsConfig, NatsRetention};
use queuebench_queue::{Acknowledge, Delivery, Publisher, Queue, SingleQueue, SubscribeOptions, Subscriber};
use queuebench_waiting::{DEADLINE, in_time, until};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::nats::server::Server;
use crate::nats::{group, open_publisher, options, publish, take};

async fn filled(config: NatsConfig, count: u64) -> Nats {
    let (queue, _sink, publisher) = open_publisher(config).await;
    publish(&publisher, 0..count).await;
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    queue
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn an_unacknowledged_message_is_redelivered_only_after_the_ack_wait() {
    let server = Server::start("");
    let queue = filled(NatsConfig { ack_wait_ms: 1_000, ..server.config("WAIT") }, 1).await;
    // The server's wait begins later than this.
    let begin = Instant::now();
    let mut subscriber = queue.subscriber(options(10)).await.unwrap();
    drop(subscriber.recv().await.unwrap());
    let again = in_time("the second delivery", subscriber.recv()).await.unwrap();
    assert_eq!(again.message().payload, "message 0");
    assert_eq!(again.attempt(), Some(2));
    assert!(begin.elapsed() >= Duration::from_millis(900), "{:?}", begin.elapsed());
    assert_eq!(queue.statistics().nacked, 1, "a dropped delivery counts as given back");
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_message_that_is_given_back_comes_again_after_its_delay() {
    let server = Server::start("");
    let queue = filled(NatsConfig { ack_wait_ms: 600_000, ..server.config("DELAY") }, 3).await;
    let mut subscriber = queue.subscriber(options(10)).await.unwrap();
    let first = subscriber.recv().await.unwrap();
    assert_eq!(take(&mut subscriber, 2).await, ["message 1", "message 2"]);
    let begin = Instant::now();
    first.nack(Duration::from_millis(500)).await.unwrap();
    let again = in_time("the second delivery", subscriber.recv()).await.unwrap();
    assert_eq!(again.attempt(), Some(2));
    assert!(begin.elapsed() >= Duration::from_millis(450), "{:?}", begin.elapsed());
    again.ack().await.unwrap();
    let statistics = queue.statistics();
    assert_eq!((statistics.delivered, statistics.redelivered), (4, 1));
    assert_eq!((statistics.acked, statistics.nacked), (3, 1));
}

/// Messages in progress and prefetched messages are not redelivered, however long the consumer takes. The client
/// races the server's clock for that.
#[tokio::test]
#[ignore = "needs NATS and a calm machine"]
async fn timed_a_message_in_progress_is_not_redelivered_after_the_ack_wait() {
    let server = Server::start("");
    let queue = filled(NatsConfig { ack_wait_ms: 1_000, ..server.config("LONG") }, 40).await;
    let mut slow = queue.subscriber(options(40)).await.unwrap();
    let in_work = slow.recv().await.unwrap();
    all_sent(&queue).await;
    let mut other = queue.subscriber(options(40)).await.unwrap();
    let again = tokio::time::timeout(Duration::from_millis(2_250), other.recv()).await;
    assert!(again.is_err(), "message {:?} came to another consumer", again.unwrap().unwrap().message().id);
    in_work.ack().await.unwrap();
    let rest: Vec<String> = (1..40).map(|n| format!("message {n}")).collect();
    assert_eq!(take(&mut slow, 39).await, rest);
    assert_eq!(queue.statistics().redelivered, 0);
    queue.close(DEADLINE).await.unwrap();
}

/// A dropped subscriber releases its prefetched messages at once, not after the ack wait.
#[tokio::test]
#[ignore = "needs NATS"]
async fn prefetched_messages_return_when_their_subscriber_goes() {
    let server = Server::start("");
    let queue = filled(NatsConfig { ack_wait_ms: 600_000, ..server.config("RETURN") }, 1_000).await;
    let mut first = queue.subscriber(options(1_000)).await.unwrap();
    let one = first.recv().await.unwrap();
    one.ack().await.unwrap();
    all_sent(&queue).await;
    all_arrived(&queue).await;
    drop(first);
    let mut second = queue.subscriber(options(1_000)).await.unwrap();
    let rest: BTreeSet<String> = take(&mut second, 999).await.into_iter().collect();
    assert_eq!(rest.len(), 999);
    queue.close(DEADLINE).await.unwrap();
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn timed_messages_on_their_way_to_a_subscriber_that_goes_return_too() {
    let server = Server::start("");
    let queue = filled(NatsConfig { ack_wait_ms: 600_000, ..server.config("LEAVE") }, 1_000).await;
    for _ in 0..5 {
        // It goes after the first message, while the server still fills its request.
        take(&mut queue.subscriber(options(1_000)).await.unwrap(), 1).await;
    }
    let mut last = queue.subscriber(options(1_000)).await.unwrap();
    assert_eq!(BTreeSet::from_iter(take(&mut last, 995).await).len(), 995);
}

/// Tokio's cooperative budget allows about a hundred receives at a time, which must not limit the batch.
#[tokio::test]
#[ignore = "needs NATS"]
async fn a_batch_takes_all_buffered_messages() {
    let server = Server::start("");
    let queue = filled(server.config("WHOLE"), 1_000).await;
    let mut subscriber = queue.subscriber(options(1_000)).await.unwrap();
    subscriber.recv().await.unwrap().ack().await.unwrap();
    all_sent(&queue).await;
    all_arrived(&queue).await;
    let mut batch = Vec::new();
    assert_eq!(subscriber.recv_batch(1_000, &mut batch).await.unwrap(), 999);
}

/// Waits until the server has sent every message to a subscriber.
async fn all_sent(queue: &impl Queue) {
    until("all messages are sent", async || queue.depth().await.unwrap().ready == Some(0)).await;
}

/// Waits until the subscribers have received everything that the server has sent. They share a connection, so
/// a message sent to another group now arrives after all of it.
async fn all_arrived(queue: &impl Queue) {
    let mut other = queue.subscriber(group("other", 1)).await.unwrap();
    other.recv().await.unwrap().ack().await.unwrap();
}

/// A cancelled or failed call leaves the messages that it has collected for the next call.
#[tokio::test]
#[ignore = "needs NATS"]
async fn a_cancelled_batch_is_returned_by_the_next_call() {
    let server = Server::start("");
    let _owner = filled(server.config("BATCH"), 2).await;
    let queue = SingleQueue::from(Nats::open(server.config("BATCH")).await.unwrap());
    let mut subscriber = queue.subscriber(options(10)).await.unwrap();
    subscriber.recv().await.unwrap().ack().await.unwrap();
    all_sent(&queue).await;
    // Deletes the consumer and leaves the stream; the subscriber hears of it right behind the second message.
    queue.remove().await.unwrap();
    all_arrived(&queue).await;
    let mut taken = Vec::new();
    let _ = subscriber.recv_batch(10, &mut taken).now_or_never();
    if taken.is_empty() {
        subscriber.recv_batch(10, &mut taken).await.unwrap();
    }
    assert_eq!(taken[0].message().payload, "message 1");
    let ended = in_time("a message", subscriber.recv()).await;
    assert!(ended.is_err(), "the consumer is gone");
}

/// Acknowledging on receipt takes a round trip here. If the call is cancelled, the next one returns the message.
#[tokio::test]
#[ignore = "needs NATS"]
async fn a_message_is_not_lost_while_its_receipt_is_acknowledged() {
    let server = Server::start("");
    let work_queue = NatsConfig { retention: NatsRetention::WorkQueue, ..server.config("GIVENUP") };
    let queue = filled(NatsConfig { confirm_acks: true, ..work_queue }, 20).await;
    let on_receipt = SubscribeOptions { acknowledge: Acknowledge::OnReceive, ..options(20) };
    let mut subscriber = queue.subscriber(on_receipt).await.unwrap();
    for n in 0..20 {
        assert!(subscriber.recv().now_or_never().is_none());
        let delivery = in_time("a message", subscriber.recv()).await;
        assert_eq!(delivery.unwrap().message().payload, format!("message {n}"));
    }
    assert_eq!(queue.statistics().acked, 20);
}

/// A subscriber never has more than `prefetch` messages, buffered or delivered.
#[tokio::test]
#[ignore = "needs NATS"]
async fn prefetch_bounds_what_the_server_hands_over() {
    let server = Server::start("");
    let queue = filled(server.config("BOUND"), 100).await;
    let mut subscriber = queue.subscriber(options(10)).await.unwrap();
    let mut held = Vec::new();
    while held.len() < 10 {
        subscriber.recv_batch(100, &mut held).await.unwrap();
    }
    assert_eq!(held.len(), 10);
    let more = tokio::time::timeout(Duration::from_millis(600), subscriber.recv()).await;
    assert!(more.is_err(), "an eleventh message came");
    let depth = queue.depth().await.unwrap();
    assert_eq!((depth.ready, depth.unacknowledged), (Some(90), Some(10)));
    for delivery in held.drain(..) {
        delivery.ack().await.unwrap();
    }
    assert_eq!(take(&mut subscriber, 90).await.len(), 90);
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn an_acknowledgement_can_be_confirmed() {
    let server = Server::start("");
    let queue = filled(NatsConfig { confirm_acks: true, ..server.config("CONFIRM") }, 20).await;
    let mut subscriber = queue.subscriber(options(20)).await.unwrap();
    for left in (0..20).rev() {
        subscriber.recv().await.unwrap().ack().await.unwrap();
        // Confirmed, so the server has counted it: no need to ask twice.
        let depth = queue.depth().await.unwrap();
        assert_eq!(depth.total(), Some(left));
    }
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn acknowledging_on_receipt_leaves_nothing_to_answer() {
    let server = Server::start("");
    for (stream, retention) in [("RECEIPT", NatsRetention::Limits), ("RECEIPTWQ", NatsRetention::WorkQueue)] {
        let queue = filled(NatsConfig { retention, ack_wait_ms: 600_000, ..server.config(stream) }, 50).await;
        let on_receipt = SubscribeOptions { acknowledge: Acknowledge::OnReceive, ..options(10) };
        let mut subscriber = queue.subscriber(on_receipt).await.unwrap();
        for n in 0..50 {
            let delivery = subscriber.recv().await.unwrap();
            assert_eq!(delivery.message().payload, format!("message {n}"));
            drop(delivery);
        }
        // The server would deliver again what it still counts.
        until(stream, async || queue.depth().await.unwrap().total() == Some(0)).await;
        assert_eq!(queue.statistics().acked, 50);
        queue.close(DEADLINE).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_deleted_consumer_is_an_error_not_a_silence() {
    let server = Server::start("");
    let queue = filled(server.config("GONE"), 1).await;
    let mut subscriber = queue.subscriber(options(10)).await.unwrap();
    assert_eq!(take(&mut subscriber, 1).await.len(), 1);
    let waiting = tokio::spawn(async move { subscriber.recv().await.map(drop) });
    queue.remove().await.unwrap();
    let ended = in_time("the subscriber ends", waiting).await.unwrap();
    assert!(ended.is_err());
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_carriage_return_in_another_clients_header_does_not_stop_the_subscriber() {
    let server = Server::start("");
    let queue = Nats::open(server.config("FOREIGN")).await.unwrap();
    let mut subscriber = queue.subscriber(options(10)).await.unwrap();
    // Our own publishers refuse such a header, so this speaks the protocol itself.
    let headers = "NATS/1.0\r\nnote: one\rtwo\r\n\r\n";
    let (head, whole) = (headers.len(), headers.len() + "body".len());
    let sent =
        format!("CONNECT {{\"headers\":true}}\r\nHPUB test.FOREIGN {head} {whole}\r\n{headers}body\r\n");
    let mut other = TcpStream::connect(("127.0.0.1", server.port)).await.unwrap();
    other.write_all(sent.as_bytes()).await.unwrap();
    assert_eq!(take(&mut subscriber, 1).await, ["body"]);
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_backlog_of_large_messages_does_not_overflow_the_connection() {
    let server = Server::start("");
    let (queue, _sink, publisher) = open_publisher(server.config("LARGE")).await;
    // Twice the server's `max_pending`, which the prefetch alone would let it send at once.
    let large = queuebench_queue::message::Message::new(vec![b'x'; 512 * 1024]);
    for number in 0..256 {
        let _pending = publisher.publish(large.clone(), queuebench_queue::Token(number)).await.unwrap();
        assert_eq!(publisher.flush(DEADLINE).await, 0);
    }
    let mut subscriber = queue.subscriber(options(4_096)).await.unwrap();
    take(&mut subscriber, 1).await;
    // This stops the client's only thread, so nothing reads the socket.
    std::thread::sleep(Duration::from_secs(1));
    take(&mut subscriber, 255).await;

    let statistics = queue.statistics();
    assert_eq!((statistics.reconnects, statistics.redelivered), (0, 0));
    assert_eq!(queue.client_errors().most_frequent(), None);
}
