//! Redis.

use queuebench_queue::message::Message;
use queuebench_queue::redis::Redis;
use queuebench_queue::{
    Delivery, Durability, Outcome, Producer, Queue, QueueError, RejectReason, Subscriber,
};
use queuebench_waiting::{DEADLINE, in_time, until};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use crate::common::{Queues, open, options, server, speaks_tls};
use crate::refusals::{self, refuses};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis"]
async fn redis_conforms_and_keeps_what_it_acknowledged_when_it_is_killed() {
    let server = server("redis", Durability::ProcessCrash).await;
    Queues::<Redis>::new(server.address(), json!({})).conform(&server).await;
    speaks_tls::<Redis>(&server, false).await;
    refuses::<Redis>(server.address(), refusals::REDIS, json!({})).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis"]
async fn the_stock_client_conforms() {
    let server = server("redis", Durability::ProcessCrash).await;
    let settings = json!({ "client": "stock" });
    Queues::<Redis>::new(server.address(), settings).conform(&server).await;
    refuses::<Redis>(server.address(), refusals::REDIS, json!({ "client": "stock" })).await;
}

/// Sends an inline command on a new connection, and returns the first line of the reply.
async fn command(address: &str, line: &str) -> String {
    let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
    stream.write_all(format!("{line}\r\n").as_bytes()).await.unwrap();
    let mut reply = String::new();
    stream.read_line(&mut reply).await.unwrap();
    reply
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis"]
async fn a_server_at_its_memory_limit_rejects_the_message() {
    let server = server("redis", Durability::ProcessCrash).await;
    let queue = open::<Redis>(server.address(), &json!({})).await.unwrap();
    let producer = Producer::open(&queue, 1).await.unwrap();
    assert_eq!(command(server.address(), "CONFIG SET maxmemory 1").await, "+OK\r\n");
    let outcome = producer.publish(Message::new("x")).await.unwrap().await;
    assert_eq!(outcome, Outcome::Rejected(RejectReason::Full));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis"]
async fn clients_wait_while_a_restarted_server_loads_its_data() {
    let server = server("redis", Durability::ProcessCrash).await;
    let queue = open::<Redis>(server.address(), &json!({})).await.unwrap();
    let mut subscriber = queue.subscriber(options(1)).await.unwrap();
    let producer = Producer::open(&queue, 1).await.unwrap();
    // The server replays these writes for about a second, which spans several attempts of each client.
    assert_eq!(command(server.address(), "CONFIG SET auto-aof-rewrite-percentage 0").await, "+OK\r\n");
    for _ in 0..20 {
        let writes = r#"EVAL "for i = 1, 50000 do redis.call('INCR', 'n') end return 1" 0"#;
        assert_eq!(command(server.address(), writes).await, ":1\r\n");
    }
    server.kill().await.unwrap();

    let publish = async {
        // Only a message that meets the dead connection has no clear outcome.
        loop {
            match producer.publish(Message::new("after")).await.unwrap().await {
                Outcome::Unknown(_) => {}
                outcome => return outcome,
            }
        }
    };
    let all = async { tokio::join!(server.restart(), publish, subscriber.recv()) };
    let (restarted, outcome, delivery) = in_time("the server and both clients are back", all).await;

    restarted.unwrap();
    assert_eq!(outcome, Outcome::Acknowledged);
    assert_eq!(delivery.unwrap().message().payload, "after");
    server.stop(DEADLINE).await.unwrap();
}

/// Redis 7.2 comes back from a restart with too low a count of the entries that a group has read.
#[tokio::test]
#[ignore = "needs Redis"]
async fn a_group_at_the_end_of_its_stream_has_no_depth_whatever_its_lag() {
    let server = server("redis", Durability::ProcessCrash).await;
    let queue = open::<Redis>(server.address(), &json!({ "stream": "s", "trim": false })).await.unwrap();
    drop(queue.subscriber(options(1)).await.unwrap());
    let at_end = "for i = 1, 3 do redis.call('XADD', 's', '*', 'f', 'v') end \
                  return redis.call('XGROUP', 'SETID', 's', 'g', '$', 'ENTRIESREAD', '1')";
    assert_eq!(command(server.address(), &format!(r#"EVAL "{at_end}" 0"#)).await, "+OK\r\n");
    assert_eq!(queue.depth().await.unwrap().ready, Some(0));

    assert_eq!(command(server.address(), "XGROUP SETID s g 0").await, "+OK\r\n");
    assert_eq!(queue.depth().await.unwrap().ready, Some(3));
    server.stop(DEADLINE).await.unwrap();
}

/// The durability class is a setting of the server, so the test reads it back from the server.
#[tokio::test]
#[ignore = "needs Redis"]
async fn the_server_itself_says_which_durability_it_keeps() {
    for durability in [Durability::ProcessCrash, Durability::PowerLoss] {
        let server = server("redis", durability).await;

        let promised = open::<Redis>(server.address(), &json!({ "durability": "power-loss" })).await;
        let settings = match durability {
            Durability::PowerLoss => promised.unwrap().effective_settings().await.unwrap(),
            _ => {
                let error = promised.unwrap_err();
                assert!(matches!(error, QueueError::Setting { setting: "durability", .. }), "{error}");
                open::<Redis>(server.address(), &json!({})).await.unwrap().effective_settings().await.unwrap()
            }
        };
        let sync = if durability == Durability::PowerLoss { "always" } else { "no" };
        assert_eq!((settings["appendonly"].as_str(), settings["appendfsync"].as_str()), ("yes", sync));
        server.stop(DEADLINE).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn what_all_groups_have_processed_does_not_fill_the_server() {
    const COUNT: usize = 2_000;
    let server = server("redis", Durability::ProcessCrash).await;
    let queue = open::<Redis>(server.address(), &json!({ "stream": "trimmed" })).await.unwrap();
    let mut subscriber = queue.subscriber(options(500)).await.unwrap();
    let producer = Producer::open(&queue, COUNT).await.unwrap();
    let mut sent = Vec::new();
    for number in 0..COUNT {
        sent.push(producer.publish(Message::new(number.to_string())).await.unwrap());
    }
    for outcome in sent {
        assert_eq!(outcome.await, Outcome::Acknowledged);
    }
    for number in 0..COUNT {
        let delivery = subscriber.recv().await.unwrap();
        assert_eq!(delivery.message().payload, number.to_string());
        delivery.ack().await.unwrap();
    }
    // A queue without a group of its own reports the length of the stream.
    let onlooker =
        open::<Redis>(server.address(), &json!({ "stream": "trimmed", "trim": false })).await.unwrap();
    let is_trimmed = async || onlooker.depth().await.unwrap().ready.unwrap() < COUNT as u64 / 2;
    until("the stream is trimmed", is_trimmed).await;
    server.stop(DEADLINE).await.unwrap();
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn trimming_removes_more_than_one_call_can() {
    let server = server("redis", Durability::ProcessCrash).await;
    // A call now removes 100 entries, so one call a second would outlast the deadline.
    for line in [
        "CONFIG SET stream-node-max-entries 1",
        r#"EVAL "for i = 1, 30000 do redis.call('XADD', 's', '*', 'a', i) end return {ok = 'OK'}" 0"#,
        "XGROUP CREATE s g $",
    ] {
        assert_eq!(command(server.address(), line).await, "+OK\r\n");
    }
    let queue = open::<Redis>(server.address(), &json!({ "stream": "s" })).await.unwrap();
    until("the stream is trimmed", async || queue.depth().await.unwrap().ready == Some(0)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis"]
async fn both_clients_follow_a_failover() {
    let first = server("redis", Durability::ProcessCrash).await;
    let second = server("redis", Durability::ProcessCrash).await;
    let (first, second) = (first.address(), second.address());
    assert_eq!(command(first, "CONFIG SET repl-diskless-sync-delay 0").await, "+OK\r\n");
    assert_eq!(command(second, &format!("REPLICAOF {}", first.replace(':', " "))).await, "+OK\r\n");
    for (client, old, new) in [("tuned", first, second), ("stock", second, first)] {
        let settings = json!({ "client": client, "stream": client, "durability": "volatile" });
        let queue = open::<Redis>(&format!("{first},{second}"), &settings).await.unwrap();
        let mut subscriber = queue.subscriber(options(1)).await.unwrap();
        let producer = Producer::open(&queue, 1).await.unwrap();
        let to_new = format!("FAILOVER TO {}", new.replace(':', " "));
        for (address, line) in [(old, to_new.as_str()), (new, "SET is-primary yes")] {
            until(line, async || command(address, line).await == "+OK\r\n").await;
        }
        let publish = async || producer.publish(Message::new("after")).await.unwrap().await;
        until(client, async || publish().await == Outcome::Acknowledged).await;
        in_time(client, subscriber.recv()).await.unwrap().ack().await.unwrap();
        queue.remove().await.unwrap();
        assert_eq!(command(new, &format!("EXISTS {client}")).await, ":0\r\n");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis"]
async fn the_message_of_a_dead_consumer_is_claimed_from_behind_many_that_are_in_work() {
    let server = server("redis", Durability::ProcessCrash).await;
    for client in ["tuned", "stock"] {
        let stream = format!("behind-{client}");
        let settings = json!({ "client": client, "stream": stream, "ack_wait_ms": 3_000 });
        let queue = open::<Redis>(server.address(), &settings).await.unwrap();
        let producer = Producer::open(&queue, 1).await.unwrap();
        let publish = async |text: &'static str| producer.publish(Message::new(text)).await.unwrap().await;
        let mut busy = queue.subscriber(options(30)).await.unwrap();
        let mut in_work = Vec::new();
        for _ in 0..30 {
            assert_eq!(publish("in work").await, Outcome::Acknowledged);
            in_work.push(busy.recv().await.unwrap());
        }
        assert_eq!(publish("abandoned").await, Outcome::Acknowledged);
        let read = format!("XREADGROUP GROUP g dead COUNT 1 STREAMS {stream} >");
        assert_eq!(command(server.address(), &read).await, "*1\r\n");

        // With room for one, a single `XAUTOCLAIM` sees only the first ten.
        let mut idle = queue.subscriber(options(1)).await.unwrap();
        let claimed = in_time("a message", idle.recv()).await.unwrap();
        assert_eq!(claimed.message().payload, "abandoned", "{client}");
    }
}
