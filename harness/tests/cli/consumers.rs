//! Consumers that work, fail, join and leave, held against arithmetic on real servers.

use queuebench_model::ConsumerFigures;
use queuebench_reports::record::{Run, Trial};

use super::{assert_exit, assert_fails, page, queuebench, record, with_profile, words};

fn profile(workload: &str, rate: &str, duration: &str, consumer: &str) -> String {
    format!(
        "name = 'quick'\ntrials = 1\nworkload = {{ payload = '128B', {workload} }}\n\
         phase = [{{ name = 'load', model = 'open', rate = '{rate}', duration = '{duration}' }}]\n[consumer]\n{}",
        consumer.replace("; ", "\n")
    )
}

/// Runs the profile on the memory queue and `servers`. Returns the record and the page.
fn run(profile: &str, servers: &str) -> (Run, String) {
    run_on(profile, &format!("memory,{servers}"))
}

fn run_on(profile: &str, backends: &str) -> (Run, String) {
    let dir = with_profile(profile);
    let line = format!("compare queues --via native --profile quick.toml --backends {backends}");
    assert_exit(&queuebench(dir.path(), &words(&line)), 0);
    (serde_json::from_value(record(dir.path())).expect("a record"), page(dir.path()))
}

fn trials(run: &Run) -> impl Iterator<Item = (&str, &Trial, ConsumerFigures)> {
    run.subjects.iter().map(|subject| {
        let trial = &subject.trials[0];
        (subject.name.as_str(), trial, trial.phases[0].decode().consumers.expect("the consumers' figures"))
    })
}

fn assert_workers_cap_the_rate(servers: &str) {
    let (run, page) = run(&profile("consumers = 4, partitions = 2", "60/s", "2s", "work = '100ms'"), servers);
    for (name, trial, figures) in trials(&run) {
        let workers = figures.done_by_consumer.iter().filter(|done| **done > 0).count();
        assert_eq!(workers, if name == "kafka" { 2 } else { 4 }, "{name}: {figures:?}");
        assert!(trial.phases[0].received_per_s <= workers as f64 * 10.0, "{name}");
        assert!(trial.phases[0].end_to_end_us.mean - figures.waiting_us.mean > 95_000.0, "{name}");
        assert!(name != "kafka" || page.contains("2 of 4 consumers had no partition"));
    }
}

#[test]
#[ignore = "needs NATS"]
fn workers_cap_the_rate() {
    assert_workers_cap_the_rate("nats");
}

#[test]
#[ignore = "needs Kafka"]
fn long_check_the_partitions_of_kafka_cap_the_workers() {
    assert_workers_cap_the_rate("kafka");
}

#[test]
#[ignore = "needs NATS"]
fn the_workers_of_several_shards_add_up() {
    // One shard's workers finish 40 a second, so it takes all three.
    let profile =
        format!("shards = 3\n{}", profile("consumers = 2", "80/s", "2s", "work = '50ms'; prefetch = 1"));
    let (run, _) = run_on(&profile, "nats");
    for (name, trial, figures) in trials(&run) {
        assert_eq!([figures.busy.len(), figures.concurrency as usize], [6, 1], "{name}");
        assert!(figures.done_by_consumer.iter().all(|done| *done > 0), "{name}: {figures:?}");
        assert_eq!([figures.done, figures.waiting_us.count, trial.delivery.acknowledged], [160; 3], "{name}");
        assert!((figures.planned_work_s - 8.0).abs() < 1e-6, "{name}: {figures:?}");
        let until_done = trial.phases[0].end_to_end_us;
        assert!(until_done.mean - figures.waiting_us.mean > 40_000.0, "{name}: {until_done:?}");
        assert!(figures.waiting_counts.is_empty(), "{name}");
    }
}

