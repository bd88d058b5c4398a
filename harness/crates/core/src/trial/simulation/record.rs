//! Hands simulated times to the real recorder, as the threads of a trial do.

use std::ops::Range;
use std::sync::Arc;

use queuebench_model::{Durability, Fault, FaultKind, Provisioner, Route, Trial, UnplannedOutage, Victim};
use queuebench_queue::Queue as _;
use queuebench_reports::conclusion::{find_outages, measure_faults, summarize};
use queuebench_reports::run::Run;

use super::case::{Case, Subject};
use super::queue::Message;
use crate::client::null::Null;
use crate::clock::{self, Nanos};
use crate::ledger::{ConsumerLedger, Ledger, ProducerLedger};
use crate::plan::Plan;
use crate::recorder::{AckRecorder, ReceiveRecorder, RouteRecorder, SendRecorder, Windows};
use crate::trial::TrialConfig;
use crate::trial::assemble::{Collected, PhaseMark, assemble};
use crate::trial::consumer::ConsumerResult;
use crate::trial::producer::ProducerResult;
use crate::trial::usage::OwnUsage;

/// A case's profile, and the plan that the real code makes of it.
pub(super) struct Load {
    config: TrialConfig,
    plan: Arc<Plan>,
}

impl Load {
    pub(super) fn for_case(case: &Case) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut spec = crate::trial::tests::spec(&case.profile(folder.path()));
        spec.seed = case.seed;
        Self { plan: crate::trial::tests::plan(&spec), config: spec }
    }

    /// The phase and the due time of each message.
    pub(super) fn dues(&self, case: &Case) -> Vec<(usize, f64)> {
        let mut dues = Vec::new();
        for (index, (phase, plan)) in case.phases.iter().zip(&self.plan.phases).enumerate() {
            let schedule = plan.schedule.as_ref().unwrap();
            let due = |slot| (index, phase.time.start + clock::seconds(schedule.due_ns(slot)));
            dues.extend((0..schedule.slots()).map(due));
        }
        dues
    }

    /// A run of one subject with one trial.
    pub(super) fn run(&self, case: &Case, messages: &[Message]) -> Run {
        let name = if case.subject == Subject::Store { "etcd" } else { "nats" };
        let mut trial = self.trial(case, messages, Threads::new(case, &self.config));
        if let Some(fault) = &case.fault {
            trial.faults.push(Fault {
                kind: FaultKind::Pause,
                victim: Victim::Servers { names: name.to_owned(), role: None },
                start_s: fault.time.start,
                end_s: Some(fault.time.end),
            });
        }
        measure_faults(&mut trial);
        let mut subject =
            queuebench_model::Subject::new(name, name, Provisioner::Native, Durability::ProcessCrash);
        subject.trials.push(trial);
        let profile = serde_json::to_value(&*self.config.profile).unwrap();
        let mut run = Run { profile: profile.into(), subjects: vec![subject], ..Run::default() };
        summarize(&mut run);
        run
    }

    /// What a trial finds whose profile has no fault. Its heartbeat notes that our process was `stopped`.
    pub(super) fn outages(
        mut self,
        case: &Case,
        messages: &[Message],
        stopped: Option<&Range<f64>>,
    ) -> Vec<UnplannedOutage> {
        self.config.embedded = false;
        let threads = Threads::new(case, &self.config);
        if let Some(&Range { start, end }) = stopped {
            threads.producer.send.windows.clock().note_own_pause(nanos(start), nanos(end));
        }
        let mut trial = self.trial(case, messages, threads);
        find_outages(&mut trial);
        trial.outages
    }

    fn trial(&self, case: &Case, messages: &[Message], mut threads: Threads<'_>) -> Trial {
        for (now, step, number) in events(case, messages) {
            threads.note(step, number as u64, &messages[number], now);
        }
        let mark = |phase: &super::case::Phase| PhaseMark {
            start: nanos(phase.time.start),
            planned_end: nanos(phase.time.end),
            sending_ended: nanos(phase.time.end),
            received_while_sending: 0,
            own_cpu_s: 0.0,
            saturated_thread: None,
            has_hidden_threads: false,
        };
        let groups = u16::from(case.subject != Subject::Store);
        let collected = Collected {
            origin: 0,
            marks: case.phases.iter().map(mark).collect(),
            producers: vec![threads.producer],
            consumers: if groups > 0 { vec![threads.consumer] } else { Vec::new() },
            backlog: None,
            window_ns: self.config.profile.window_ns(),
            drain_deadline_passed: false,
            partial: false,
            usage_before: OwnUsage::default(),
            usage_after: OwnUsage::default(),
        };
        let promise = Ledger::promise_to(false, Null::default().promise());
        let judge = |ledger: &Ledger, _: &[_]| ledger.judge(promise, groups);
        assemble(collected, &self.plan, &self.config, groups, &judge, &mut |_| ()).unwrap().trial
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Send,
    Answer,
    Take,
    Finish,
}

