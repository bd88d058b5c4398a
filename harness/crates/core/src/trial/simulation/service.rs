//! Holds the judge against services in simulated time: no failing one passes, and no sound one is blamed.
//!
//! The real watcher polls a simulated broker, and the real reader gets its results. A drawn service is sound, slow or
//! failing, or never acknowledges. It acknowledges each message, or in steps of up to 60 s. The load has one partition and
//! a constant rate, and the broker removes no message.
//!
//! `QUEUEBENCH_SIMULATION_SEEDS=17..18 cargo test --workspace --lib simulation::service` repeats one run.

use std::ops::Range;

use queuebench_model::{Doubt, Durability, Metric, Provisioner, Route, Subject, Trial, Verdict};
use queuebench_queue::message::Message as Published;
use queuebench_queue::service::Place;
use queuebench_queue::{Outcome, Queue as _};
use queuebench_reports::conclusion::{Conclusion, Ending, find_outages, summarize};
use queuebench_reports::objective::Objective;
use queuebench_reports::run::Run;
use serde_json::json;

use crate::client::null::Null;
use crate::client::service::{Ids, Sent, UnderWay, Way};
use crate::clock::Nanos;
use crate::description::service::ServiceConfig;
use crate::ledger::{ConsumerLedger, Ledger, ProducerLedger};
use crate::recorder::{AckRecorder, ReceiveRecorder, SendRecorder, WindowClock, Windows};
use crate::trial::TrialConfig;
use crate::trial::assemble::{Collected, PhaseMark, assemble};
use crate::trial::consumer::SharedLedger;
use crate::trial::producer::ProducerResult;
use crate::trial::service::Records;
use crate::trial::service::group::Watcher;
use crate::trial::service::results::Reader;
use crate::trial::usage::OwnUsage;

mod case;
pub(super) mod outages;

use case::{Case, Health, Message, Results};

const SEEDS: Range<u64> = 100..114;
const MORE_SEEDS: Range<u64> = SEEDS.end..140;
/// No rule was fitted to these.
const FURTHER_SEEDS: Range<u64> = 2_000_000..2_000_500;
const POLL_S: f64 = 0.05;
const DRAIN_S: f64 = 75.0;

fn nanos(seconds: f64) -> Nanos {
    (seconds * 1e9).round() as Nanos
}

fn service_config(case: &Case) -> ServiceConfig {
    let mut keys = json!({ "server": "kafka", "to": "orders" });
    if case.broker.is_some() {
        keys["group"] = "billing".into();
    }
    if case.results.is_some() {
        keys["results"] = "bills".into();
        keys["match"] = "body.id".into();
    }
    if case.results == Some(Results::TwoWithExpectation) {
        keys["expect"] = "body.status=SUCCESS".into();
    }
    serde_json::from_value(keys).unwrap()
}

