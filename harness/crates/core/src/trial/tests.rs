//! Trials over the null subject, which check the harness's own accounting.

use std::sync::Arc;

use queuebench_model::{LoadVerdict, Outcome};
use queuebench_queue::Queue;
use queuebench_queue::memory::{FullPolicy, Memory, MemoryConfig};
use queuebench_queue::message::Message;
use queuebench_waiting::DEADLINE;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::client::null::Null;
use crate::event::Event;
use crate::ledger::{Ledger, ProducerLedger};
use crate::plan::{Plan, Shard};
use crate::profile::Profile;
use crate::recorder::{AckRecorder, SendRecorder, WindowClock, Windows};

pub(crate) fn spec(profile: &str) -> TrialConfig {
    TrialConfig { trial_id: 77, ..TrialConfig::standalone("null", Profile::parse(profile, "test").unwrap()) }
}

pub(crate) fn plan(spec: &TrialConfig) -> Arc<Plan> {
    Arc::new(Plan::new(&spec.profile, spec.seed, spec.shard).unwrap())
}

fn run_null(profile: &str) -> Measurement {
    let spec = spec(profile);
    run(&[Arc::new(Null::default())], &plan(&spec), &spec, &CancellationToken::new(), &mut |_| {}).unwrap()
}

/// Runs `phases` over a memory queue that blocks publishers at `capacity`; also returns the trial's warnings.
fn run_bounded(capacity: usize, phases: &str) -> (Measurement, Vec<String>) {
    let spec = spec(&format!("name = 'bounded'\n[workload]\npayload = '128B'\n{phases}"));
    let config = MemoryConfig { capacity, full: FullPolicy::Wait, ..MemoryConfig::default() };
    let queue = Arc::new(Memory::<Message>::open(config).unwrap());
    let mut warnings = Vec::new();
    let outcome = run(&[queue], &plan(&spec), &spec, &CancellationToken::new(), &mut |event| {
        if let Event::Warning { text } = event {
            warnings.push(text);
        }
    });
    (outcome.unwrap(), warnings)
}

const OPEN: &str = r#"
name = "open"
[workload]
payload = "128B"
producers = 2
consumers = 2
groups = 2
keys = { kind = "uniform", count = 10 }
[[phase]]
name = "steady"
model = "open"
rate = "2k/s"
duration = "500ms"
[[phase]]
name = "burst"
model = "closed"
in_flight = 64
duration = "100ms"
"#;

#[test]
fn every_message_is_accounted_for_in_every_group() {
    let outcome = run_null(OPEN);
    let delivery = &outcome.trial.delivery;
    assert_eq!(delivery.attempted, delivery.acknowledged);
    assert_eq!(delivery.received, delivery.acknowledged * 2, "two groups");
    assert_eq!((delivery.lost, delivery.duplicated, delivery.reordered), (0, 0, 0));
    assert_eq!((delivery.corrupted, delivery.stray, delivery.unknown), (0, 0, 0));
    let [steady, burst] = &outcome.trial.phases[..] else { panic!("two phases") };
    assert_eq!(steady.response_us.count, 1_000, "every slot of the plan was sent");
    assert_eq!(steady.end_to_end_us.count, 2_000);
    assert_eq!(steady.response_us.count + burst.response_us.count, delivery.acknowledged);
    assert_eq!(burst.service_us, burst.response_us, "in a closed phase a message is due when it is sent");
    assert_eq!(burst.schedule_lag_us.count, burst.response_us.count);
    assert_ne!(steady.service_us, steady.response_us);
    assert_eq!(steady.offered_per_s, Some(2_000.0));
    let windows = &outcome.trial.series.windows;
    assert_eq!(windows.iter().map(|w| w.sent).sum::<u64>(), delivery.attempted);
    assert_eq!(windows.iter().map(|w| w.received).sum::<u64>(), delivery.received);
    assert_eq!(windows.last().unwrap().backlog, Some(0));
}

