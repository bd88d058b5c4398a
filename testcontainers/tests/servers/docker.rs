//! Servers in containers.

use std::time::Duration;

use queuebench_testcontainers::{
    ContainerNetwork, Provisioner, Server, StartError, StartOptions, Via, start,
};
use queuebench_waiting::{DEADLINE, in_time};

use crate::common;
use crate::death::containers;

#[tokio::test]
#[ignore = "needs a container engine"]
async fn nats_in_a_container_survives_its_faults_with_its_data() {
    let nats = common::open(Server::Nats, common::options(Via::Docker)).await;
    assert_eq!(nats.provisioner(), Provisioner::Docker);
    assert!(nats.version().starts_with("2."), "{}", nats.version());
    assert!(nats.facts().image.is_some());
    common::survives_its_faults(&nats).await;
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn long_check_kafka_in_a_container_survives_its_faults_with_its_data() {
    let kafka = common::open(Server::Kafka, common::options(Via::Docker)).await;
    assert!(kafka.version().starts_with("4."), "{}", kafka.version());
    common::survives_its_faults(&kafka).await;
}

async fn published_ports_stay_the_same_and_on_loopback(backend: Server) {
    let options =
        StartOptions { container_network: ContainerNetwork::Published, ..common::options(Via::Docker) };
    let server = common::open(backend, options).await;
    assert!(server.address().starts_with("127.0.0.1:") && server.is_published());
    common::write(&server, "first").await;
    server.restart().await.unwrap();
    assert_eq!(common::read(&server).await, ["first"]);
    server.stop(DEADLINE).await.unwrap();
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn the_published_ports_of_nats_stay_the_same_and_on_loopback() {
    published_ports_stay_the_same_and_on_loopback(Server::Nats).await;
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn long_check_the_published_ports_of_kafka_stay_the_same_and_on_loopback() {
    published_ports_stay_the_same_and_on_loopback(Server::Kafka).await;
}

/// The error of a start that must fail, and that no container of it is left.
async fn fails(backend: Server, label: &str, options: StartOptions) -> StartError {
    let options = StartOptions { run_label: label.to_owned(), via: Via::Docker, ..options };
    let error = in_time("the start fails", Box::pin(start(backend, options))).await.unwrap_err();
    assert_eq!(containers(label).await, 0, "{error}");
    error
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn an_image_that_was_asked_for_and_is_not_there_is_an_error_also_with_auto() {
    // Nothing listens there, so the engine asks no public registry.
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let image = format!("{free}/queuebench/absent:0");
    let options = StartOptions { image: Some(image.clone()), ..common::options(Via::Docker) };
    let error = fails(Server::Nats, "absent-image", options.clone()).await;
    assert!(matches!(&error, StartError::Image { image: named, .. } if *named == image), "{error}");
    let options = StartOptions { via: Via::Auto, ..options };
    let error = start(Server::Nats, options).await.unwrap_err();
    assert!(matches!(error, StartError::Image { .. }), "{error}");
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn an_image_without_the_server_is_an_error_that_says_so() {
    let nats = common::open(Server::Nats, common::options(Via::Docker)).await;
    let image = nats.facts().image.clone();
    nats.stop(DEADLINE).await.unwrap();
    let options = StartOptions { image, ..common::options(Via::Docker) };
    let error = fails(Server::Kafka, "wrong-image", options).await;
    assert!(matches!(error, StartError::Exited { provisioner: Provisioner::Docker, .. }), "{error}");
    assert!(error.to_string().contains("/bin/sh"), "{error}");
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn a_container_that_ends_is_quoted() {
    // Its data directory is another cluster's, so the server in it ends by itself.
    let data = tempfile::tempdir().unwrap();
    std::fs::write(data.path().join("meta.properties"), "version=1\nnode.id=7\ncluster.id=other\n").unwrap();
    let options = StartOptions { data_dir: Some(data.path().to_owned()), ..common::options(Via::Docker) };
    let error = fails(Server::Kafka, "ends", options).await;
    match &error {
        StartError::Exited { status, tail, .. } => {
            assert!(status.starts_with("exit status: "), "{status}");
            assert!(
                tail.lines.iter().any(|line| line.contains("node.id")
                    || line.contains("nodeId")
                    || line.contains("node id")),
                "{error}"
            );
        }
        _ => panic!("{error}"),
    }
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn a_container_that_is_not_ready_in_time_is_removed() {
    let options = StartOptions { time_limit: Duration::from_millis(400), ..StartOptions::default() };
    let error = fails(Server::Kafka, "late", options).await;
    match &error {
        StartError::NotReady { waited, .. } => assert!(*waited <= Duration::from_millis(400)),
        _ => panic!("{error}"),
    }
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn dropping_a_container_removes_it() {
    let options = StartOptions { run_label: "dropped".to_owned(), ..common::options(Via::Docker) };
    let nats = common::open(Server::Nats, options).await;
    assert_eq!(containers("dropped").await, 1);
    drop(nats);
    assert_eq!(containers("dropped").await, 0);
}
