//! What claims cost the server, by its own counts.

use std::time::{Duration, Instant};

use queuebench_queue::message::Message;
use queuebench_queue::postgres::Postgres;
use queuebench_queue::{Delivery as _, Outcome, Producer, Queue as _, Subscriber as _};
use queuebench_waiting::{in_time, until};
use serde_json::json;
use tokio::task::JoinSet;
use tokio_postgres::Client;

use super::{administrator, server_with_quick_logins};
use crate::common::{open, options};

/// Logs each `UPDATE` of the table, with the index pages that it read.
const LOG_CLAIMS: &str = "
    ALTER TABLE t SET (autovacuum_enabled = false);
    CREATE TABLE claims (number serial, pages bigint);
    CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS $$
    DECLARE pages bigint := pg_stat_get_xact_blocks_fetched('t_pkey'::regclass);
    BEGIN
        IF TG_WHEN = 'BEFORE' THEN PERFORM set_config('test.pages', pages::text, true);
        ELSE INSERT INTO claims (pages) VALUES (pages - current_setting('test.pages')::bigint);
        END IF;
        RETURN NULL;
    END $$;
    CREATE TRIGGER first BEFORE UPDATE ON t EXECUTE FUNCTION log();
    CREATE TRIGGER last AFTER UPDATE ON t EXECUTE FUNCTION log()";

async fn insert(client: &Client, payload: &str, count: u32) {
    let rows = format!("SELECT '', '', '', '{payload}' FROM generate_series(1, {count})");
    client
        .batch_execute(&format!("INSERT INTO t (key, id, headers, payload) {rows}; NOTIFY t"))
        .await
        .unwrap();
}

async fn number(client: &Client, query: &str) -> u64 {
    client.query_one(query, &[]).await.unwrap().get::<_, i64>(0).try_into().unwrap()
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_new_row_wakes_one_consumer() {
    const CONSUMERS: u64 = 16;
    const MESSAGES: u64 = 100;
    let server = server_with_quick_logins().await;
    let queue = open::<Postgres>(server.address(), &json!({ "table": "t" })).await.unwrap();
    let client = administrator(&server).await;
    client.batch_execute(LOG_CLAIMS).await.unwrap();
    let (started, mut consumers) = (Instant::now(), JoinSet::new());
    let (done, mut receipts) = tokio::sync::mpsc::channel(1);
    let leaving = queue.subscriber(options(10)).await.unwrap();
    for _ in 0..CONSUMERS {
        let (mut subscriber, done) = (queue.subscriber(options(10)).await.unwrap(), done.clone());
        consumers.spawn(async move {
            while let Ok(delivery) = subscriber.recv().await {
                done.send(delivery.ack().await).await.unwrap();
            }
        });
    }
    drop(leaving);
    let producer = Producer::open(&queue, 1).await.unwrap();
    for _ in 0..MESSAGES {
        assert_eq!(producer.publish(Message::new("x")).await.unwrap().await, Outcome::Acknowledged);
        in_time("a message", receipts.recv()).await.unwrap().unwrap();
    }

    // One claim follows the notification, and one goes with the acknowledgement. Each consumer also looks once a second.
    let claims = number(&client, "SELECT count(*) FROM claims").await;
    assert!(claims <= 2 * MESSAGES + (CONSUMERS + 1) * (started.elapsed().as_secs() + 3), "{claims} claims");
    let listeners = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'LISTEN%'";
    until("another consumer listens after the first has left", async || {
        number(&client, listeners).await == 1
    })
    .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn claims_skip_dead_rows_but_no_row_that_commits_late() {
    let server = server_with_quick_logins().await;
    let queue = open::<Postgres>(server.address(), &json!({ "table": "t" })).await.unwrap();
    let (client, slow) = (administrator(&server).await, administrator(&server).await);
    client.batch_execute(LOG_CLAIMS).await.unwrap();
    // Their entries fill over a hundred pages of the index.
    insert(&client, "dead", 40_000).await;
    client.batch_execute("DELETE FROM t").await.unwrap();
    let mut subscriber = queue.subscriber(options(1)).await.unwrap();
    let mut expect = async |payload: &str| {
        let delivery = in_time(payload, subscriber.recv()).await.unwrap();
        assert_eq!(delivery.message().payload, payload);
        delivery.ack().await.unwrap();
    };

    let pages = "SELECT max(pages) FROM (SELECT pages FROM claims ORDER BY number DESC LIMIT 3) latest";
    until("claims begin behind the dead rows", async || {
        insert(&client, "new", 1).await;
        expect("new").await;
        number(&client, pages).await < 30
    })
    .await;

    slow.batch_execute("BEGIN").await.unwrap();
    insert(&slow, "late", 1).await;
    // The transaction stays open for several surveys.
    let opened = Instant::now();
    while opened.elapsed() < Duration::from_millis(1_200) {
        insert(&client, "new", 1).await;
        expect("new").await;
    }
    insert(&slow, "later", 1).await;
    slow.batch_execute("COMMIT").await.unwrap();
    expect("late").await;
    expect("later").await;

    let put_back = "INSERT INTO t (seq, key, id, headers, payload) OVERRIDING SYSTEM VALUE VALUES (1, '', '', '', 'old')";
    client.batch_execute(put_back).await.unwrap();
    expect("old").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn claims_skip_no_number_that_a_session_has_cached() {
    let server = server_with_quick_logins().await;
    let queue = open::<Postgres>(server.address(), &json!({ "table": "t" })).await.unwrap();
    let (low, high) = (administrator(&server).await, administrator(&server).await);
    low.batch_execute("ALTER TABLE t ALTER seq SET CACHE 1000000").await.unwrap();
    let mut subscriber = queue.subscriber(options(1)).await.unwrap();
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(2) {
        insert(&low, "low", 1).await;
        insert(&high, "high", 1).await;
        for payload in ["low", "high"] {
            let delivery = in_time("a message", subscriber.recv()).await.unwrap();
            assert_eq!(delivery.message().payload, payload);
            delivery.ack().await.unwrap();
        }
        // A survey of the empty table could move the floor to the higher range.
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}