#[test]
fn a_closed_phase_sends_nothing_before_it_begins() {
    // Only a trial with a fault keeps the due times. Without a runner, nobody injects it.
    let trial = run_null(&format!("fault = [{{ at = '1ms', kind = 'kill-producer' }}]{OPEN}")).trial;
    let between_s = trial.phases[0].end_s..trial.phases[1].start_s;
    let bins = trial.message_times.expect("it has a fault").bins;
    let early = bins.values().find(|bin| between_s.contains(&crate::clock::seconds(bin.first_due)));
    assert_eq!(early, None, "{between_s:?}");
}

#[test]
fn a_phase_lasts_its_full_duration_after_its_last_message() {
    let sparse = OPEN.replace("2k/s", "15/m");
    let outcome = run_null(&sparse);
    let [sparse, burst] = &outcome.trial.phases[..] else { panic!("two phases") };
    assert_eq!(sparse.response_us.count, 1, "the next one would be due after four seconds");
    assert!(burst.start_s >= 0.5, "{burst:?}");
    // Only a message that goes out late prolongs its phase.
    let latest_end_s = f64::max(0.5, sparse.schedule_lag_us.max / 1e6) * 1.01;
    assert!((0.5..latest_end_s).contains(&sparse.end_s), "{sparse:?}");
}

/// On a busy machine, the last messages are sent after their phase. So the load waits before the backlog is counted.
#[test]
fn a_backlog_is_built_and_drained() {
    for consumers in ["paused", "absent"] {
        drained(consumers, true);
    }
}

#[test]
#[ignore = "needs a calm machine"]
fn timed_a_backlog_drains_before_its_phase_ends() {
    for consumers in ["paused", "absent"] {
        let backlog = drained(consumers, false);
        assert!(backlog.time_to_parity_s < 0.3 && backlog.drain_per_s > 10_000.0, "{backlog:?}");
    }
}

/// 100 messages wait. Four workers finish 400 a second while 100 arrive, so the drain takes a third of a second.
#[test]
#[ignore = "needs a calm machine"]
fn timed_a_small_backlog_drains_as_arithmetic_says() {
    let outcome = run_null(
        "name = 'small'\nworkload = { payload = '128B', consumers = 4 }\nconsumer.work = '10ms'\n\
         phase = [{ name = 'build', model = 'open', rate = '100/s', duration = '1s', consumers = 'paused' }, \
                  { name = 'drain', model = 'open', rate = '100/s', duration = '2s' }]",
    );
    let backlog = outcome.trial.backlog.unwrap();
    assert!((0.28..0.42).contains(&backlog.time_to_parity_s), "{backlog:?}");
}

/// The queue takes 50 of the 300 messages, and the others wait for its answer. Four workers finish at most 400 a second, so
/// they need 0.45 s until only the 120 of the live load are left.
#[test]
fn a_backlog_includes_the_messages_that_the_queue_has_not_taken_yet() {
    let (outcome, _) = run_bounded(
        50,
        "consumers = 4\n[consumer]\nwork = '10ms'\n\
         [[phase]]\nname = 'build'\nmodel = 'open'\nrate = '1k/s'\nduration = '300ms'\nconsumers = 'absent'\n\
         [[phase]]\nname = 'drain'\nmodel = 'open'\nrate = '2k/s'\nduration = '50ms'",
    );
    let backlog = outcome.trial.backlog.unwrap();
    assert!(backlog.time_to_parity_s > 0.4, "{backlog:?}");
}

/// 300 messages wait for one worker, and 100 more arrive each second.
fn drain_under_load(work: &str, longest: &str) -> Measurement {
    run_null(&format!(
        "name = 'drain'\nworkload = {{ payload = '128B', consumers = 1 }}\nconsumer.work = '{work}'\n\
         phase = [{{ name = 'build', model = 'open', rate = '3k/s', duration = '100ms', consumers = 'paused' }}, \
         {{ name = 'drain', model = 'open', rate = '100/s', duration = '{longest}', end_after_drain = '100ms' }}]"
    ))
}

