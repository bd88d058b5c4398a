//! A producer: a thread that paces its part of the load and runs its client.

use std::future::poll_fn;
use std::iter::{from_fn, once};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::thread::JoinHandle;

use queuebench_model::Route;
use queuebench_queue::{Publisher, Queue};
use tokio::sync::mpsc;

use super::in_flight::SpareSlots;
use super::pacer::{GROUP_MAX, Pacer};
use super::phase::{Inbox, Orders, PhaseOrder, ReplySender};
use super::sender::{BATCH_MAX, ScheduledSend, Sender};
use super::settlement::Settlement;
use super::{SETTLE_DEADLINE, Topic, TrialConfig, TrialError, users};
use crate::ledger::ProducerLedger;
use crate::plan::{Plan, Schedule};
use crate::recorder::{AckRecorder, Handover, Progress, SendRecorder, WindowClock, Windows};
use crate::runtime;

/// A producer's results.
#[derive(Debug)]
pub(crate) struct ProducerResult {
    pub(crate) id: u16,
    pub(crate) send: SendRecorder,
    pub(crate) ack: AckRecorder,
    pub(crate) ledger: ProducerLedger,
}

/// The coordinator's end of a producer.
pub(super) struct ProducerHandle {
    pub(super) id: u16,
    pub(super) orders: Orders,
    pub(super) settlement: Arc<Settlement>,
    pub(super) sent: Arc<Progress>,
    pub(super) thread: JoinHandle<Result<ProducerResult, TrialError>>,
}

/// The parameters of a producer.
pub(super) struct ProducerSpec {
    /// Unique over all shards.
    pub(super) id: u16,
    /// Place among the producers of this shard.
    pub(super) index: u16,
    /// How many producers share the plan of this shard.
    pub(super) of: u16,
    pub(super) capacity: u32,
    pub(super) windows: WindowClock,
}

/// Starts a producer, which reports on `ready` when it has connected.
pub(super) fn start(
    topic: Arc<dyn Topic>,
    plan: Arc<Plan>,
    trial: TrialConfig,
    spec: ProducerSpec,
    ready: ReplySender,
) -> std::io::Result<ProducerHandle> {
    let phases = plan.phases.len();
    let handover = Handover::of_acknowledgements(&trial.counters);
    let recorder = AckRecorder::new(phases, Windows::new(spec.windows.clone()).with_handover(handover));
    let own_topic = trial.first_topic + spec.index / trial.profile.workload.producers;
    let route = spec.windows.route(Route::Publishing { topic: own_topic });
    let settlement = Arc::new(Settlement::new(spec.capacity, &plan, recorder, route));
    let sent = Arc::new(Progress::default());
    let (orders, inbox) = mpsc::channel(1);
    let id = spec.id;
    let name = format!("producer-{id}");
    let task = ProducerTask {
        plan,
        trial,
        spec,
        settlement: Arc::clone(&settlement),
        sent: Arc::clone(&sent),
        inbox,
        ready,
    };
    let work = move || {
        let (driver, ready) = super::phase::client_runtime(task.ready)?;
        runtime::block_on(&driver, topic.produce(ProducerTask { ready, ..task }))
    };
    let thread = runtime::spawn_thread(name, Box::new(work))?;
    Ok(ProducerHandle { id, orders, settlement, sent, thread })
}

/// All that a producer's thread needs beside its queue.
pub(crate) struct ProducerTask {
    plan: Arc<Plan>,
    trial: TrialConfig,
    spec: ProducerSpec,
    settlement: Arc<Settlement>,
    sent: Arc<Progress>,
    inbox: Inbox,
    ready: ReplySender,
}

pub(super) async fn work<Q: Queue>(queue: &Q, task: ProducerTask) -> Result<ProducerResult, TrialError> {
    let ProducerTask { plan, trial, spec, settlement, sent, mut inbox, ready } = task;
    let publisher = match queue.publisher(Arc::clone(&settlement) as _).await {
        Ok(publisher) => publisher,
        Err(error) => {
            // The coordinator reports the error; this thread has no result.
            let _ = ready.send(Err(error.clone().into()));
            return Err(error.into());
        }
    };
    let recorder = SendRecorder::new(plan.phases.len(), Windows::new(spec.windows.clone()));
    let mut sender = Sender::new(
        spec.id,
        publisher.clone(),
        Arc::clone(&settlement),
        sent,
        Arc::clone(&plan),
        recorder,
        &trial,
    );
    let _ = ready.send(Ok(()));
    while let Some((segment, done)) = inbox.recv().await {
        let mut result = Ok(());
        for order in segment.phases() {
            settlement.in_flight.set_bound(order.in_flight);
            // Simulated users choose their slots by themselves.
            if trial.profile.workload.has_keys() && trial.profile.users.is_empty() {
                let first = sender.attempted();
                sender.sends.begin_phase(&plan, trial.shard, (spec.index, spec.of), first);
            }
            if !trial.profile.users.is_empty() {
                (sender, result) = users::phase(sender, queue, &trial.profile, order.clone()).await?;
            } else if let Some(schedule) = &plan.phases[usize::from(order.index)].schedule {
                result = open_phase(&mut sender, schedule, order).await;
            } else {
                result = closed_phase(&mut sender, order, &spec).await;
            }
            if result.is_err() {
                break;
            }
        }
        // The next segment is a separate measurement, so every outcome is known before it begins.
        publisher.flush(SETTLE_DEADLINE).await;
        if done.send(result).is_err() {
            break;
        }
    }
    let empty = AckRecorder::new(plan.phases.len(), Windows::new(spec.windows));
    let (ack, mut ledger) = settlement.records.lock().finish(empty);
    ledger.set_attempted(sender.attempted());
    (ledger.trail.trial_id, ledger.trail.sends) = (Some(trial.trial_id), sender.sends);
    Ok(ProducerResult { id: spec.id, send: sender.recorder, ack, ledger })
}

