//! Jobs at the edges of a server's limits: who is blamed, and what the answer names.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use queuebench_queue::Durability;
use queuebench_reports::record::Run;
use queuebench_reports::statistics::Metric;

use super::host::Host;
use crate::{assert_exit, page, queuebench, record, text, with_profile, words};

/// Returns the record, the page, and the terminal's summary on one line.
#[track_caller]
fn run(rate: &str, seconds: u32, lines: &str, flags: &str, exit: i32) -> (Run, String, String) {
    let dir = with_profile(&format!(
        "name = 'quick'\ntrials = 1\nwarm_up = '0s'\nworkload.payload = '128B'\n\
         phase = [{{ name = 'load', model = 'open', rate = '{rate}', duration = '{seconds}s' }}]\n{lines}"
    ));
    let output = queuebench(dir.path(), &words(&format!("run quick.toml --require all {flags}")));
    assert_exit(&output, exit);
    let summary = words(&text(&output.stdout)).join(" ");
    (serde_json::from_value(record(dir.path())).expect("a record"), page(dir.path()), summary)
}

#[test]
#[ignore = "needs NATS"]
fn a_full_max_ack_pending_is_named() {
    let lines = "consumer = { work = '50ms', concurrency = 8 }
        subjects.nats.max_ack_pending = 1";
    let (_, page, _) = run("50/s", 1, lines, "--via native", 0);
    assert!(page.contains("limit, max_ack_pending = 1"));
}

#[test]
#[ignore = "needs NATS"]
fn a_killed_consumer_uses_up_a_delivery_and_the_server_is_not_blamed() {
    let lines = "consumer = { always_fail = '100%', max_attempts = 2, backoff = '4s' }
        fault = [{ at = '100ms', kind = 'kill-consumer' }]
        subjects.nats = { client = 'stock', ack_wait_ms = 1000, max_deliver = 2 }";
    let (run, page, _) = run("20/s", 3, lines, "--via native", 0);
    assert!(page.contains("nats enforced max_deliver = 2"));
    let recovery = &run.subjects[0].summary["load"][&*Metric::Recovery.key()];
    assert!(recovery.median > 1e6, "dead letters count too: {recovery:?}");
}

#[test]
#[ignore = "needs Kafka"]
fn long_check_kafka_takes_its_settings_in_every_client_and_a_queue_that_never_empties_is_not_kept() {
    let host = Host::start("kafka", Durability::ProcessCrash, "");
    let at = format!("--at kafka={}", host.address);
    let transactions = "shards = 2
        workload.topics = 2
        subjects.kafka.transactions.transactional_id = 'one'";
    assert_eq!(run("40/s", 1, transactions, &at, 0).0.subjects[0].trials[0].delivery.received, 40);
    thread::scope(|scope| {
        // A later member waits for up to two heartbeats, and the fifth gets no partition.
        let new_protocol = "workload.consumers = 5
            subjects.kafka = { properties = { 'group.protocol' = 'consumer' } }";
        scope.spawn(|| run("10/s", 1, new_protocol, &at, 0));
        let outlasts_its_lock = "drain_deadline = '6s'
            consumer = { work = '2s', prefetch = 1 }
            subjects.kafka = { group_type = 'share', group_settings = { 'share.record.lock.duration.ms' = '1000' } }";
        let (.., summary) = run("1/s", 1, outlasts_its_lock, &at, 1);
        assert!(summary.contains("the queue still had 1"), "{summary}");
    });
}

/// Copies until either side closes, or until `is_cut` says so of what was read.
fn copy(mut from: &TcpStream, mut to: &TcpStream, is_cut: impl Fn(&[u8]) -> bool) {
    let mut buffer = [0; 8_192];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        if is_cut(&buffer[..length]) || to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    drop([from, to].map(|side| side.shutdown(Shutdown::Both)));
}

#[test]
#[ignore = "needs RabbitMQ"]
fn long_check_a_rejection_that_never_reached_rabbitmq_is_repeated() {
    const BASIC_NACK: [u8; 8] = [0, 0, 0, 13, 0, 60, 0, 120];
    static WAS_CUT: AtomicBool = AtomicBool::new(false);
    let host = Host::start("rabbitmq", Durability::ProcessCrash, "");
    let (relay, server) = (TcpListener::bind("127.0.0.1:0").unwrap(), host.address.clone());
    let at = format!("--at rabbitmq={}", relay.local_addr().unwrap());
    let is_first_nack =
        |bytes: &[u8]| bytes.windows(8).any(|it| it == BASIC_NACK) && !WAS_CUT.swap(true, Relaxed);
    thread::spawn(move || {
        for client in relay.incoming().map_while(Result::ok) {
            let server = TcpStream::connect(&server).unwrap();
            let back = [&server, &client].map(|side| side.try_clone().unwrap());
            thread::spawn(move || copy(&back[0], &back[1], |_| false));
            thread::spawn(move || copy(&client, &server, is_first_nack));
        }
    });
    let lines = "consumer = { always_fail = '100%', max_attempts = 1 }\n[subjects.rabbitmq]";
    let figures = run("10/s", 1, lines, &at, 0).0.subjects[0].trials[0].phases[0].decode().consumers.unwrap();
    assert!(figures.duplicates > 0 && figures.dead_lettered == 10, "{figures:?}");
}

#[test]
#[ignore = "needs NATS"]
fn long_check_the_wait_in_a_prefetch_is_ours_and_ends_with_it() {
    // One of two consumers is twenty times slower. NATS goes on filling its prefetch, while the other is mostly idle.
    let lines = "workload.consumers = 2
        consumer = { work = '10ms', event = [{ at = '0s', kind = 'slow', factor = 20, duration = '1900ms' }] }
        subjects.nats = {}";
    let waited_us = |flags| {
        let (run, _, summary) = run("20/s", 2, lines, &format!("--via native {flags}"), 0);
        let phase = run.subjects[0].trials[0].phases[0].decode();
        assert!(phase.own_waits.prefetch_us[1] <= phase.end_to_end_us.p95 - 10e3, "the work is no wait");
        (phase.own_waits.prefetch_us[1], summary.contains("Try `--prefetch 1`"))
    };
    let (by_default_us, is_named) = waited_us("");
    assert!(by_default_us > 200e3 && is_named, "{by_default_us}");
    assert_eq!(waited_us("--set prefetch=1"), (0.0, false));
}

#[test]
#[ignore = "needs NATS"]
fn long_check_a_limit_is_named_only_if_we_raised_it_for_this_load() {
    for (flags, is_named) in [
        ("--payload 2MB", true),
        ("--payload 1MB", false),
        ("--payload 2MB --set nats.server_settings.max_payload=4000000", false),
    ] {
        let (_, _, summary) = run("5/s", 1, "subjects.nats = {}", &format!("--via native {flags}"), 0);
        assert_eq!(summary.contains("nats (`max_payload` is 1048576)"), is_named, "{summary}");
    }
}