/// Plays the trial's threads, until nothing is awaited or the deadline passes.
fn run(case: &Case, messages: &[Message]) -> Run {
    let Case { rate_per_s, length_s, .. } = case;
    let trial_config = crate::trial::tests::spec(&format!(
        "name = 'simulated'\ndrain_deadline = '{DRAIN_S}s'\n[workload]\npayload = '128B'\nproducers = 1\n\
         [[phase]]\nname = 'steady'\nmodel = 'open'\nrate = '{rate_per_s}/s'\nduration = '{length_s}s'"
    ));
    let plan = crate::trial::tests::plan(&trial_config);
    let config = service_config(case);
    let window_clock = WindowClock::for_server(&trial_config.profile, 0);
    window_clock.start(0);
    let windows = || Windows::new(window_clock.clone());

    let ids = Ids::new(1, 1, crate::plan::Shard::WHOLE);
    let first = case.state(messages, 0.0);
    let way = Way::new(case.results.is_some(), &[], false);
    let under_way =
        UnderWay::new(ids, case.sight().map(|sight| (sight, &first, way)), case.results.is_some(), 0);
    let mut watcher = case.sight().map(|sight| Watcher::new(&config, &under_way, sight, &first, 0));
    let mut reader = Reader::new(&config, &under_way);
    let ledger = SharedLedger::new(ConsumerLedger::new(0, 1, 1));
    let sight = if case.results.is_some() { None } else { case.sight() };
    let recorder = std::sync::Arc::new(parking_lot::Mutex::new(ReceiveRecorder::new(1, windows())));
    let mut records = Records::new(ledger.clone(), recorder.clone(), sight);
    records.route = window_clock.route(Route::Delivering { topic: 0, group: 0 });
    let publishing = window_clock.route(Route::Publishing { topic: 0 }).unwrap();
    let mut producer = ProducerResult {
        send: SendRecorder::new(1, windows()),
        ack: AckRecorder::new(1, windows()),
        ledgers: vec![(0, ProducerLedger::default())],
    };

    let mut unsent = (0..).zip(messages).peekable();
    let mut results = case.results(messages).into_iter().peekable();
    let end_s = f64::from(*length_s);
    let mut now = 0.0;
    let is_awaited = |now| under_way.may_still_come(nanos(now), config.timeout.0) > 0;
    while now < end_s || now < end_s + DRAIN_S && is_awaited(now) {
        now += POLL_S;
        while let Some((sequence, message)) = unsent.next_if(|(_, message)| message.due <= now) {
            let due = nanos(message.due);
            producer.ledgers[0].1.attempt();
            producer.send.send(0, due, due);
            producer.ledgers[0].1.acknowledge(sequence);
            producer.ack.acknowledge(0, due, due, due + 500_000);
            publishing.note_request(due);
            publishing.note_success(None, due, due + 500_000);
            let sent = Sent { producer: 0, sequence, phase: 0, due };
            under_way.send(sent);
            under_way.settle(
                sent,
                Outcome::Acknowledged,
                Some(Place { partition: 0, offset: sequence.into() }),
            );
        }
        while let Some((at, number, status)) = results.next_if(|(at, ..)| *at <= now) {
            let body = format!("{{\"id\":{},\"status\":\"{status}\"}}", ids.id_of(0, number));
            reader.as_mut().unwrap().take(&Published::new(body), &mut records, nanos(at));
        }
        if let Some(watcher) = &mut watcher {
            let poll = under_way.begin_poll(nanos(now));
            watcher.take(poll, &case.state(messages, now), &mut records, nanos(now));
        }
    }
    let has_given_up = is_awaited(now);
    watcher.into_iter().for_each(|watcher| watcher.finish(&mut records.seen, &[], nanos(now)));
    reader.into_iter().for_each(|reader| reader.finish(0, &mut records));
    let seen = records.into_result(nanos(now)).of_service.unwrap();
    let recorder = std::sync::Arc::into_inner(recorder).unwrap().into_inner();
    let consumer = crate::trial::consumer::ConsumerResult::new(vec![ledger.take()], recorder, Vec::new());

    let end = nanos(end_s);
    let mark = PhaseMark {
        start: 0,
        planned_end: end,
        sending_ended: end,
        received_while_sending: 0,
        own_cpu_s: 0.0,
        saturated_thread: None,
        has_hidden_threads: false,
    };
    let collected = Collected {
        origin: 0,
        marks: vec![mark],
        producers: vec![producer],
        consumers: vec![consumer],
        backlog: None,
        window_ns: trial_config.profile.window_ns(),
        drain_deadline_passed: has_given_up,
        partial: false,
        usage_before: OwnUsage::default(),
        usage_after: OwnUsage::default(),
    };
    let promise = Ledger::promise_to(false, Null::default().promise());
    let promise =
        queuebench_queue::Promise { delivery: queuebench_queue::DeliveryPromise::AtLeastOnce, ..promise };
    let judge = |ledger: &Ledger, _: &[_]| ledger.judge(promise, 1);
    let mut outcome = assemble(collected, &plan, &trial_config, 1, &judge, &mut |_| ()).unwrap();
    outcome.trial.doubt = has_given_up.then(|| Doubt::Unsettled("the deadline passed".to_owned()));
    outcome.ledger.add_to(&mut outcome.trial, promise, 1);
    seen.add_to(&mut outcome.trial, &config, &under_way, &trial_config.profile);
    find_outages(&mut outcome.trial);
    record_of(outcome.trial, &trial_config)
}

