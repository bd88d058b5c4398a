//! PostgreSQL as others set it up: behind a pooler, with TLS only, with few rights.

use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use queuebench_queue::client::{Client as _, QueueSpec};
use queuebench_queue::guest::{Findings, examine};
use queuebench_queue::message::Message;
use queuebench_queue::postgres::{Postgres, PostgresConfig};
use queuebench_queue::{ClientKind, Outcome, Producer, Queue as _, QueueConfig, conformance};
use queuebench_testcontainers::External;
use queuebench_waiting::DEADLINE;
use serde_json::json;

use crate::common::{Queues, open};
use crate::postgres::{administrator, server_with_quick_logins};

/// The settings that `--at postgres=URL` gives.
fn at(url: &str) -> PostgresConfig {
    let external = External::at_for("postgres".parse().unwrap(), url).unwrap();
    let mut settings = json!(Postgres::fresh(&QueueSpec::new("t", &external.address)));
    Postgres::admit(&mut settings, &external.credentials);
    for limit in ["connect_timeout_ms", "answer_timeout_ms"] {
        settings[limit] = json!(DEADLINE.as_secs() * 1_000);
    }
    serde_json::from_value(settings).unwrap()
}

/// Publishes one message with the stock client.
async fn publish_stock(config: PostgresConfig) -> Result<Outcome, queuebench_queue::QueueError> {
    let queue = Postgres::open(PostgresConfig { client: ClientKind::Stock, ..config }).await?;
    Ok(Producer::open(&queue, 1).await?.publish(Message::new("x")).await.unwrap().await)
}