fn assert_retries_as_memory_does(servers: &str) {
    let consumer =
        "work = '1ms'; concurrency = 8; fail = '30%'; always_fail = '5%'; max_attempts = 4; backoff = '50ms'";
    let (run, page) = run(&profile("consumers = 2", "100/s", "2s", consumer), servers);
    let (.., of_memory) = trials(&run).next().expect("a trial");
    // 200 × (0.95 × (1 + 0.3 + 0.09 + 0.027) + 0.05 × 4) = 309
    assert!((268..352).contains(&of_memory.deliveries) && of_memory.dead_lettered > 0, "{of_memory:?}");
    for (name, trial, figures) in trials(&run) {
        let counts = |it: &ConsumerFigures| [it.deliveries, it.done, it.retries, it.dead_lettered];
        assert_eq!(counts(&figures), counts(&of_memory), "{name}");
        assert_eq!(figures.done + figures.dead_lettered, trial.delivery.acknowledged, "{name}");
        assert_eq!((trial.delivery.lost, trial.delivery.duplicated), (0, 0), "{name}");
        assert!(trial.phases[0].end_to_end_us.p90 > 50_000.0, "{name} ignored the backoff");
        assert!(figures.retry_method.is_some(), "{name}");
        assert_eq!(figures.server_moved_dead_letters, name == "rabbitmq");
    }
    assert!(page.contains("each by a nack") && page.contains("Dead-lettered"));
}

#[test]
#[ignore = "needs NATS and Redis"]
fn nats_and_redis_retry_and_dead_letter_the_same_messages() {
    assert_retries_as_memory_does("nats,redis");
}

#[test]
#[ignore = "needs several brokers"]
fn long_check_every_backend_retries_and_dead_letters_the_same_messages() {
    assert_retries_as_memory_does("postgres,nats,rabbitmq,kafka");
}

fn assert_a_joining_consumer_takes_over(backends: &str) {
    let consumer = "work = '20ms'; event = [{ at = '500ms', kind = 'join' }, { at = '1s', kind = 'leave' }, \
                    { at = '2s', kind = 'slow', factor = 5, duration = '900ms' }]";
    let (run, page) = run_on(&profile("consumers = 1", "60/s", "3s", consumer), backends);
    for (name, trial, figures) in trials(&run) {
        assert_eq!(figures.done, trial.delivery.acknowledged, "{name}");
        assert!(figures.done_by_consumer[0] <= 51, "{name}: {figures:?}");
        assert!(figures.planned_work_s > 0.02 * figures.deliveries as f64 + 0.07, "{name}: nobody was slow");
    }
    assert!(page.contains("after 1 consumer left"));
}

#[test]
#[ignore = "needs NATS"]
fn a_consumer_that_joins_takes_over_from_one_that_leaves() {
    assert_a_joining_consumer_takes_over("nats");
}

