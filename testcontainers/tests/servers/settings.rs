//! Servers that start with a team's own file and settings.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;

use queuebench_testcontainers::{Needs, Server, StartOptions, Via, start};
use queuebench_waiting::DEADLINE;

use crate::common::{assert_listens_on_loopback, options};

/// Starts a server with its file from `tests/production`, in which a listener and a folder stand for production.
/// Returns the settings as they were read back.
async fn applied(name: &str, via: Via, more: &[&str]) -> Result<BTreeMap<String, String>, String> {
    let (listener, folder) = (TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
    let text = fs::read_to_string(format!("{}/tests/production/{name}.conf", env!("CARGO_MANIFEST_DIR")))
        .unwrap()
        .replace("9999", &listener.local_addr().unwrap().port().to_string())
        .replace("prod.invalid", "127.0.0.1")
        .replace("/prod", folder.path().to_str().unwrap());
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    let (kind, mut needs) = (name.parse::<Server>().unwrap(), Needs::default());
    needs.setup.file = Some(file.path().to_owned());
    needs.setup.settings.extend(more.iter().map(|&key| (key.to_owned(), "1".to_owned())));
    let settings = needs.setup.settings_for(kind).unwrap().unwrap();

    let server =
        start(kind, StartOptions { needs, ..options(via) }).await.map_err(|error| error.to_string())?;
    let applied = settings.read_back(&server).await.map(|applied| applied.values);
    assert_listens_on_loopback(&server);
    server.stop(DEADLINE).await.unwrap();

    listener.set_nonblocking(true).unwrap();
    assert!(listener.accept().is_err(), "{name} connected to production");
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0, "{name} wrote into production's folder");
    applied
}

/// A server, a key of its file with the value, and a misspelt key.
async fn check(via: Via, [name, key, value, misspelt]: [&str; 4]) {
    let settings = applied(name, via, &[]).await;
    assert_eq!(settings.unwrap()[key], value);
    let error = applied(name, via, &[misspelt]).await.expect_err(misspelt);
    assert!(error.contains(misspelt) && error.lines().count() <= 8, "{error}");
}

const LIGHT: [[&str; 4]; 4] = [
    ["nats", "write_deadline", "5000000000", "jetstream_max"],
    ["redis", "io-threads", "2", "io-thraeds"],
    ["postgres", "work_mem", "8MB", "shared.buffers"],
    ["etcd", "snapshot-count", "5000", "snapshot-cuont"],
];
const HEAVY: [[&str; 4]; 2] =
    [["kafka", "num.io.threads", "3", "num.io.thraeds"], ["rabbitmq", "channel_max", "128", "chanel_max"]];

#[tokio::test]
#[ignore = "needs several brokers"]
async fn a_production_file_tunes_a_server_and_a_misspelt_key_is_named() {
    for case in LIGHT {
        check(Via::Native, case).await;
    }
}

#[tokio::test]
#[ignore = "needs Kafka and RabbitMQ"]
async fn long_check_the_same_holds_for_the_servers_that_start_slowly() {
    for case in HEAVY {
        check(Via::Native, case).await;
    }
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn long_check_the_same_holds_in_containers() {
    for case in LIGHT.into_iter().chain(HEAVY) {
        check(Via::Docker, case).await;
    }
}