async fn findings(url: &str) -> Findings {
    examine(&QueueConfig::Postgres(at(url).into()), |_| false).await.unwrap().remove(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn behind_a_pooler_it_conforms_and_leaves_nothing_in_the_session() {
    let server = server_with_quick_logins().await;
    let client = administrator(&server).await;
    client
        .batch_execute("ALTER ROLE postgres SET default_transaction_isolation = serializable")
        .await
        .unwrap();
    let pool = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    // With one session, every client inherits what another leaves.
    let config = format!(
        "[databases]\npostgres = user=postgres password={} host={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n\
         unix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 1\nmax_client_conn = 500\n{}",
        server.credentials().password.unwrap(),
        server.address().replace(':', " port="),
        pool.port(),
        if rustix::process::geteuid().is_root() { "user = nobody\n" } else { "" },
    );
    std::fs::write(&file, config).unwrap();
    let spawn = |program| {
        tokio::process::Command::new(program)
            .arg(file.path())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
    };
    let _pooler =
        spawn("pgbouncer").or_else(|_| spawn("/usr/sbin/pgbouncer")).expect("pgbouncer is installed");
    let pool = pool.to_string();
    let mut tables = Queues::<Postgres>::new(&pool, json!({  "durability": "volatile" }));
    tables.capabilities.groups = false;
    Box::pin(conformance::run_all(&tables)).await.assert_passed();

    let settings = "current_setting('transaction_isolation') || ' ' || current_setting('synchronous_commit')";
    for (address, is_pooled) in [(pool.as_str(), true), (server.address(), false)] {
        let url = server.backend().url(address, server.credentials().password.as_deref());
        assert_eq!(findings(&url).await.cautions.concat().contains("pooler"), is_pooled);
        let queue =
            open::<Postgres>(address, &json!({ "table": "t", "durability": "volatile" })).await.unwrap();
        client.batch_execute(&format!("ALTER TABLE t ADD seen text DEFAULT {settings}")).await.unwrap();
        let producer = Producer::open(&queue, 1).await.unwrap();
        assert_eq!(producer.publish(Message::new("x")).await.unwrap().await, Outcome::Acknowledged);
        assert_eq!(
            client.query_one("SELECT seen FROM t", &[]).await.unwrap().get::<_, &str>(0),
            "read committed off"
        );
        queue.remove().await.unwrap();
    }
    assert!(publish_stock(at(&pool)).await.unwrap_err().to_string().contains("this is a pooler"));
    let (later, connection) =
        tokio_postgres::connect(&format!("postgres://postgres@{pool}/postgres"), tokio_postgres::NoTls)
            .await
            .unwrap();
    tokio::spawn(connection);
    let inherited = format!(
        "SELECT concat_ws(' ', {settings}, current_setting('enable_seqscan'), \
         (SELECT count(*) FROM pg_prepared_statements), (SELECT count(*) FROM pg_listening_channels()))"
    );
    assert_eq!(
        later.query_typed(&inherited, &[]).await.unwrap()[0].get::<_, &str>(0),
        "serializable on on 0 0"
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_address_means_what_it_means_to_psql() {
    let server = server_with_quick_logins().await;
    let files = tempfile::tempdir().unwrap();
    let dir = files.path().display();
    for name in ["own", "other"] {
        let request = format!("req -new -x509 -nodes -subj /CN=localhost -out {name}.crt -keyout {name}.key");
        let made = Command::new("openssl")
            .args(request.split(' '))
            .current_dir(&files)
            .output()
            .expect("openssl is installed");
        assert!(made.status.success(), "{made:?}");
    }
    std::fs::set_permissions(files.path().join("own.key"), std::fs::Permissions::from_mode(0o600)).unwrap();
    let client = administrator(&server).await;
    let rules = "local all all trust\nhostnossl all postgres all trust\nhostssl all app all scram-sha-256\n";
    std::fs::write(client.query_one("SHOW hba_file", &[]).await.unwrap().get::<_, &str>(0), rules).unwrap();
    let statements = format!(
        "ALTER SYSTEM SET ssl = on; ALTER SYSTEM SET ssl_cert_file = '{dir}/own.crt'; \
         ALTER SYSTEM SET ssl_key_file = '{dir}/own.key'; ALTER SYSTEM SET unix_socket_directories = '{dir}'; \
          CREATE USER app PASSWORD 'word'; CREATE SCHEMA jobs AUTHORIZATION app; REVOKE CREATE ON SCHEMA public FROM PUBLIC"
    );
    for statement in statements.split(';') {
        client.batch_execute(statement).await.unwrap();
    }
    server.kill().await.unwrap();
    server.restart().await.unwrap();

    let port = server.address().rsplit(':').next().unwrap();
    let plain = format!("postgres://app:word@{}", server.address());
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let frozen_port = frozen.local_addr().unwrap().port();
    for (query, wanted) in [
        ("", "tls true"),
        ("sslmode=allow", "tls true"),
        ("sslmode=require&channel_binding=require", "tls true"),
        ("sslmode=disable", "no encryption"),
        ("user=postgres", "tls false"),
        ("user=postgres&channel_binding=require", "refused the log-in"),
        ("sslmode=verify-full", "certificate"),
        (&format!("sslmode=verify-ca&sslrootcert={dir}/own.crt"), "tls true"),
        (&format!("sslmode=require&sslrootcert={dir}/other.crt"), "certificate"),
        (&format!("sslmode=verify-full&sslrootcert={dir}/own.crt"), "not valid for name"),
        (
            &format!("sslmode=verify-full&sslrootcert={dir}/own.crt&host=localhost&hostaddr=127.0.0.1"),
            "tls true",
        ),
        (&format!("host={dir}"), "tls false"),
        // The timeout holds for the second host too, so this log-in computes nothing: it has no TLS and no password.
        (
            &format!(
                "host=127.0.0.1,127.0.0.1&port={frozen_port},{port}&connect_timeout=2&user=postgres&sslmode=disable&dbname=postgres"
            ),
            "tls false",
        ),
    ] {
        let config = at(&format!("{plain}?options=-csearch_path%3Djobs&{query}"));
        let said = match Postgres::open(config.clone()).await {
            Ok(queue) => format!("tls {}", queue.effective_settings().await.unwrap()["tls"]),
            Err(error) => error.to_string(),
        };
        assert!(said.contains(wanted), "{query}: {said}");
        if said.starts_with("tls") && !query.contains("channel_binding") {
            assert_eq!(publish_stock(config).await.unwrap(), Outcome::Acknowledged, "{query}");
        }
    }
    let client = administrator(&server).await;
    client.batch_execute("SELECT FROM jobs.t; CREATE PUBLICATION everything FOR ALL TABLES").await.unwrap();
    assert!(findings(server.address()).await.hazards.concat().contains("everything"));
    client.batch_execute("CREATE DATABASE app").await.unwrap();
    let found = findings(&format!("{plain}?options=-csearch_path%3Dpg_catalog&keepalives=1")).await;
    assert!(
        found
            .obstacles
            .concat()
            .contains("may not create tables in the schema `pg_catalog` of the database `app`"),
        "{found:?}"
    );
    assert!(found.cautions.concat().contains("`keepalives` has no effect"), "{found:?}");
}