#[test]
fn a_phase_ends_soon_after_its_backlog_is_gone() {
    let Measurement { trial, partial, .. } = drain_under_load("10us", &format!("{}s", DEADLINE.as_secs()));
    let drain = &trial.phases[1];
    let after_drain_s = drain.end_s - drain.start_s - trial.backlog.unwrap().time_to_parity_s;
    assert!(after_drain_s >= 0.09, "{after_drain_s}");
    assert!(drain.end_s < DEADLINE.as_secs_f64(), "it lasted its whole duration: {drain:?}");
    assert_eq!((trial.outcome(), partial), (Outcome::Kept, false));
}

#[test]
fn a_backlog_that_outlasts_its_phase_leaves_the_trial_not_verified() {
    let trial = drain_under_load("1ms", "150ms").trial;
    let cause = "phase drain reached its `duration` of 150ms before the backlog had been gone for 100ms";
    assert_eq!((trial.outcome().cause(), trial.delivery.lost), (Some(cause), 0));
}

fn drained(consumers: &str, drain_first: bool) -> queuebench_model::Backlog {
    let profile = r#"
name = "backlog"
[workload]
payload = "128B"
[[phase]]
name = "build"
model = "open"
rate = "10k/s"
duration = "300ms"
consumers = "CONSUMERS"
[[phase]]
name = "drain"
model = "open"
rate = "1k/s"
duration = "300ms"
drain_first = DRAIN_FIRST
"#;
    let outcome =
        run_null(&profile.replace("CONSUMERS", consumers).replace("DRAIN_FIRST", &drain_first.to_string()));
    let backlog = outcome.trial.backlog.unwrap();
    assert_eq!(backlog.messages, 3_000);
    assert!(backlog.build_s >= 0.29, "{backlog:?}");
    assert!(backlog.time_to_parity_s > 0.0 && backlog.drain_per_s > 0.0, "{backlog:?}");
    assert_eq!(outcome.trial.delivery.lost, 0);
    backlog
}

/// With 100 µs between slots, a group has 50 of them, and its first waits 4.9 ms for its last.
#[test]
fn a_group_skips_no_slot_and_its_wait_counts_in_the_latency() {
    let outcome = run_null(
        r#"
name = "groups"
pacing_slack = "5ms"
workload = { payload = "128B", producers = 2 }
phase = [{ name = "steady", model = "open", rate = "10k/s", duration = "50ms" }]
"#,
    );
    let phase = &outcome.trial.phases[0];
    assert_eq!((phase.end_to_end_us.count, outcome.trial.delivery.duplicated), (500, 0));
    assert!(phase.schedule_lag_us.p95 > 4_500.0, "{:?}", phase.schedule_lag_us);
    assert!(phase.end_to_end_us.p95 > 4_500.0, "{:?}", phase.end_to_end_us);
    assert_eq!(
        serde_json::to_value(phase.pacing).unwrap(),
        serde_json::json!({ "spins": false, "slack_us": 5_000 })
    );
}

/// A group has five messages.
#[test]
fn a_group_that_fits_only_in_part_loses_and_repeats_nothing() {
    let (outcome, _) =
        run_bounded(3, "[[phase]]\nname = 'burst'\nmodel = 'open'\nrate = '20k/s'\nduration = '10ms'");
    let (phase, delivery) = (&outcome.trial.phases[0], &outcome.trial.delivery);
    assert_eq!([phase.schedule_lag_us.count, phase.response_us.count, phase.end_to_end_us.count], [200; 3]);
    assert_eq!([delivery.lost, delivery.duplicated, delivery.reordered, delivery.unknown], [0; 4]);
}

