//! PostgreSQL.

use queuebench_queue::message::Message;
use queuebench_queue::postgres::Postgres;
use queuebench_queue::{
    Delivery, Durability, Outcome, Producer, Queue, QueueError, RejectReason, Subscriber,
};
use queuebench_testcontainers::Running;
use queuebench_waiting::{DEADLINE, until};
use serde_json::json;

use crate::common::{Queues, open, options, server, speaks_tls};
use crate::refusals::{self, refuses};

mod claims;
mod variants;

async fn conforms(server: &Running, acknowledge: &str, partitions: u64) {
    let settings = json!({ "acknowledge": acknowledge, "partitions": partitions });
    let storage = open::<Postgres>(server.address(), &settings).await.unwrap().storage().await;
    assert!(storage.unwrap().unwrap().bytes >= partitions * 8_192, "each partition has an index");
    let mut tables = Queues::<Postgres>::new(server.address(), settings);
    tables.capabilities.groups = false;
    tables.conform(server).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn long_check_a_partitioned_table_that_marks_its_rows_conforms() {
    conforms(&server_with_quick_logins().await, "mark", 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn postgres_conforms_and_keeps_what_it_acknowledged_when_it_is_killed() {
    let server = server_with_quick_logins().await;
    conforms(&server, "delete", 1).await;
    speaks_tls::<Postgres>(&server, true).await;
    let with =
        |client| refuses::<Postgres>(server.address(), refusals::Postgres, json!({ "client": client }));
    tokio::join!(with("tuned"), with("stock"));
    // Its children are in process groups of their own, but are paused too.
    server.pause().await.unwrap();
}

/// The durability class is a setting of the server, so the test reads it back from the server.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_server_itself_says_which_durability_it_keeps() {
    for durability in [Durability::ProcessCrash, Durability::PowerLoss] {
        let server = server("postgres", durability).await;

        match open::<Postgres>(server.address(), &json!({ "durability": "power-loss" })).await {
            Ok(queue) => {
                assert_eq!(durability, Durability::PowerLoss);
                assert_eq!(queue.effective_settings().await.unwrap()["fsync"], "on");
            }
            Err(error) => {
                assert_eq!(durability, Durability::ProcessCrash);
                assert!(matches!(error, QueueError::Setting { setting: "durability", .. }), "{error}");
            }
        }
        server.stop(DEADLINE).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_consumer_that_began_on_an_empty_table_does_not_scan_all_of_it() {
    const COUNT: i64 = 100;
    let server = server_with_quick_logins().await;
    let queue = open::<Postgres>(server.address(), &json!({})).await.unwrap();
    let mut subscriber = queue.subscriber(options(500)).await.unwrap();
    let producer = Producer::open(&queue, 1).await.unwrap();
    for _ in 0..COUNT {
        assert_eq!(producer.publish(Message::new("x")).await.unwrap().await, Outcome::Acknowledged);
        subscriber.recv().await.unwrap().ack().await.unwrap();
    }
    queue.close(DEADLINE).await.unwrap();

    let client = administrator(&server).await;
    let query = "SELECT seq_scan FROM pg_stat_user_tables WHERE n_tup_del = $1";
    let counted = async || client.query_opt(query, &[&COUNT]).await.unwrap();
    let scans: i64 = until("the server counts the deletes", counted).await.get(0);
    assert!(scans < 10, "{scans} scans");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn every_kind_of_password_logs_in_and_a_wrong_one_does_not() {
    let server = server("postgres", Durability::ProcessCrash).await;
    let client = administrator(&server).await;
    let methods = client.query("SELECT DISTINCT auth_method FROM pg_hba_file_rules", &[]).await.unwrap();
    let methods: Vec<&str> = methods.iter().map(|row| row.get(0)).collect();
    assert_eq!(methods, ["scram-sha-256"], "we start it closed, also on a socket and for replication");
    let password = server.credentials().password.unwrap();
    assert!(!format!("{:?}", server.facts()).contains(&password), "the record has these facts");
    let file: String = client.query_one("SHOW hba_file", &[]).await.unwrap().get(0);
    let users =
        [("plain", "password", "md5"), ("old", "md5", "md5"), ("new", "scram-sha-256", "scram-sha-256")];
    for (user, _, hash) in users {
        let create =
            format!("SET password_encryption = '{hash}'; CREATE USER \"{user}\" SUPERUSER PASSWORD 'pä ss'");
        client.batch_execute(&create).await.unwrap();
    }
    let rules = users.map(|(user, method, _)| format!("('host all {user} all {method}')")).join(",");
    client
        .batch_execute(&format!("COPY (VALUES {rules}) TO '{file}'; SELECT pg_reload_conf()"))
        .await
        .unwrap();
    let log_in = async |user: &str, password: Option<&str>| {
        let opened = open::<Postgres>(server.address(), &json!({ "user": user, "password": password })).await;
        opened.map(drop).map_err(|error| error.to_string())
    };
    until("the server reads its new rules", async || log_in("postgres", Some(&password)).await.is_err())
        .await;

    for (user, ..) in users {
        assert_eq!(log_in(user, Some("pä ss")).await, Ok(()), "{user}");
        for wrong in [Some("pass"), None] {
            let refused = log_in(user, wrong).await.unwrap_err();
            assert!(refused.contains("refused the log-in"), "{user}: {refused}");
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_refused_statement_and_a_closed_connection_cost_no_later_message() {
    let server = server_with_quick_logins().await;
    let queue = open::<Postgres>(server.address(), &json!({ "table": "t" })).await.unwrap();
    let producer = Producer::open(&queue, 1).await.unwrap();
    let publish = async |message| producer.publish(message).await.unwrap().await;
    // A text field cannot hold a zero byte.
    assert_eq!(publish(Message::new("x").with_id("\0")).await, Outcome::Rejected(RejectReason::Refused));
    assert_eq!(publish(Message::new("first").with_id("ü").with_key("k")).await, Outcome::Acknowledged);

    let client = administrator(&server).await;
    let deadline_ms = DEADLINE.as_millis();
    let close = format!(
        "SELECT pg_terminate_backend(pid, {deadline_ms}) FROM pg_stat_activity WHERE application_name = 'queuebench'"
    );
    client.batch_execute(&close).await.unwrap();
    assert_eq!(queue.depth().await.unwrap().ready, Some(1));
    assert_eq!(publish(Message::new("second")).await, Outcome::Acknowledged);

    let rows = client.query("SELECT id, key, payload FROM t ORDER BY seq", &[]).await.unwrap();
    let rows: Vec<(&str, &[u8], &[u8])> =
        rows.iter().map(|row| (row.get(0), row.get(1), row.get(2))).collect();
    assert_eq!(rows, [("ü", &b"k"[..], &b"first"[..]), ("", b"", b"second")]);
}

/// It asks for no password. Hashing one for each connection costs an unoptimised client more than all else in a test.
pub(crate) async fn server_with_quick_logins() -> Running {
    let server = server("postgres", Durability::ProcessCrash).await;
    let client = administrator(&server).await;
    let file: String = client.query_one("SHOW hba_file", &[]).await.unwrap().get(0);
    std::fs::write(file, "host all all 127.0.0.1/32 trust\n").unwrap();
    client.batch_execute("SELECT pg_reload_conf()").await.unwrap();
    server
}

/// A client that is not ours.
pub(crate) async fn administrator(server: &Running) -> tokio_postgres::Client {
    let url = server.address_with_login();
    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}
