use queuebench_model::{ConsumerFigures, DeliveryLimit, Outcome, keeping_up};
use queuebench_queue::memory::{Memory, MemoryConfig};
use queuebench_queue::{Limit, Queue};
use tokio_util::sync::CancellationToken;

use super::tally::{Attempt, Ending};
use super::*;
use crate::client::null::Null;
use crate::clock::Nanos;
use crate::envelope::Envelope;
use crate::trial::tests::{plan, spec};
use crate::trial::{TrialConfig, run};

const OPEN: &str = "model = 'open', rate = '2k/s', duration = '500ms'";

fn spec_of(phase: &str, keys: &str) -> TrialConfig {
    spec(&format!(
        "name = 'a'\nworkload = {{ payload = '64B', consumers = 2 }}\nphase = [{{ name = 'a', {phase} }}]\nconsumer = {{ {keys} }}"
    ))
}

fn run_over<Q: Queue>(open: fn() -> Q, spec: &TrialConfig) -> (Trial, ConsumerFigures) {
    let queues: Vec<_> = (0..spec.profile.queues()).map(|_| Arc::new(open())).collect();
    let trial = run(&queues, &plan(spec), spec, &CancellationToken::new(), &mut |_| {}).unwrap().trial;
    let figures = trial.phases[0].consumers.clone().unwrap();
    (trial, figures)
}

fn memory() -> Memory<Message> {
    Memory::open(MemoryConfig::default()).unwrap()
}

/// How many jobs have left the backlog, and the shortest time that one of them was in it.
fn taken(trial: &Trial) -> (u64, f64) {
    let slices = &trial.phases[0].timeline.as_ref().unwrap().taken.as_ref().unwrap().slices;
    let shortest_us = slices.iter().filter(|waits| waits.count > 0).map(|waits| waits.min_us);
    (slices.iter().map(|waits| waits.count).sum(), shortest_us.fold(f64::INFINITY, f64::min))
}

#[test]
fn a_thousand_workers_wait_on_two_threads_and_their_jobs_are_no_backlog() {
    // With ten workers the drain deadline would pass.
    let (trial, figures) = run_over(memory, &spec_of(OPEN, "work = '1s', concurrency = 500, prefetch = 500"));
    assert_eq!((trial.outcome(), figures.done_by_consumer.len()), (Outcome::Kept, 2));
    let (count, shortest_wait_us) = taken(&trial);
    assert_eq!([figures.done, count], [trial.delivery.acknowledged; 2]);
    let shortest_us = trial.phases[0].end_to_end_us.min;
    assert!(shortest_wait_us + 0.9e6 < shortest_us, "a job leaves the backlog before its work");
}

#[test]
#[ignore = "needs a calm machine"]
fn long_check_ten_thousand_workers_wait_on_two_threads() {
    // With a hundred workers the drain deadline would pass.
    let spec = spec_of(
        "model = 'open', rate = '10k/s', duration = '1s'",
        "work = '4s', concurrency = 5000, prefetch = 5000",
    );
    let (trial, figures) = run_over(memory, &spec);
    assert_eq!((trial.outcome(), figures.done_by_consumer.len()), (Outcome::Kept, 2));
    assert_eq!(figures.done, trial.delivery.acknowledged);
    assert!(trial.phases[0].end_to_end_us.min > 3.99e6);
    let found = keeping_up(&trial, &trial.phases[0], None).unwrap();
    assert_eq!(found.delivered_per_s, figures.done as f64, "long work lowers no rate: {found:?}");
    assert!(!found.fell_behind(), "messages in work are no backlog: {found:?}");
    let (count, shortest_wait_us) = taken(&trial);
    assert_eq!(count, figures.done);
    assert!(shortest_wait_us < 3.99e6, "a job leaves the backlog before its work");
}

#[test]
fn a_retry_that_the_queue_drops_is_missing_although_it_was_delivered() {
    let mut spec = spec_of(OPEN, "fail = '20%'");
    Arc::make_mut(&mut spec.profile).drain_deadline.0 = Duration::from_secs(5);
    let (trial, figures) = run_over(Null::default, &spec);
    assert!((150..250).contains(&figures.retries), "{figures:?}");
    assert_eq!(trial.delivery.lost + trial.not_received, figures.retries);
}

#[test]
fn the_backlog_of_a_closed_phase_is_cleared_without_work() {
    let (trial, figures) =
        run_over(memory, &spec_of("model = 'closed', in_flight = 8, duration = '500ms'", "work = '100ms'"));
    assert_eq!(figures.done + figures.cleared, trial.delivery.acknowledged);
    assert!(figures.cleared > figures.done);
    assert_eq!(trial.phases[0].end_to_end_us.count, figures.done);
}

#[test]
fn only_a_few_long_waits_show_stranded_messages() {
    for (p50, max, wanted) in [(2e3, 30.1e6, Some(30.0)), (2e3, 5e6, None), (20e6, 40e6, None)] {
        assert_eq!(stranded_s(Duration::from_secs(30), &Latency { p50, max, ..Latency::default() }), wanted);
    }
}