/// Runs a closed phase: sends as fast as possible with a fixed number in flight. It runs on the I/O thread, so there is
/// no hop between threads from an acknowledgement to the next message.
async fn closed_phase<P: Publisher>(
    sender: &mut Sender<P>,
    order: &PhaseOrder,
    spec: &ProducerSpec,
) -> Result<(), TrialError> {
    let settlement = Arc::clone(&sender.settlement);
    // Use one timer for the whole phase: a timer for each wait would cost too much.
    let mut over = pin!(order.until_over());
    let mut places = SpareSlots::of(&settlement.in_flight);
    let mut slot = u64::from(spec.index);
    let (mut since_pause, mut since_wake_up) = (0_u32, 0_u32);
    while !order.is_over(sender.now()) {
        let place = match places.try_take() {
            Some(place) => place,
            None => {
                since_pause = 0;
                let Some(place) = wait_for_place(sender, &settlement, over.as_mut()).await else { break };
                place
            }
        };
        let due = ScheduledSend { phase: order.index, slot, at: None, place };
        places.keep(sender.send(due).await.map_err(|e| publish_error(sender.id, &e))?);
        slot += u64::from(spec.of);
        since_wake_up += 1;
        if since_wake_up >= order.in_flight {
            // No more messages than are in flight wait for each other.
            since_wake_up = 0;
            sender.wake_consumers();
        }
        since_pause += 1;
        if since_pause >= BATCH_MAX {
            // The client's own tasks live on this thread; a loop that never waits would starve them.
            since_pause = 0;
            sender.record_buffered();
            tokio::task::yield_now().await;
        }
    }
    sender.pause();
    Ok(())
}

/// Runs an open phase: sends each slot when the pacer releases it.
async fn open_phase<P: Publisher>(
    sender: &mut Sender<P>,
    schedule: &Schedule,
    order: &PhaseOrder,
) -> Result<(), TrialError> {
    let settlement = Arc::clone(&sender.settlement);
    let mut pacer = Pacer::new(schedule, order)?;
    let mut over = pin!(order.until_over());
    let mut places = SpareSlots::of(&settlement.in_flight);
    let group_max = if sender.can_send_groups() { GROUP_MAX } else { 1 };
    let mut slots = Vec::with_capacity(group_max);
    'slots: loop {
        slots.clear();
        let now = sender.now();
        slots.extend(from_fn(|| pacer.next_at_once(now)).take(group_max));
        if slots.is_empty() {
            sender.pause();
            let Some(slot) = pacer.next().await? else { break };
            let now = sender.now();
            slots.extend(once(slot).chain(from_fn(|| pacer.next_at_once(now))).take(group_max));
        }
        let stored = if slots.len() > 1 { sender.send_group(order.index, &slots) } else { 0 };
        for slot in &slots[stored..] {
            // A full queue may have held up the slot before this one for long.
            if order.is_over(sender.now()) {
                break 'slots;
            }
            let free_place = places.try_take();
            let place = match free_place {
                Some(place) => place,
                None => match wait_for_place(sender, &settlement, over.as_mut()).await {
                    Some(place) => place,
                    None => break 'slots,
                },
            };
            sender.sends.take_slot(slot.number);
            let due = ScheduledSend { phase: order.index, slot: slot.number, at: Some(slot.due), place };
            // A client applies back-pressure while its connections or its server's queue are full.
            let (sent, was_held) = note_waiting(pin!(sender.send(due))).await;
            if free_place.is_none() || was_held {
                sender.recorder.blocked[usize::from(order.index)] += 1;
            }
            places.keep(sent.map_err(|error| publish_error(sender.id, &error))?);
        }
    }
    sender.pause();
    Ok(())
}

/// Waits at the bound on messages in flight. `None` if the phase is `over` first.
async fn wait_for_place<P: Publisher>(
    sender: &mut Sender<P>,
    settlement: &Settlement,
    over: Pin<&mut impl Future<Output = ()>>,
) -> Option<u32> {
    sender.pause();
    tokio::select! {
        biased;
        place = settlement.in_flight.take() => Some(place),
        () = over => None,
    }
}

/// Returns the output of `future`, and whether it had to wait.
async fn note_waiting<F: Future>(mut future: Pin<&mut F>) -> (F::Output, bool) {
    let mut has_waited = false;
    let polling = poll_fn(|context| {
        let poll = future.as_mut().poll(context);
        has_waited |= poll.is_pending();
        poll
    });
    // tokio makes a busy task yield now and then, which would look like back-pressure.
    let output = tokio::task::coop::unconstrained(polling).await;
    (output, has_waited)
}

fn publish_error(producer: u16, error: &queuebench_queue::PublishError) -> TrialError {
    TrialError::Publish { producer, reason: error.to_string() }
}
