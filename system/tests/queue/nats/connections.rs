//! Publishers that share more than one connection.

use queuebench_queue::nats::{Nats, NatsConfig};
use queuebench_queue::{Outcome, Publisher, Queue};
use queuebench_waiting::{DEADLINE, in_time};

use crate::nats::server::Server;
use crate::nats::sink::Sink;
use crate::nats::{options, publish, take};

/// Three publishers on two connections, before and after the server's death: each has the outcomes of its own
/// messages, and its messages keep their order.
#[tokio::test]
#[ignore = "needs NATS"]
async fn publishers_share_connections_round_robin_and_get_their_own_outcomes() {
    const EACH: u64 = 400;
    let mut server = Server::start("");
    let config = NatsConfig { connections: 2, max_in_flight: 32, ..server.config_across_restarts("SEVERAL") };
    let queue = Nats::open(config).await.unwrap();
    let mut publishers = Vec::new();
    for _ in 0..3 {
        let sink = Sink::new();
        publishers.push((queue.publisher(sink.clone()).await.unwrap(), sink));
    }
    for half in 0..2 {
        if half == 1 {
            server.kill();
            server.run();
        }
        let sending = publishers.iter().zip(0..).map(|((publisher, _), number)| {
            let first = number * EACH + half * EACH / 2;
            publish(publisher, first..first + EACH / 2)
        });
        in_time("the window of a connection opens again", futures_util::future::join_all(sending)).await;
    }
    for ((publisher, sink), number) in publishers.iter().zip(0..) {
        assert_eq!(publisher.flush(DEADLINE).await, 0);
        let outcomes = sink.all();
        assert!(outcomes.keys().copied().eq(number * EACH..(number + 1) * EACH), "{:?}", outcomes.keys());
        assert!(outcomes.values().all(|outcome| *outcome == Outcome::Acknowledged), "{outcomes:?}");
    }
    let received = server.received_from("queuebench-publish");
    assert!(received.len() == 2 && received.iter().all(|count| *count >= EACH / 2), "{received:?}");

    let mut subscriber = queue.subscriber(options(100)).await.unwrap();
    let payloads = take(&mut subscriber, 3 * usize::try_from(EACH).unwrap()).await;
    for number in 0..3 {
        let own = number * EACH..(number + 1) * EACH;
        let expected: Vec<_> = own.map(|n| format!("message {n}")).collect();
        let arrived: Vec<_> = payloads.iter().filter(|payload| expected.contains(payload)).cloned().collect();
        assert_eq!(arrived, expected);
    }
}