fn attempt(sequence: u64, deliveries: u32, began: Nanos) -> Attempt {
    let message =
        Envelope { trial_id: 0, sequence, due: 0, key: 0, producer: 0, phase: 0, payload_bytes: 48 };
    Attempt {
        message,
        group: 0,
        consumer: 0,
        began,
        held: 0,
        is_cleared: false,
        deliveries,
        has_failed: false,
    }
}

fn tally(keys: &str, limit: Option<Limit>) -> Tally {
    let spec = spec_of(OPEN, keys);
    Tally::new(spec.profile.consumer.as_ref().unwrap(), 2, limit, &plan(&spec), &spec)
}

/// Delivers these sequences of one key to two consumers in turn.
fn deliver(keys: &str, sequences: &[u64]) -> (Vec<Ending>, ConsumerFigures) {
    let mut tally = tally(keys, None);
    let endings = sequences.iter().enumerate().map(|(turn, &sequence)| {
        let attempt = Attempt { consumer: turn % 2, ..attempt(sequence, 1, 1) };
        tally.begin(&attempt);
        tally.end(&attempt, 1, 1)
    });
    (endings.collect(), tally.phases[0].figures())
}

#[test]
fn attempts_count_across_consumers_and_one_too_many_is_a_duplicate() {
    let (endings, figures) = deliver("always_fail = '100%', max_attempts = 3", &[0; 4]);
    assert_eq!(endings, [Ending::Retry, Ending::Retry, Ending::DeadLetter, Ending::DeadLetterAgain]);
    assert_eq!((figures.waiting_us.count, figures.dead_lettered), (1, 0), "it was not read back");
}

#[test]
fn a_key_is_out_of_order_although_each_consumer_saw_it_in_order() {
    assert_eq!(deliver("", &[1, 0, 2, 3]).1.done_out_of_order, Some(1));
}

#[test]
fn a_message_before_its_delay_is_early() {
    assert_eq!(deliver("delay = '1s'", &[0]).1.early, Some(1));
}

#[test]
fn jobs_in_their_backoff_are_no_backlog() {
    let spec = spec_of(
        "model = 'open', rate = '100/s', duration = '200ms'",
        "always_fail = '100%', max_attempts = 2, backoff = '500ms'",
    );
    let (trial, figures) = run_over(memory, &spec);
    let (count, shortest_wait_us) = taken(&trial);
    assert_eq!(count, 20, "each job leaves the backlog once");
    assert!(shortest_wait_us + 450e3 < figures.slowest_dead_letter_us, "and does so before its backoff");
}

#[test]
fn a_job_that_fails_in_its_last_delivery_is_a_dead_letter() {
    let mut tally = tally("always_fail = '100%', max_attempts = 3", Some(Limit::new("limit", 3)));
    let endings = [attempt(0, 2, 1), attempt(0, 3, 1), attempt(1, 2, 1)].map(|attempt| {
        tally.begin(&attempt);
        tally.end(&attempt, 1, 1)
    });
    assert_eq!(endings, [Ending::Retry, Ending::DeadLetter, Ending::Retry]);
    assert_eq!([tally.early_dead_letters, tally.unfinished_after(2), tally.unfinished_after(3)], [1, 1, 0]);
}

#[test]
fn waiting_for_a_redelivery_after_the_load_is_no_pause() {
    for (deliveries, pause_us) in [(1, 30e6), (2, 1e6)] {
        let mut tally = tally("event = [{ at = '100ms', kind = 'leave' }]", None);
        tally.end_phase(0, 1_000_000_000);
        tally.begin(&attempt(0, deliveries, 30_000_000_000));
        assert_eq!(tally.periods()[0].longest_pause_us, pause_us);
    }
}

#[test]
fn a_delivery_limit_excuses_only_what_it_can_explain() {
    let spec = spec_of(OPEN, "");
    let queue = Arc::new(memory());
    let mut outcome =
        run(&[Arc::clone(&queue)], &plan(&spec), &spec, &CancellationToken::new(), &mut |_| {}).unwrap();
    outcome.ledger.consumers.clear();
    let all = outcome.trial.delivery.acknowledged;
    let mut judge = |used_up, may_be_used_up| {
        let setting = "most = 3".to_owned();
        outcome.trial.delivery_limit =
            Some(DeliveryLimit { setting, early_dead_letters: 0, used_up, may_be_used_up });
        outcome.ledger.add_to(&mut outcome.trial, queue.promise(), 1);
        outcome.trial.outcome()
    };
    assert_eq!(judge(all, Some(all)), Outcome::Kept);
    assert_eq!(judge(all - 1, Some(all - 1)), Outcome::Broken);
    assert!(judge(0, None).cause().unwrap().ends_with("dropped them at most = 3"));
}
