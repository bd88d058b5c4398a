//! A load stays within the limits of a server that belongs to somebody else.

use queuebench_queue::Durability::ProcessCrash;
use queuebench_waiting::block_until;

use super::host::Host;
use crate::{assert_exit, assert_fails, finish, text};

/// 13 MB a second.
const HEAVY: &str = "--rate 200/s --payload 64KiB";

#[test]
#[ignore = "needs Redis"]
fn a_load_is_refused_or_stopped_before_it_fills_a_redis() {
    let host = Host::start("redis", ProcessCrash, "");
    host.tell("CONFIG SET maxmemory 8mb maxclients 100");
    let findings = host.findings();
    assert!(
        findings.contains("of 8.0 MiB in use (`maxmemory`)") && findings.contains("`maxclients`"),
        "{findings}"
    );
    assert_fails(&host.run("", "--topics 40"), 5, "within 75% of `maxclients`");
    let backlog = host.load("", "duration = '2s'\nconsumers = 'absent'", "--payload 64KiB");
    assert_fails(&backlog, 5, "MiB of memory, and has room for");
    assert!(!host.tell("INFO commandstats").contains("cmdstat_xgroup"), "a refused load has opened a stream");

    let stopped = host.load("", "duration = '20s'", &format!("{HEAVY} --trials 2 --shards 2"));
    assert_fails(&stopped, 1, "stopped before the memory of redis reached 75% of `maxmemory`");
    assert_fails(&stopped, 1, "it got no load, since earlier in this run");
    assert!(!host.tell("INFO errorstats").contains("OOM"));
    assert!(host.queues_of_runs().is_empty());
}

#[test]
#[ignore = "needs Redis"]
fn a_run_stays_within_the_stated_room_over_all_its_points_and_what_is_freed_counts_no_more() {
    // Without `maxmemory`, Redis does not show its room.
    let host = Host::start("redis", ProcessCrash, "");
    // Each point sends 0.5 MB, which fit once.
    let stopped = host.run("trim = false", "--payload 16KiB --room 1MB --sweep consumers=1,2");
    assert_fails(&stopped, 1, "stopped before it could fill redis, since 75% of the 1.0 MB of --room");
    assert!(host.queues_of_runs().is_empty());
    assert_exit(&host.run("", "--payload 16KiB --room 1MB --sweep consumers=1,2"), 0);
    let backlog = host.load("", "duration = '1s'\nconsumers = 'absent'", "--payload 16KiB --room 1MB");
    assert_fails(&backlog, 5, "would store 1.6 MB on redis");
}

#[test]
#[ignore = "needs Redis"]
fn long_check_a_load_may_send_more_than_its_stated_room_if_that_is_freed() {
    let host = Host::start("redis", ProcessCrash, "");
    assert_exit(&host.load("", "duration = '6400ms'", "--payload 16KiB --room 6MB"), 0);
}

#[test]
#[ignore = "needs Redis"]
fn long_check_a_load_may_send_more_than_a_redis_holds_at_once() {
    let host = Host::start("redis", ProcessCrash, "");
    // It sends 10 MiB, of which the server holds a second's worth.
    host.tell("CONFIG SET maxmemory 12mb");
    assert_exit(&host.load("", "duration = '6400ms'", "--payload 16KiB"), 0);
}

#[test]
#[ignore = "needs Redis"]
fn the_first_reply_of_a_full_server_ends_a_load_that_saw_no_limit() {
    let host = Host::start("redis", ProcessCrash, "");
    for client in ["tuned", "stock"] {
        host.tell("CONFIG SET maxmemory 0\r\nCONFIG RESETSTAT");
        let run = host.begin(&format!("client = '{client}'"), "duration = '2m'", "");
        block_until("the load has begun", || host.tell("INFO commandstats").contains("cmdstat_xack"));
        host.tell("CONFIG SET maxmemory 1");
        assert_fails(&finish(run), 1, "said that it is full (OOM");
        assert!(host.tell("DBSIZE").starts_with(":0"));
    }
}

#[test]
#[ignore = "needs NATS"]
fn long_check_a_nats_shows_its_storage_limit_to_a_plain_client_and_is_not_filled() {
    let script = r#"sed 's/^jetstream {/max_connections: 30, & max_file_store: 8MB,/' "$2" > "$2.small"; set -- -c "$2.small""#;
    let host = Host::start("nats", ProcessCrash, script);
    let findings = host.findings();
    assert!(findings.contains("of 8.0 MiB in use (`max_file_store`)"), "{findings}");
    assert_fails(&host.load("", "duration = '2s'", HEAVY), 5, "needs at least 25 MiB of storage");

    assert_fails(&host.run("max_bytes = 8000000", ""), 5, "streams reserve 7.6 MiB");
    let _orders = host.create("orders", &serde_json::json!({ "max_bytes": 500_000 }));
    let orders = "stream = 'orders'\nsubject = 'orders.messages'\nmax_bytes = 500000";
    let shared = host.load(orders, "duration = '2s'", "--payload 16KiB");
    assert_fails(&shared, 1, "reached 75% of the stream's `max_bytes`");

    // Only the monitoring port shows this limit.
    let crowded = host.run("", "--topics 20 --trials 2");
    assert_fails(&crowded, 1, "earlier in this run the load was stopped because nats said that it is full");

    // Nothing tells beforehand what a service's broker keeps.
    let carts = host.create("carts", &serde_json::json!({}));
    let _service = host.subscribe(&carts);
    std::fs::write(host.dir.path().join("large.txt"), "x".repeat(64 << 10)).unwrap();
    let flags = "--to carts.messages --group shop --message large.txt --rate 200/s --duration 20s";
    let load = crate::queuebench(
        host.dir.path(),
        &crate::words(&format!("load --at nats={} {flags}", host.address)),
    );
    assert_fails(&load, 1, "stopped before the storage of nats reached 75% of `max_file_store`");

    let allowed = host.load("", "duration = '500ms'", &format!("{HEAVY} --allow-harm"));
    let trial = &host.subject()["trials"][0];
    assert!(trial["delivery"]["rejected"].as_u64() > Some(0), "{trial}: {}", text(&allowed.stderr));
}

#[test]
#[ignore = "needs NATS"]
fn long_check_a_pipeline_stays_within_the_limits_of_a_given_broker() {
    let script = r#"sed 's/^jetstream {/max_connections: 12, & max_file_store: 1MB,/' "$2" > "$2.small"; set -- -c "$2.small""#;
    let host = Host::start("nats", ProcessCrash, script);
    let compare = |load: &str| {
        let flags = format!("--backends nats --at nats={} --trials 1 {load}", host.address);
        crate::queuebench(host.dir.path(), &crate::words(&format!("compare pipeline {flags}")))
    };
    assert_exit(&compare("--rate 50/s --duration 1s"), 0);
    let stopped = compare("--rate 20/s --duration 20s --payload 600KiB");
    assert_fails(&stopped, 1, "stopped before the storage of nats reached 75% of `max_file_store`");
    assert_exit(&compare("--rate 50/s --duration 1s --processors 12"), 1);
    assert_eq!(host.queues_of_runs(), Vec::<String>::new());
}
