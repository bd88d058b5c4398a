//! Runs on servers that belong to somebody else.

use std::io::{BufRead as _, BufReader};

use queuebench_queue::Durability::{PowerLoss, ProcessCrash};
use queuebench_waiting::block_until;
use serde_json::json;

use super::host::{Host, exchange, free_port};
use crate::{assert_exit, assert_fails, files_with, text};

/// A phase whose messages wait for their consumers.
const BACKLOG: &str = "duration = '2s'\nconsumers = 'absent'";

#[test]
#[ignore = "needs PostgreSQL"]
fn a_guest_of_postgres_does_no_harm() {
    let host = Host::start("postgres", PowerLoss, "");
    host.keeps_the_owners_messages("table = 'orders'", false);
    // An empty table may be a queue whose consumers keep up.
    let _jobs = host.create("jobs", &json!({}));
    assert_fails(&host.run("table = 'jobs'", ""), 5, "would remove the messages that others add to it");
    assert_exit(&host.run("table = 'jobs'", "--allow-harm"), 0);
    assert_fails(&host.run("", "--topics 40"), 5, "within 75% of `max_connections`");
    assert!(host.findings().contains("the free room cannot be read"));
    assert_fails(&host.load("", "duration = '20s'", "--payload 64KiB"), 5, "would store 131 MB on postgres");
    assert_fails(&host.run("", "--payload 64KiB --room 4MB"), 5, "75% of the 4.0 MB of --room hold 1.0 MB");
    assert_fails(&host.run("", "--payload 64KiB --room 20MB --groups 4"), 5, "would store 7.9 MB");
    assert_fails(&host.run("", "--replicas 3"), 5, "node-loss needs `synchronous_standby_names`");
    assert_fails(&host.run("kind = 'pgmq'", ""), 5, "CREATE EXTENSION pgmq");
    assert_fails(&host.run("groups = 2", ""), 2, "`workload.groups`");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn long_check_a_guest_of_postgres_follows_every_rule() {
    Host::start("postgres", PowerLoss, "").conforms("power-loss", "before-ack", "table = 'orders'", false);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn our_own_postgres_flushes_unless_a_class_is_asked_for() {
    let dir = crate::with_profile(&format!(
        "warm_up = '0s'{}[subjects.postgres]\n[subjects.lax]\nbackend = 'postgres'\ndurability = 'process-crash'",
        crate::QUICK
    ));
    assert_exit(&crate::queuebench(dir.path(), &crate::words("run quick.toml --via native --trials 1")), 0);
    for subject in crate::record(dir.path())["subjects"].as_array().unwrap() {
        let wanted = if subject["name"] == "lax" { ["process-crash", "off"] } else { ["power-loss", "on"] };
        assert_eq!([&subject["durability"], &subject["settings"]["server.fsync"]], wanted);
    }
}

#[test]
#[ignore = "needs NATS"]
fn a_guest_of_nats_does_no_harm() {
    let host = Host::start("nats", ProcessCrash, "");
    host.conforms("process-crash", "unknown", "stream = 'orders'\nsubject = 'orders.messages'", true);
    host.loads_a_service("--to carts.messages --group shop", "bills.messages");
    let _jobs = host.create("jobs", &json!({ "retention": "work-queue" }));
    let jobs = "stream = 'jobs'\nsubject = 'jobs.messages'\nretention = 'work-queue'\namend = true";
    let refused = host.run(jobs, "");
    assert_fails(&refused, 5, "would remove the messages that others add to it");
    assert_fails(&refused, 5, "`amend` would change the stream `jobs`");
    assert_fails(&host.run("client = 'stock'\nconnections = 2", ""), 5, "`connections` has no effect");

    let expired = host.load("max_age_ms = 100", BACKLOG, "");
    assert_exit(&expired, 1);
    assert!(text(&expired.stdout).contains("`max_age`"), "{}", text(&expired.stdout));
    assert_eq!(host.subject()["trials"][0]["delivery"]["lost"], 0);
}

#[test]
#[ignore = "needs Kafka"]
fn a_guest_of_kafka_does_no_harm_and_uses_a_topic_made_beforehand() {
    let host = Host::start("kafka", ProcessCrash, "");
    host.conforms("process-crash", "after-ack", "topic = 'orders'", true);
    host.loads_a_service("--to carts --group shop --key {{id}}", "bills");
    let petabytes = host.load("", "duration = '100h'", "--rate 1M/s --payload 64KiB");
    assert_fails(&petabytes, 5, "within 75% of the free disk of broker");
    let settings =
        json!({ "max.message.bytes": "1048588", "compression.type": "zstd", "flush.messages": "1" });
    let given = host.create("given", &json!({ "partitions": 2, "topic_settings": settings }));
    let on_two_partitions = host.run("topic = 'given'", "");
    assert_exit(&on_two_partitions, 0);
    assert!(!text(&on_two_partitions.stderr).contains("even shares"), "{}", text(&on_two_partitions.stderr));
    assert_eq!(host.subject()["durability"], "power-loss");

    // The first run's messages are no reason to refuse the topic.
    assert_exit(&host.run("topic = 'given'\nclient = 'stock'\nlinger_ms = 900", ""), 0);
    let subject = host.subject();
    assert_eq!([&subject["settings"]["linger_ms"], &subject["settings"]["batch_messages"]], [900, 10_000]);
    assert!(subject["trials"][0]["phases"][0]["response_us"]["max"].as_f64() > Some(850_000.0));

    let _reader = host.subscribe(&given);
    assert_fails(&host.run("topic = 'given'", ""), 5, "the readers of the topic `given`: shop");
    host.sees_a_kafka_group_on_all_its_topics();
}

#[test]
#[ignore = "needs RabbitMQ"]
fn long_check_a_guest_of_rabbitmq_does_no_harm_and_counts_its_nodes() {
    let port = free_port();
    let script = format!(
        "echo '[rabbitmq_management].' > \"$RABBITMQ_ENABLED_PLUGINS_FILE\"\n\
         printf 'management.tcp.ip = 127.0.0.1\\nmanagement.tcp.port = {port}\\n' >> \"$RABBITMQ_CONFIG_FILE\""
    );
    let mut host = Host::start("rabbitmq", ProcessCrash, &script);
    host.listing
        .push_str(&format!("?heartbeat=30&auth_mechanism=amqplain&management=http://127.0.0.1:{port}"));
    host.conforms("power-loss", "before-ack", "exchange = 'orders'", true);
    // No queue takes the results.
    host.loads_a_service("--to carts --group carts.shop --allow-harm", "bills");

    let policy =
        json!({ "pattern": "^qb-", "apply-to": "queues", "definition": { "max-length": 10 } }).to_string();
    let request = format!(
        "PUT /api/policies/%2F/short HTTP/1.0\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\nContent-Length: {}\r\n\r\n{policy}",
        policy.len()
    );
    assert!(exchange(&format!("127.0.0.1:{port}"), &request).contains(" 201 "));
    assert_fails(&host.load("", BACKLOG, "--replicas 3"), 0, "as stated by you");
    let delivery = &host.subject()["trials"][0]["delivery"];
    assert!(delivery["lost"] == 0 && delivery["acknowledged"].as_u64() < Some(200), "{delivery}");

    host.address.clone_from(&host.listing);
    let findings = host.findings();
    let shown = ["max-length", "`vm_memory_high_watermark`", "`disk_free_limit`"];
    assert!(shown.iter().all(|it| findings.contains(it)), "{findings}");
    assert_fails(&host.run("exchange = 'bills'", ""), 5, "would capture others' unroutable messages");
    assert_fails(&host.run("", "--replicas 3"), 5, "the cluster has 1");
}

#[test]
#[ignore = "needs RabbitMQ"]
fn long_check_a_rabbitmq_with_an_alarm_gets_no_load() {
    let script = r#"echo 'vm_memory_high_watermark.absolute = 1MB' >> "$RABBITMQ_CONFIG_FILE""#;
    let host = Host::start("rabbitmq", ProcessCrash, script);
    assert_fails(&host.run("", "--allow-harm"), 5, "an alarm blocks all publishers: low on memory");
}

#[test]
#[ignore = "needs NATS"]
fn a_nats_without_its_monitoring_port_runs_with_the_stated_class() {
    let host = Host::start("nats", PowerLoss, "");
    assert_fails(&host.run("", "--durability power-loss"), 0, "as stated by you");
    assert_eq!(host.subject()["durability"], "power-loss");
}

#[test]
#[ignore = "needs Redis"]
fn a_guest_of_redis_does_no_harm() {
    let script = r#"set -- "$@" --unixsocket "${0%/*}/socket""#;
    let mut host = Host::start("redis", PowerLoss, script);
    host.keeps_the_owners_messages("stream = 'orders'", true);
    let groups = host.tell("XINFO GROUPS orders");
    assert!(groups.contains("shop") && !groups.contains("qb-"), "{groups}");
    assert_fails(&host.run("stream = 'orders'\ntrim = true", "--allow-harm"), 5, "would remove");
    host.tell("XADD played MAXLEN 0 * payload none");
    assert_fails(
        &host.run("stream = 'played'\ntrim = true", ""),
        5,
        "would remove the messages that others add",
    );
    // The client of a stream that the run creates trims it after a second.
    assert_exit(&host.load("stream = 'played'", "duration = '1500ms'", ""), 0);
    assert!(host.tell("XLEN played").starts_with(":150\r"), "{}", host.tell("XLEN played"));
    host.tell("CONFIG SET maxmemory 100mb maxmemory-policy volatile-lru");
    // It evicts nothing while the load stays within its memory.
    assert_exit(&host.run("", ""), 0);

    // Without `INFO` and `CONFIG`, no run can rule out an eviction, which takes the keys of every database.
    host.tell("ACL SETUSER app on >hunter2 ~qb-* ~played +@all -@dangerous");
    host.tell("SELECT 3\r\nXGROUP CREATE played shop $ MKSTREAM");
    host.address = format!("unix://{}/socket?username=app&password=hunter2", host.dir.path().display());
    host.address.push_str("&db=3");
    assert!(host.findings().contains("may make it evict the keys of others: allow INFO"));
    std::fs::write(host.dir.path().join("cart.json"), "{}").unwrap();
    let load =
        format!("load --at redis={} --to played --group shop --message cart.json --rate 5/s", host.address);
    assert_fails(&crate::queuebench(host.dir.path(), &crate::words(&load)), 5, "allow INFO");
    assert_fails(
        &host.run(&format!("at = '{}'", host.address), "--durability power-loss --allow-harm"),
        0,
        "as stated by you",
    );
    assert!(files_with(&host.dir.path().join("reports"), "hunter2").is_empty());
    host.tell("ACL SETUSER app -unlink");
    assert!(host.findings().contains("may not call UNLINK"));
}

#[test]
#[ignore = "needs Redis"]
fn long_check_a_guest_of_redis_follows_every_rule_and_loads_a_service() {
    let host = Host::start("redis", PowerLoss, "");
    host.conforms("power-loss", "before-ack", "stream = 'orders'", true);
    host.loads_a_service("--to carts --group shop", "bills");
}

#[test]
#[ignore = "needs Redis"]
fn a_full_redis_that_refuses_the_late_group_keeps_its_figures_and_passes_no_gate_on_delivery() {
    let host = Host::start("redis", ProcessCrash, "");
    let run =
        host.begin("", "duration = '4s'\nconsumers = 'absent'", "--gate redis.delivery.lost==0 --allow-harm");
    block_until("Redis has stored ten messages", || {
        let statistics = host.tell("INFO commandstats");
        let calls = statistics.split_once("cmdstat_xadd:calls=").and_then(|(_, rest)| rest.split_once(','));
        calls.is_some_and(|(calls, _)| calls.parse::<u64>().unwrap() >= 10)
    });
    // Right at its limit, Redis takes the group whenever a client has just freed a buffer.
    host.tell("CONFIG SET maxmemory 1");
    let run = crate::finish(run);
    assert_exit(&run, 3);
    let answer = crate::words(&text(&run.stdout)).join(" ");
    assert!(answer.contains("could not be read at the end") && answer.contains("OOM"), "{answer}");
    assert!(!answer.contains("Nothing was measured") && !answer.contains("none lost"), "{answer}");
    let trial = &host.subject()["trials"][0];
    assert!(trial["phases"][0]["response_us"]["count"].as_u64() > Some(0), "{trial}");
    assert_eq!(trial["delivery"]["lost"], 0);
}

#[test]
#[ignore = "needs Redis"]
fn a_redis_cluster_is_followed_to_the_stream_also_when_that_moves() {
    let buses = [free_port(), free_port()];
    let nodes = buses.map(|bus| {
        let options =
            format!("--cluster-enabled yes --cluster-port {bus} --cluster-allow-replica-migration no");
        Host::start("redis", ProcessCrash, &format!("set -- \"$@\" {options}"))
    });
    let [given, owner] = &nodes;
    owner.tell("CLUSTER ADDSLOTSRANGE 0 16383");
    given.tell(&format!("CLUSTER MEET {} {}", owner.address.replace(':', " "), buses[1]));
    for node in [given, owner] {
        block_until("the cluster is up", || node.tell("CLUSTER INFO").contains("cluster_state:ok"));
    }
    let run = given.begin("stream = 'load'\ntrim = false\nack_wait_ms = 1000", "duration = '2m'", "");
    let number = |node: &Host, command| node.tell(command).lines().next().unwrap()[1..].parse().unwrap_or(0);
    block_until("the load reaches the owner", || number(owner, "XLEN load") > 10);

    let slot = number(owner, "CLUSTER KEYSLOT load");
    let [to, from] = [given, owner].map(|node| node.tell("CLUSTER MYID").lines().nth(1).unwrap().to_owned());
    given.tell(&format!("CLUSTER SETSLOT {slot} IMPORTING {from}"));
    owner.tell(&format!("CLUSTER SETSLOT {slot} MIGRATING {to}"));
    owner.tell(&format!("MIGRATE {} load 0 60000", given.address.replace(':', " ")));
    for node in [given, owner] {
        node.tell(&format!("CLUSTER SETSLOT {slot} NODE {to}"));
    }
    let moved = number(given, "XLEN load");
    block_until("producer and consumer follow", || {
        number(given, "XLEN load") > moved + 10 && given.tell("XINFO GROUPS load").contains("lag\r\n:0")
    });
    crate::signal(run.id(), rustix::process::Signal::INT);
    assert_exit(&crate::finish(run), 130);
    assert_eq!(given.subject()["trials"][0]["delivery"]["lost"], 0);
    assert_eq!(number(given, "DBSIZE"), 0);

    // The retries and dead letters of a service lie on another node than its stream.
    given.tell("XGROUP CREATE load shop 0 MKSTREAM");
    owner.tell("XADD load-retry * payload cart\r\nXADD load:dlq * payload cart");
    assert_eq!(super::service_brokers::neighbours_on(given, "load", "shop"), ["load-retry", "load:dlq"]);
}

#[test]
#[ignore = "needs etcd"]
fn a_guest_of_a_store_overwrites_no_key_and_leaves_none() {
    let host = Host::start("etcd", PowerLoss, "");
    let call = |method: &str, body: &str| {
        exchange(
            &host.address,
            &format!("POST /v3/kv/{method} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()),
        )
    };
    // `app/x` in Base64.
    call("put", r#"{"key":"YXBwL3g="}"#);
    assert_fails(&host.run("prefix = 'app'", ""), 1, "the store has keys under `app/`");
    assert_exit(&host.load("", "duration = '300ms'\noperation = 'mixed'", ""), 0);
    let has_one_key = || call("range", r#"{"key":"AA==","range_end":"AA=="}"#).contains(r#""count":"1""#);
    assert!(has_one_key(), "a finished trial has left keys");

    // Reads only: no write of the killed trial may arrive after its keys were removed.
    let run = host.begin("", "duration = '2m'\noperation = 'get'", "");
    let all = || call("range", r#"{"key":"AA==","range_end":"AA==","count_only":true}"#);
    block_until("the trial has written its 300 keys and 8 cold ones", || all().contains(r#""count":"309""#));
    for shard in crate::shards_of(run.id()) {
        crate::signal(shard, rustix::process::Signal::KILL);
    }
    assert_exit(&crate::finish(run), 1);
    assert!(has_one_key(), "a killed trial has left keys");
}

#[test]
fn a_guest_of_our_own_store_leaves_no_key() {
    let dir = crate::with_profile(
        "name = 'guest'\ntrials = 2\nwarm_up = '0s'\n[subjects.kv]\nprefix = 'same'\n[workload]\npayload = '64B'\n\
         [[phase]]\nname = 'put'\nmodel = 'open'\nrate = '100/s'\nduration = '300ms'",
    );
    let mut store = crate::start(dir.path(), &crate::words("up kv --nodes 1 --via native"));
    let line = BufReader::new(store.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    let at = format!("kv={}", line.rsplit(' ').next().unwrap());
    // The second trial would refuse a prefix under which the first has left a key.
    let run = crate::queuebench(dir.path(), &["run", "quick.toml", "--at", &at]);
    let findings = text(&crate::queuebench(dir.path(), &["backends", "--at", &at]).stdout);
    crate::signal(store.id(), rustix::process::Signal::INT);
    crate::finish(store);
    assert_exit(&run, 0);
    assert!(findings.contains("in use (`--quota-bytes`)"), "{findings}");
}