#[test]
fn back_pressure_is_not_counted_as_harness_lag() {
    let phases = r#"
[[phase]]
name = "steady"
model = "open"
rate = "500k/s"
duration = "10ms"
"#;
    let (outcome, _) = run_bounded(1, phases);
    let phase = &outcome.trial.phases[0];
    assert!(phase.blocked > 0, "{phase:?}");
    assert_eq!(phase.load_verdict, LoadVerdict::OfferedRateNotReached, "{phase:?}");
    assert!(phase.schedule_lag_us.p99 > phase.service_us.p99, "the wait is before the sending: {phase:?}");
}

#[test]
fn a_queue_that_is_full_before_its_consumers_are_back_holds_up_no_trial() {
    let phases = r#"
[[phase]]
name = "build"
model = "closed"
in_flight = 64
duration = "1500ms"
consumers = "paused"
[[phase]]
name = "drain"
model = "open"
rate = "1k/s"
duration = "200ms"
"#;
    let (outcome, warnings) = run_bounded(100, phases);
    assert!(
        warnings.iter().any(|text| text.starts_with("phase build: the queue stopped taking")),
        "{warnings:?}"
    );
    assert_eq!(outcome.trial.phases[1].response_us.count, 200, "the next phase is as planned");
    assert_eq!(outcome.trial.delivery.lost, 0);
}

#[test]
fn a_stop_ends_a_long_trial_early_with_what_was_measured() {
    let spec = spec(&OPEN.replace("500ms", "1h"));
    let stop = CancellationToken::new();
    let outcome = run(&[Arc::new(Null::default())], &plan(&spec), &spec, &stop, &mut |event| {
        if let Event::Progress(snapshot) = event
            && snapshot.acknowledged > 100
        {
            stop.cancel();
        }
    })
    .unwrap();
    assert!(outcome.partial);
    assert_eq!(outcome.trial.phases.len(), 1, "the second phase was not begun");
    let phase = &outcome.trial.phases[0];
    assert!(phase.response_us.count > 100);
    assert_eq!(outcome.trial.delivery.lost, 0);
    // Its rates are those of the time it had, not of the hour that was planned.
    assert!(
        phase.end_s < 600.0 && phase.achieved_per_s > phase.response_us.count as f64 / 600.0,
        "{phase:?}"
    );
    assert!((phase.offered_per_s.unwrap() / 2_000.0 - 1.0).abs() < 0.05, "{phase:?}");
}

#[test]
fn every_topic_has_producers_groups_and_consumers_of_its_own() {
    let spec = spec(&OPEN.replace("producers = 2", "producers = 2\ntopics = 3"));
    let topics: Vec<_> = (0..3).map(|_| Arc::new(Null::default())).collect();
    let outcome = run(&topics, &plan(&spec), &spec, &CancellationToken::new(), &mut |_| {}).unwrap();
    let delivery = &outcome.trial.delivery;
    assert_eq!(outcome.ledger.producers.len(), 6);
    assert_eq!(outcome.ledger.consumers.len(), 12, "three topics, two groups, two consumers");
    assert_eq!(outcome.trial.phases[0].response_us.count, 1_000, "the rate is of all topics together");
    assert_eq!(delivery.received, delivery.acknowledged * 2, "two groups");
    assert_eq!((delivery.lost, delivery.duplicated, delivery.reordered, delivery.stray), (0, 0, 0, 0));
    for queue in &topics {
        assert!(queue.statistics().accepted > 0, "every topic was sent to");
    }
}

#[test]
fn a_consumer_group_belongs_to_one_topic_of_one_trial() {
    let ours = spec(OPEN);
    let name = |spec: &TrialConfig, topic: u16, group| {
        subscription(spec.trial_id, spec.first_topic + topic, group).group
    };
    assert_eq!(name(&ours, 0, 1), "qb-000000000000004d-topic-0-group-1");
    let second = TrialConfig { shard: Shard { index: 1, of: 2 }, ..ours.clone() };
    assert_eq!(
        name(&second, 0, 1),
        name(&ours, 0, 1),
        "shards share the groups of the topics that they share"
    );
    let apart = TrialConfig { first_topic: 3, ..second };
    assert_eq!(name(&apart, 0, 1), name(&ours, 3, 1), "and no others");
    let others = TrialConfig { trial_id: 78, ..ours.clone() };
    assert_ne!(name(&others, 0, 1), name(&ours, 0, 1), "another trial has groups of its own");
}