#[test]
#[ignore = "needs several brokers"]
fn long_check_a_consumer_that_joins_takes_over_on_every_backend() {
    assert_a_joining_consumer_takes_over("memory,postgres,redis");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_delays_messages_under_a_long_transaction() {
    let consumer = "delay = '1s'; event = [{ at = '500ms', kind = 'long-transaction', duration = '1s' }]";
    let (run, page) = run_on(&profile("consumers = 2", "100/s", "2s", consumer), "postgres");
    let (name, trial, figures) = trials(&run).next().unwrap();
    assert_eq!((name, figures.early, figures.done), ("postgres", Some(0), trial.delivery.acknowledged));
    assert!(trial.phases[0].end_to_end_us.min > 0.999e6);
    for wanted in ["none came early", "while a long transaction"] {
        assert!(page.contains(wanted), "{wanted}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn long_check_a_consumer_to_kill_gets_a_message_although_the_others_poll_first() {
    // All rows become due between two polls.
    let rest = "delay = '2s'; [[fault]]; at = '500ms'; kind = 'kill-consumer'; \
                [subjects.postgres]; poll_interval_ms = 6000; ack_wait_ms = 1000";
    let (run, _) = run_on(&profile("consumers = 1", "2/s", "3s", rest), "postgres");
    assert_eq!(run.subjects[0].trials[0].faults.len(), 1);
}

#[test]
#[ignore = "needs Redis and RabbitMQ"]
fn long_check_stock_clients_and_classic_queues_retry_beyond_twenty_attempts() {
    let consumer = "always_fail = '10%'; max_attempts = 25; [subjects]; redis.client = 'stock'; \
                    rabbitmq.client = 'stock'; classic = { backend = 'rabbitmq', kind = 'classic' }";
    let dir = with_profile(&profile("consumers = 2", "100/s", "1s", consumer));
    assert_exit(&queuebench(dir.path(), &words("run quick.toml --via native --require all")), 0);
    let run: Run = serde_json::from_value(record(dir.path())).unwrap();
    assert_eq!(run.subjects.len(), 3);
    for (name, _, figures) in trials(&run) {
        assert!(figures.dead_lettered > 0, "{name}");
        assert_eq!(
            [figures.done + figures.dead_lettered, figures.retries],
            [100, 24 * figures.dead_lettered],
            "{name}"
        );
        assert_eq!(figures.server_moved_dead_letters, name == "rabbitmq");
    }
    assert!(page(dir.path()).contains("not flushed, classic queue"));
}

fn assert_busy_workers_finish_what_arithmetic_says(backends: &str) {
    let profile = profile("consumers = 4", "120/s", "3s", "work = '50ms'");
    for (name, trial, _) in trials(&run_on(&profile, backends).0) {
        assert!(
            (72.0..=88.0).contains(&trial.phases[0].received_per_s),
            "{name}: {}",
            trial.phases[0].received_per_s
        );
    }
}

#[test]
#[ignore = "needs NATS and a calm machine"]
fn timed_busy_workers_finish_what_arithmetic_says() {
    assert_busy_workers_finish_what_arithmetic_says("nats");
}

#[test]
#[ignore = "needs several brokers and a calm machine"]
fn long_check_busy_workers_of_every_backend_on_a_calm_machine() {
    assert_busy_workers_finish_what_arithmetic_says("memory,postgres,redis,rabbitmq");
}

#[test]
#[ignore = "needs NATS"]
fn nats_delays_messages_with_its_schedules_and_they_can_fail() {
    // The delay outlasts the load: a queue that looked empty meanwhile would be charged with a loss.
    let consumer = "delay = '6s'; always_fail = '10%'; max_attempts = 2";
    let (run, _) = run_on(&profile("consumers = 2", "200/s", "1s", consumer), "nats");
    let (name, trial, figures) = trials(&run).next().unwrap();
    assert_eq!((name, figures.early, trial.delivery.duplicated), ("nats", Some(0), 0));
    assert_eq!(figures.done + figures.dead_lettered, trial.delivery.acknowledged);
    assert!(figures.dead_lettered > 0 && trial.phases[0].end_to_end_us.min > 5.99e6);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn long_check_a_prefetch_of_one_does_not_keep_the_backlog_of_a_closed_phase_past_the_deadline() {
    let profile = profile("consumers = 1", "", "2s", "prefetch = 1")
        .replace("'open', rate = ''", "'closed', in_flight = 100");
    for (name, trial, figures) in trials(&run(&profile, "postgres").0) {
        assert_eq!(figures.done + figures.cleared, trial.delivery.acknowledged, "{name}");
    }
}

#[test]
fn what_has_no_such_consumers_is_refused() {
    let dir = with_profile(&profile("consumers = 1", "10/s", "1s", "fail = '10%'"));
    for (line, wanted) in [
        ("compare kv", "[consumer] is for queues"),
        ("compare queues --backends null", "need retries"),
        ("compare queues --backends nats --shards 2", "must be 1 with jobs that fail"),
        ("plan nats", "does not go with jobs that fail"),
    ] {
        assert_fails(&queuebench(dir.path(), &words(&format!("{line} --profile quick.toml"))), 2, wanted);
    }
}
