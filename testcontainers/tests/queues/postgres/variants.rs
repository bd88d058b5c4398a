//! The options: several groups, polling, pgmq and the stock client.

use std::time::Duration;

use queuebench_queue::conformance::{self, Capabilities, Factory, Requirements};
use queuebench_queue::guest::{discard, examine};
use queuebench_queue::message::Message;
use queuebench_queue::{
    Acknowledge, AnyQueue, Delivery as _, Outcome, Producer, Queue as _, QueueConfig, QueueError,
    RejectReason, SingleQueue, SubscribeOptions, Subscriber as _,
};
use queuebench_testcontainers::{Running, StartOptions, install_pgmq};
use queuebench_waiting::{DEADLINE, in_time, until};
use serde_json::{Value, json};

use super::{administrator, server_with_quick_logins};
use crate::common::{ack_wait_ms, options};

async fn server_with_pgmq() -> Running {
    let server = server_with_quick_logins().await;
    install_pgmq(&server, &StartOptions::default()).await.unwrap();
    server
}

fn config(server: &Running, mut settings: Value) -> QueueConfig {
    settings["address"] = server.address().into();
    settings["password"] = server.credentials().password.into();
    for limit in ["connect_timeout_ms", "answer_timeout_ms"] {
        settings[limit] = json!(DEADLINE.as_secs() * 1_000);
    }
    serde_json::from_value(json!({ "postgres": settings })).unwrap()
}

async fn count(server: &Running, query: &str) -> i64 {
    administrator(server).await.query_one(query, &[]).await.unwrap().get(0)
}

async fn publish(queue: &AnyQueue, count: usize) {
    let (producer, mut outcomes) = (Producer::open(queue, 100).await.unwrap(), Vec::new());
    for _ in 0..count {
        outcomes.push(producer.publish(Message::new("x")).await.unwrap());
    }
    for outcome in outcomes {
        assert_eq!(outcome.await, Outcome::Acknowledged);
    }
}

struct Variant<'a>(&'a Running, Value);

impl Factory for Variant<'_> {
    type Queue = AnyQueue;

    fn capabilities(&self) -> Capabilities {
        Capabilities::plain(DEADLINE)
    }

    async fn open(&self, wanted: Requirements) -> Result<AnyQueue, QueueError> {
        let mut settings = self.1.clone();
        settings["table"] = wanted.case.into();
        settings["ack_wait_ms"] = ack_wait_ms(wanted).into();
        settings["groups"] = 2.into();
        config(self.0, settings).open().await
    }
}

async fn conforms_and_leaves_no_table(server: &Running, settings: Value) {
    let restart = async || {
        server.kill().await.map_err(|error| error.to_string())?;
        server.restart().await.map_err(|error| error.to_string())
    };
    Box::pin(conformance::run_all_disturbed(&Variant(server, settings), restart)).await.assert_passed();
    assert_eq!(count(server, "SELECT count(*) FROM pg_tables WHERE tablename ~ '_g[01]'").await, 0);
}

