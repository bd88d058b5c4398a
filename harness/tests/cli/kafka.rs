//! Kafka with leader-only acknowledgements and with share groups.

use queuebench_reports::record::{Durability, Run};

use super::{assert_exit, assert_fails, page, queuebench, record, with_profile, words};

/// Runs a light load, and returns the record and the page.
fn run(seconds: u32, rest: &str) -> (Run, String) {
    let dir = with_profile(&format!(
        "name = 'quick'\ntrials = 1\nwarm_up = '0s'\n\
         phase = [{{ name = 'load', model = 'open', rate = '60/s', duration = '{seconds}s' }}]\n{rest}"
    ));
    assert_exit(&queuebench(dir.path(), &words("run quick.toml --via native")), 0);
    (serde_json::from_value(record(dir.path())).expect("a record"), page(dir.path()))
}

#[test]
#[ignore = "needs Kafka"]
fn long_check_leader_only_acks_do_not_promise_what_the_replicas_would() {
    let (run, page) = run(
        2,
        "workload = { payload = '128B' }
        [subjects]
        tuned = { backend = 'kafka', replicas = 3, properties = { acks = '1' } }
        stock = { backend = 'kafka', replicas = 3, acks = 1, client = 'stock' }",
    );
    let classes: Vec<_> = run.subjects.iter().map(|subject| subject.durability).collect();
    assert_eq!(classes, [Durability::ProcessCrash; 2]);
    for wanted in
        ["not flushed, leader only", "stock waited for the leader alone", "a change of leader may lose"]
    {
        assert!(page.contains(wanted), "{wanted}");
    }
    assert!(!page.contains("enable.idempotence=true"));
}

#[test]
#[ignore = "needs Kafka"]
fn long_check_a_leader_that_is_cut_off_loses_only_what_it_acknowledged_alone() {
    let (run, page) = run(
        35,
        "workload = { payload = '128B' }
        drain_deadline = '90s'
        fault = [{ at = '1s', kind = 'cut', target = 'leader', duration = '25s' }]
        [subjects]
        all = { backend = 'kafka', replicas = 3 }
        alone = { backend = 'kafka', replicas = 3, acks = 1 }",
    );
    assert_eq!(run.subjects.len(), 2);
    for subject in &run.subjects {
        assert_eq!(subject.trials[0].delivery.lost > 0, subject.name == "alone", "{}", subject.name);
    }
    assert!(page.contains("lost, as allowed"));
    assert!(!page.contains("consumers of alone fell behind"));
}

#[test]
fn a_share_group_that_gives_up_before_the_last_attempt_is_refused() {
    let dir = with_profile(
        "name = 'quick'\nworkload.payload = '128B'\nconsumer = { fail = '30%', max_attempts = 3 }
        phase = [{ name = 'load', model = 'open', rate = '60/s', duration = '1s' }]
        subjects.memory = {}
        subjects.kafka = { group_type = 'share', group_settings = { 'share.delivery.count.limit' = '2' } }",
    );
    assert_fails(&queuebench(dir.path(), &words("run quick.toml --dry-run")), 2, "above its delivery limit");
}

#[test]
#[ignore = "needs Kafka"]
fn long_check_a_share_group_has_more_workers_than_partitions_and_retries_by_release() {
    let (run, page) = run(
        2,
        "workload = { payload = '128B', consumers = 4, partitions = 1 }
        consumer = { work = '100ms', prefetch = 2, fail = '30%', max_attempts = 3, backoff = '20ms' }
        [subjects]
        memory = {}
        kafka = { group_type = 'share' }",
    );
    let [memory, kafka] = ["memory", "kafka"].map(|name| {
        let subject = run.subjects.iter().find(|subject| subject.name == name);
        let subject = subject.unwrap_or_else(|| panic!("{name} did not run: {:?}", run.skipped));
        subject.trials[0].phases[0].decode().consumers.unwrap()
    });
    assert!(kafka.done_by_consumer.iter().filter(|done| **done > 0).count() > 1, "{kafka:?}");
    let [expected, counted] =
        [memory, kafka].map(|it| [it.deliveries, it.done, it.retries, it.dead_lettered]);
    assert_eq!(counted, expected);
    for wanted in ["share groups (preview client)", "each by a release"] {
        assert!(page.contains(wanted), "{wanted}");
    }
    assert!(!page.contains("had no partition"));
}