/// In order of time, each with the number of its message.
fn events(case: &Case, messages: &[Message]) -> Vec<(Nanos, Step, usize)> {
    let mut events = Vec::new();
    for (number, message) in messages.iter().enumerate() {
        events.push((nanos(message.sent), Step::Send, number));
        events.push((nanos(message.answered), Step::Answer, number));
        if let Some(served) = message.served.filter(|_| case.subject != Subject::Store) {
            let taken = if case.subject == Subject::Jobs { served.begun } else { served.done };
            events.push((nanos(taken), Step::Take, number));
            events.push((nanos(served.done), Step::Finish, number));
        }
    }
    events.sort_unstable();
    events
}

/// One producer and one consumer.
struct Threads<'c> {
    case: &'c Case,
    producer: ProducerResult,
    consumer: ConsumerResult,
    publishing: Option<RouteRecorder>,
    delivering: Option<RouteRecorder>,
}

impl<'c> Threads<'c> {
    fn new(case: &'c Case, config: &TrialConfig) -> Self {
        let clock = config.window_clock();
        clock.start(0);
        let phases = case.phases.len();
        let windows = || Windows::new(clock.clone());
        let is_store = case.subject == Subject::Store;
        Self {
            case,
            producer: ProducerResult {
                send: SendRecorder::new(phases, windows()),
                ack: AckRecorder::new(phases, windows()),
                ledgers: vec![(0, ProducerLedger::default())],
            },
            consumer: ConsumerResult::new(
                vec![ConsumerLedger::new(0, 1, 1)],
                ReceiveRecorder::new(phases, windows()),
                Vec::new(),
            ),
            publishing: clock.route(if is_store { Route::Writes } else { Route::Publishing { topic: 0 } }),
            delivering: clock.route(Route::Delivering { topic: 0, group: 0 }),
        }
    }

    fn note(&mut self, step: Step, sequence: u64, message: &Message, now: Nanos) {
        let Self { case, producer, consumer, publishing, delivering } = self;
        let due = nanos(message.due);
        let partition = (case.partitions.len() > 1).then_some(message.partition as u32);
        match (step, message.served) {
            (Step::Send, _) => {
                producer.ledgers[0].1.attempt();
                producer.send.send(message.phase, due, now);
                producer.send.blocked[message.phase] += u64::from(message.was_blocked);
                publishing.iter().for_each(|route| route.note_request(due));
            }
            (Step::Answer, Some(_)) => {
                producer.ledgers[0].1.acknowledge(sequence);
                producer.ack.acknowledge(message.phase, due, nanos(message.sent), now);
                publishing.iter().for_each(|route| route.note_success(partition, due, now));
            }
            (_, None) => {
                producer.ledgers[0].1.reject(sequence);
                producer.ack.reject_with_due_time(message.phase, due, now);
                publishing.iter().for_each(|route| route.note_failure(partition, due, now));
            }
            (Step::Take, Some(served)) if case.subject == Subject::Jobs => {
                consumer.recorder.begin_job(message.phase, due, now);
                let asked = due.max(nanos(served.worker_free));
                delivering.iter().for_each(|route| route.note_success(partition, asked, now));
            }
            (Step::Take, Some(_)) => {
                delivering.iter().for_each(|route| route.note_success(partition, due, now))
            }
            (Step::Finish, Some(_)) => {
                consumer.ledgers[0].receive(0, 0, sequence, || false);
                consumer.recorder.receive(message.phase, due, now);
            }
        }
    }
}

fn nanos(seconds: f64) -> Nanos {
    (seconds * 1e9).round() as Nanos
}
