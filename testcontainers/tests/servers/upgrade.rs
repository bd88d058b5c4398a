//! The steps around a change of release.

use queuebench_testcontainers::{Needs, Progress, Release, Server, StartOptions, Via, start};
use queuebench_waiting::DEADLINE;

use crate::common::options;

#[tokio::test]
#[ignore = "needs two releases of Kafka"]
async fn long_check_the_last_step_of_kafka_raises_all_features() {
    let mut needs = Needs::default();
    needs.setup.version = Some("3.9.1".to_owned());
    let servers = [start(Server::Kafka, StartOptions { needs, ..options(Via::Native) }).await.unwrap()];
    let kafka = &servers[0];
    let release = Release::reported(Server::Kafka, "4.4.0");
    kafka.obtain(&release, Progress::default()).await.unwrap();
    kafka.upgrade(Some(&release)).await.unwrap();
    Server::Kafka.finalize_upgrade(&servers).await.unwrap();

    // These are the levels that `kafka-features.sh upgrade --release-version 4.4` sets.
    let log = std::fs::read_to_string(kafka.log_path().unwrap()).unwrap();
    for words in [
        "metadata.version to 4.4",
        "group.version to 1",
        "transaction.version to 2",
        "eligible.leader.replicas.version to 1",
        "share.version to 2",
        "streams.version to 1",
        "kraft.version is KRAFT_VERSION_1",
    ] {
        assert!(log.contains(words), "{words}");
    }
    kafka.kill().await.unwrap();
    kafka.restart().await.unwrap();
    kafka.stop(DEADLINE).await.unwrap();
}
