//! A broker for a user's own service.

use std::time::Duration;

use async_nats::jetstream::{self, stream};
use queuebench::{Broker, ErrorKind};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Sends one command to Redis on a new connection, and returns the reply.
async fn ask(url: &str, command: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(url.strip_prefix("redis://").unwrap()).await?;
    stream.write_all(format!("{command}\r\nQUIT\r\n").as_bytes()).await?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply).await?;
    Ok(reply)
}

#[tokio::test]
async fn what_is_no_broker_is_refused_before_anything_starts() {
    for (builder, wanted) in [
        (Broker::builder("natz"), "nats"),
        (Broker::builder("memory"), "is no broker"),
        (Broker::builder("composite"), "is no broker"),
        (Broker::builder("nats").replicas(9), ".replicas(): 9 is not"),
        (Broker::builder("redis").replicas(3), "cannot have replicas"),
        (Broker::builder("nats").prepare_for("flood"), ".prepare_for(): `flood` is not one of"),
        (Broker::builder("redis").setting("port", "1"), "port"),
    ] {
        let error = builder.start().await.unwrap_err();
        assert!(error.kind() == ErrorKind::WrongValue && error.to_string().contains(wanted), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn it_has_settings_faults_and_a_log_and_stops_when_dropped() {
    let _alone = super::ONLY_REDIS.lock().await;
    let redis = Broker::builder("redis").setting("maxmemory-samples", "7").start().await.unwrap();
    let url = redis.url().to_owned();
    assert!(ask(&url, "CONFIG GET maxmemory-samples").await.unwrap().contains("\r\n7\r\n"));
    ask(&url, "SET order kept").await.unwrap();
    let run_id = async || {
        let info = ask(&url, "INFO server").await.unwrap();
        info.lines().find(|line| line.starts_with("run_id")).unwrap().to_owned()
    };
    let before = run_id().await;
    redis.fault("kill-leader").await.unwrap();
    assert_ne!(run_id().await, before);
    assert!(ask(&url, "GET order").await.unwrap().contains("kept"));
    assert!(redis.log().contains("Ready to accept connections"), "{}", redis.log());
    for (fault, wanted) in [
        ("kill-follower", "give .replicas()"),
        ("power-cut", "give .prepare_for(\"power-cut\")"),
        ("kill-consumer", "yours to stop"),
    ] {
        let error = redis.fault(fault).await.unwrap_err();
        assert!(error.kind() == ErrorKind::WrongValue && error.to_string().contains(wanted), "{error}");
    }
    // The drop comes while the server is frozen.
    assert!(tokio::time::timeout(Duration::from_millis(200), redis.fault("pause-leader")).await.is_err());
    drop(redis);
    assert!(ask(&url, "PING").await.is_err());
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn long_check_a_fault_hits_the_leader_of_the_named_queue() {
    let builder = Broker::builder("nats").replicas(3).queue("orders").prepare_for("cut-leader");
    let nats = builder.start().await.unwrap();
    assert_eq!(nats.urls().len(), 3);
    let jetstream = jetstream::new(async_nats::connect(nats.urls()).await.unwrap());
    let config = stream::Config { name: "orders".to_owned(), num_replicas: 3, ..Default::default() };
    let stream = jetstream.create_stream(config).await.unwrap();
    let leader = stream.cached_info().cluster.clone().unwrap().leader.unwrap();
    nats.fault("kill-leader").await.unwrap();
    let log = nats.log();
    let restarted: Vec<_> =
        log.split("== ").filter(|log| log.matches("Listening for client connections").count() == 2).collect();
    assert!(
        matches!(restarted[..], [log] if log.contains(&format!("Name:     {leader}"))),
        "{leader}\n{log}"
    );
    nats.fault_for("cut-leader", Duration::from_secs(12)).await.unwrap();
    let jetstream = jetstream::new(async_nats::connect(nats.urls()).await.unwrap());
    jetstream.publish("orders", "one".into()).await.unwrap().await.unwrap();
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_stock_redis_loses_its_keys_in_a_kill_of_the_given_length() {
    let _alone = super::ONLY_REDIS.lock().await;
    let redis = Broker::builder("redis").stock().start().await.unwrap();
    ask(redis.url(), "SET order kept").await.unwrap();
    let length = Duration::from_secs(2);
    let began = std::time::Instant::now();
    redis.fault_for("kill-leader", length).await.unwrap();
    assert!(began.elapsed() >= length);
    assert!(ask(redis.url(), "GET order").await.unwrap().starts_with("$-1"));
    let error = redis.fault_for("kill-leader", Duration::ZERO).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::WrongValue);
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn etcd_has_one_member_and_comes_back() {
    let etcd = Broker::start("etcd").await.unwrap();
    assert_eq!(etcd.urls().len(), 1);
    etcd.fault("kill-leader").await.unwrap();
    let mut stream = TcpStream::connect(etcd.url().strip_prefix("http://").unwrap()).await.unwrap();
    stream.write_all(b"GET /health HTTP/1.0\r\n\r\n").await.unwrap();
    let mut reply = String::new();
    stream.read_to_string(&mut reply).await.unwrap();
    assert!(reply.contains(r#""health":"true""#), "{reply}");
}

#[tokio::test]
#[ignore = "needs every broker and etcd"]
async fn long_check_every_stock_server_starts() {
    let _alone = super::ONLY_REDIS.lock().await;
    for name in ["nats", "postgres", "rabbitmq", "etcd"] {
        let _broker = Broker::builder(name).stock().start().await.unwrap();
    }
    let kafka = Broker::builder("kafka").stock().setting("num.partitions", "3").start().await.unwrap();
    let log = kafka.log();
    assert!(log.contains("auto.create.topics.enable = true") && log.contains("num.partitions = 3"), "{log}");
}
