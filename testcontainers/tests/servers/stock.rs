//! Stock servers beside those that their makers' instructions start.

use std::collections::BTreeMap;

use queuebench_testcontainers::{Needs, Running, Server, StartOptions, Via, start};
use queuebench_waiting::DEADLINE;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use crate::common::options;

/// The first two columns of each row.
async fn query(server: &Running, sql: &str) -> BTreeMap<String, String> {
    let url = server.address_with_login();
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
    tokio::spawn(connection);
    let pair = |message| match message {
        SimpleQueryMessage::Row(row) => Some((row.get(0)?.to_owned(), row.get(1)?.to_owned())),
        _ => None,
    };
    client.simple_query(sql).await.unwrap().into_iter().filter_map(pair).collect()
}

async fn postgres_has_the_settings_of_initdb(via: Via) {
    let mut needs = Needs::default();
    needs.setup.is_stock = true;
    needs.setup.settings.insert("max_connections".to_owned(), "77".to_owned());
    let server =
        start("postgres".parse::<Server>().unwrap(), StartOptions { needs, ..options(via) }).await.unwrap();

    let stems_and_folds = "SELECT to_tsvector('running shoes') @@ to_tsquery('shoe'), 'É' ILIKE 'é'";
    assert_eq!(query(&server, stems_and_folds).await, [("t".to_owned(), "t".to_owned())].into());
    // All else has the default, or the value that `initdb` wrote.
    let ours = "SELECT name, setting FROM pg_settings \
        WHERE sourcefile <> current_setting('data_directory') || '/postgresql.conf' AND setting <> boot_val";
    let ours = query(&server, ours).await;
    let names: Vec<_> = ours.keys().filter(|name| !name.ends_with("_file")).collect();
    assert_eq!(
        names,
        ["cluster_name", "listen_addresses", "max_connections", "port", "unix_socket_directories"]
    );
    assert_eq!(ours["max_connections"], "77");
    server.stop(DEADLINE).await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_stock_postgres_has_the_settings_of_initdb() {
    postgres_has_the_settings_of_initdb(Via::Native).await;
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn long_check_stock_servers_start_in_containers() {
    postgres_has_the_settings_of_initdb(Via::Docker).await;
    let mut needs = Needs::default();
    needs.setup.is_stock = true;
    let redis = start("redis".parse::<Server>().unwrap(), StartOptions { needs, ..options(Via::Docker) })
        .await
        .unwrap();
    redis.stop(DEADLINE).await.unwrap();
}