fn record_of(trial: Trial, config: &TrialConfig) -> Run {
    let mut subject = Subject::new("billing", "service", Provisioner::External, Durability::Volatile);
    subject.trials.push(trial);
    let profile = serde_json::to_value(&*config.profile).unwrap();
    Run { profile: profile.into(), subjects: vec![subject], ..Run::default() }
}

/// With the objective that the p95 is below a limit.
fn conclude(case: &Case, mut run: Run, limit_s: f64) -> Conclusion {
    let conditions = vec![format!("p95 < {:.0}ms", limit_s * 1e3).parse().unwrap()];
    let rate_per_s = case.rate_per_s.into();
    Objective { conditions, phase: "steady".to_owned(), rate_per_s, worker_limit_per_s: None }
        .describe(&mut run.subjects[0]);
    summarize(&mut run);
    Conclusion::from_run(Run::decode(&run.encode()))
}

/// What is wrong with the conclusion, and whether a sound service has passed.
fn check(case: &Case) -> (Vec<String>, bool) {
    let messages = case.play();
    let mut latencies_s = Vec::from_iter(messages.iter().map(|message| message.done - message.due));
    latencies_s.sort_by(f64::total_cmp);
    let p95_s = latencies_s[latencies_s.len() * 95 / 100];
    let run = run(case, &messages);
    let mut mistakes = Vec::new();

    if conclude(case, run.clone(), p95_s * 0.8).passed() {
        mistakes.push(format!("it passed a limit below its p95 of {p95_s:.2} s"));
    }
    // A slow service must fail for its backlog alone.
    let concluded = conclude(case, run.clone(), p95_s * 1.2 + 0.2);
    let as_json = serde_json::to_value(&concluded).unwrap();
    let kept_up = &as_json["subjects"][0]["phases"]["steady"]["kept_up"];
    let is_blamed = concluded.ending == Ending::PromiseBroken
        || concluded.subjects[0].verdict == Some(Verdict::Missed)
        || kept_up == "no";
    let can_be_judged =
        case.results.map_or(case.step_s.is_none(), |kind| kind != Results::TwoWithoutExpectation)
            && case.step_s < Some(DRAIN_S / 2.0);
    let is_right = match case.health {
        Health::Sound => !is_blamed && (concluded.passed() || !can_be_judged),
        Health::Slow => kept_up != "yes" && (kept_up == "no" || !can_be_judged),
        Health::Failing => !concluded.passed(),
        Health::NeverAcknowledges => !concluded.passed() && kept_up != "yes" && !is_blamed,
    };
    if !is_right {
        mistakes
            .push(format!("{:?}, kept up: {kept_up}, {:?}", concluded.ending, concluded.subjects[0].reasons));
    }

    let trial = &run.subjects[0].trials[0];
    if let Some(lowest_us) =
        Metric::EndToEndP95.earliest(&trial.phases[0]).filter(|_| !trial.lacks_messages())
    {
        let range_s = lowest_us / 1.02e6..=trial.phases[0].end_to_end_us.p95 / 0.98e6;
        if !range_s.contains(&p95_s) {
            mistakes.push(format!("its p95 of {p95_s:.3} s is not in {range_s:.3?}"));
        }
    }
    (mistakes, case.health == Health::Sound && concluded.passed())
}

fn assert_no_mistake(seeds: Range<u64>) {
    let runs = seeds.end - seeds.start;
    let mut wrong = Vec::new();
    let mut sound = 0;
    let mut passed = 0;
    for seed in seeds {
        let case = Case::draw(seed);
        let (mistakes, has_passed) = check(&case);
        sound += usize::from(case.health == Health::Sound);
        passed += usize::from(has_passed);
        if !mistakes.is_empty() {
            wrong.push(format!("seed {seed}: {}\n    {case:.2?}", mistakes.join("; ")));
        }
    }
    println!("{runs} services: {} with a mistake; {passed} of {sound} sound ones passed", wrong.len());
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_failing_service_passes_and_no_sound_one_is_blamed() {
    assert_no_mistake(super::chosen_seeds(SEEDS));
}

#[test]
#[ignore = "needs minutes"]
fn long_check_the_same_holds_for_further_services() {
    assert_no_mistake(MORE_SEEDS);
    assert_no_mistake(FURTHER_SEEDS);
}