/// Between them, these two have every option.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn every_option_conforms_and_leaves_no_table() {
    let server = server_with_pgmq().await;
    for settings in [
        json!({ "poll_interval_ms": 20, "partitions": 2, "acknowledge": "mark" }),
        json!({ "kind": "pgmq", "client": "stock" }),
    ] {
        conforms_and_leaves_no_table(&server, settings).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn long_check_the_options_conform_in_other_combinations() {
    let server = server_with_pgmq().await;
    for settings in [
        json!({ "poll_interval_ms": 20, "partitions": 2 }),
        json!({ "client": "stock" }),
        json!({ "kind": "pgmq" }),
        json!({ "kind": "pgmq", "client": "stock", "pool_size": 1, "acknowledge": "mark" }),
    ] {
        conforms_and_leaves_no_table(&server, settings).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn clients_agree_on_the_table_of_a_group() {
    let server = server_with_pgmq().await;
    for kind in ["table", "pgmq"] {
        let config = config(&server, json!({ "kind": kind, "groups": 2, "table": "qb--A\\b" }));
        let (one, other) = (config.clone().open().await.unwrap(), config.clone().open().await.unwrap());
        publish(&one, 1).await;
        let mut subscriber = one.subscriber(options(1)).await.unwrap();
        in_time("a message", subscriber.recv()).await.unwrap().ack().await.unwrap();
        one.close(DEADLINE).await.unwrap();

        other.declare_group("it's late").await.unwrap();
        let depths = [one.depth().await, other.depth().await].map(|depth| depth.unwrap().total());
        assert_eq!(depths, [Some(0), Some(1)], "{kind}");
        other.declare_group("g").await.unwrap();
        assert!(other.declare_group("third").await.unwrap_err().to_string().contains("raise `groups`"));

        // Only the creator removes them.
        other.remove().await.unwrap();
        let findings = async || examine(&config, |_| false).await.unwrap().remove(0);
        assert_eq!(findings().await.leftovers.unwrap().len(), 2, "{kind}");
        assert!(findings().await.obstacles.concat().contains("need new tables"));
        discard(&config, "qb-", &[]).await.unwrap();
        assert_eq!(findings().await.leftovers, Some(Vec::new()));
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_busy_consumer_leaves_new_rows_to_others_and_prefetches_from_a_backlog() {
    let server = server_with_quick_logins().await;
    for client in ["tuned", "stock"] {
        let queue = config(&server, json!({ "client": client, "table": client })).open().await.unwrap();
        let AnyQueue::Single(SingleQueue::Postgres(postgres)) = &queue else { panic!("{queue:?}") };
        postgres.set_concurrency(1);
        let mut busy = queue.subscriber(options(10)).await.unwrap();
        let mut receive = async || in_time(client, busy.recv()).await.unwrap();
        publish(&queue, 1).await;
        let in_work = receive().await;

        publish(&queue, 3).await;
        let mut idle = queue.subscriber(options(10)).await.unwrap();
        for _ in 0..3 {
            in_time(client, idle.recv()).await.unwrap().ack().await.unwrap();
        }
        drop(idle);

        publish(&queue, 30).await;
        in_work.ack().await.unwrap();
        receive().await.ack().await.unwrap();
        let mut held = Vec::new();
        while held.len() < 10 {
            held.push(receive().await);
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn publishers_notify_unless_consumers_poll() {
    let server = server_with_quick_logins().await;
    let url = server.address_with_login();
    for client in ["tuned", "stock"] {
        let (listener, mut connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
        let first = tokio::spawn(std::future::poll_fn(move |context| connection.poll_message(context)));
        listener.batch_execute("LISTEN polled; LISTEN notified").await.unwrap();
        for mut settings in
            [json!({ "table": "polled", "poll_interval_ms": 50 }), json!({ "table": "notified" })]
        {
            settings["client"] = client.into();
            publish(&config(&server, settings).open().await.unwrap(), 1).await;
        }
        let first = in_time("a notification", first).await.unwrap().unwrap().unwrap();
        assert!(
            matches!(&first, tokio_postgres::AsyncMessage::Notification(it) if it.channel() == "notified"),
            "{first:?}"
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_stock_client_commits_each_row_by_itself_and_renews_its_leases() {
    let server = server_with_quick_logins().await;
    let settings = json!({ "client": "stock", "table": "t", "acknowledge": "mark", "pool_size": 3 });
    let queue = config(&server, settings).open().await.unwrap();
    let client = administrator(&server).await;
    client.batch_execute("ALTER TABLE t ADD sender integer DEFAULT pg_backend_pid()").await.unwrap();
    publish(&queue, 30).await;
    let commits = async || -> i64 {
        client.query_one("SELECT count(DISTINCT xmin::text) FROM t", &[]).await.unwrap().get(0)
    };
    assert_eq!((commits().await, count(&server, "SELECT count(DISTINCT sender) FROM t").await), (30, 3));
    let producer = Producer::open(&queue, 1).await.unwrap();
    let refused = producer.publish(Message::new("x").with_id("\0")).await.unwrap();
    assert_eq!(refused.await, Outcome::Rejected(RejectReason::Refused));

    let mut subscriber = queue.subscriber(options(5)).await.unwrap();
    // Only a renewal changes several rows at once.
    until("the leases are renewed", async || commits().await <= 26).await;
    assert_eq!(queue.depth().await.unwrap().unacknowledged, Some(5));
    for _ in 0..30 {
        in_time("a message", subscriber.recv()).await.unwrap().ack().await.unwrap();
    }
    queue.close(DEADLINE).await.unwrap();
    assert_eq!(commits().await, 30);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn pgmq_deletes_or_archives_on_receipt() {
    let server = server_with_pgmq().await;
    for (acknowledge, archived) in [("delete", 0), ("mark", 1)] {
        let queue =
            config(&server, json!({ "kind": "pgmq", "acknowledge": acknowledge })).open().await.unwrap();
        publish(&queue, 1).await;
        let options = SubscribeOptions { acknowledge: Acknowledge::OnReceive, ..options(1) };
        let mut subscriber = queue.subscriber(options).await.unwrap();
        let delivery = in_time("a message", subscriber.recv()).await.unwrap();
        assert_eq!((delivery.attempt(), queue.depth().await.unwrap().total()), (Some(1), Some(0)));
        assert_eq!(count(&server, "SELECT count(*) FROM pgmq.a_queuebench").await, archived);
        assert!(queue.storage().await.unwrap().unwrap().bytes > 0);
        queue.close(Duration::ZERO).await.unwrap_err();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn pgmq_is_vacuumed_as_our_table_is() {
    let server = server_with_pgmq().await;
    for kind in ["table", "pgmq"] {
        config(&server, json!({ "kind": kind, "table": "t" })).open().await.unwrap();
    }
    let shared = "SELECT count(*) FROM pg_class ours, pg_class pgmq, unnest(pgmq.reloptions) AS setting \
        WHERE ours.relname = 't' AND pgmq.relname = 'q_t' AND setting = ANY (ours.reloptions)";
    assert_eq!(count(&server, shared).await, 2);
}