/// A faulty generator skips slots of its plan and does not report it.
#[test]
fn a_generator_that_skips_is_caught_with_the_exact_count() {
    let spec = spec(
        "name = \"skips\"\n[workload]\npayload = \"128B\"\n\
         [[phase]]\nname = \"steady\"\nmodel = \"open\"\nrate = \"1k/s\"\nduration = \"1s\"\n",
    );
    let plan = plan(&spec);
    let schedule = plan.phases[0].schedule.as_ref().unwrap();
    let outcome_without = |skipped: &[u64]| {
        let start = 1_000_000_000;
        let windows = WindowClock::new(500_000_000);
        windows.start(start);
        let mut send = SendRecorder::new(1, Windows::new(windows.clone()));
        let mut ack = AckRecorder::new(1, Windows::new(windows));
        let mut ledger = ProducerLedger::default();
        for slot in (0..schedule.slots()).filter(|slot| !skipped.contains(slot)) {
            let due = start + schedule.due_ns(slot);
            send.send(0, due, due + 10_000);
            ack.acknowledge(0, due, due + 10_000, due + 50_000);
            let sequence = ledger.attempt();
            ledger.acknowledge(sequence);
        }
        let end = start + 1_000_000_000;
        let collected = parts::Collected {
            origin: start,
            marks: vec![assemble::PhaseMark {
                start,
                planned_end: end,
                sending_ended: end,
                received_while_sending: 0,
                own_cpu_s: 0.0,
                saturated_thread: None,
                has_hidden_threads: false,
            }],
            producers: vec![parts::ProducerResult { send, ack, ledgers: vec![(0, ledger)] }],
            consumers: Vec::new(),
            backlog: None,
            window_ns: 500_000_000,
            drain_deadline_passed: false,
            partial: false,
            usage_before: parts::OwnUsage::default(),
            usage_after: parts::OwnUsage::default(),
        };
        let judge = |ledger: &Ledger, _: &[_]| ledger.judge(Null::default().promise(), 0);
        parts::assemble(collected, &plan, &spec, 0, &judge, &mut |_| {}).unwrap().trial
    };
    let honest = outcome_without(&[]);
    assert_eq!(honest.phases[0].unsent, 0);
    assert_eq!(honest.phases[0].load_verdict, LoadVerdict::Ok);
    // Three of a thousand: far too few to show in the rate.
    let liar = outcome_without(&[0, 499, 500]);
    assert_eq!(liar.phases[0].unsent, 3);
    assert_eq!(liar.phases[0].load_verdict, LoadVerdict::OfferedRateNotReached);
    assert_eq!(liar.delivery.lost, 0, "what was never sent is not lost");
}

#[test]
fn open_phases_follow_each_other_by_the_plan_while_consumers_are_behind() {
    let phases = |drains: bool| {
        format!(
            "[[phase]]\nname = 'rush'\nmodel = 'open'\nrate = '500/s'\nduration = '200ms'\n\
             [[phase]]\nname = 'after'\nmodel = 'open'\nrate = '20/s'\nduration = '200ms'\ndrain_first = {drains}\n\
             [consumer]\nwork = '20ms'\n"
        )
    };
    // The rush leaves at least 0.8 s of work.
    let [on_one_clock, drained] =
        [false, true].map(|drains| run_bounded(1_000, &phases(drains)).0.trial.phases);
    assert!((on_one_clock[1].start_s - 0.2).abs() < 1e-9, "{:?}", on_one_clock[1]);
    assert!(on_one_clock[1].end_to_end_us.min > 500e3, "{:?}", on_one_clock[1]);
    assert!(drained[1].start_s > 0.9, "{:?}", drained[1]);
}
