//! A producer: a task that paces its part of the load and runs its client.
//!
//! An *open* phase sends on a schedule. A *closed* phase sends whenever fewer messages than its bound are in flight. A
//! *slot* is a message's number in the plan of its phase, and a *place* is its entry in the table of messages in
//! flight.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;

use parking_lot::Mutex;
use queuebench_model::Route;
use queuebench_queue::{Publisher, Queue};
use tokio::sync::mpsc;

use super::in_flight::SpareSlots;
use super::pacer::{DueSlot, GROUP_MAX, Pacer};
use super::phase::{Inbox, Orders, PhaseOrder, ReplySender};
use super::sender::{BATCH_MAX, ScheduledSend, Sender, Sending};
use super::settlement::{Outcomes, Settlement};
use super::threads::{Client, ClientThread, Turn};
use super::{SETTLE_DEADLINE, Topic, TrialConfig, TrialError, users};
use crate::clock::Nanos;
use crate::ledger::{ProducerLedger, Sends, Slicer};
use crate::plan::{Plan, Schedule};
use crate::recorder::{AckRecorder, Handover, Progress, SendRecorder, WindowClock, Windows};

/// The results of one thread's producers.
#[derive(Debug)]
pub(crate) struct ProducerResult {
    pub(crate) send: SendRecorder,
    pub(crate) ack: AckRecorder,
    /// Each with the number of its producer.
    pub(crate) ledgers: Vec<(u16, ProducerLedger)>,
}

/// What a producer knows at its end, beside what its thread has recorded.
pub(crate) struct Produced {
    attempted: u64,
    sends: Sends,
}

/// The coordinator's end of a thread with producers.
pub(super) struct ProducerThread {
    /// The number of each producer over all shards.
    pub(super) members: Vec<u16>,
    pub(super) orders: Vec<Orders>,
    pub(super) sending: Arc<Sending>,
    pub(super) outcomes: Arc<Outcomes>,
    thread: ClientThread<Produced>,
}

/// The parameters of a producer.
struct ProducerSpec {
    /// Unique over all shards.
    id: u16,
    /// Place among the producers of this shard.
    index: u16,
    /// How many producers share the plan of this shard.
    producers: u16,
}

impl ProducerThread {
    /// Starts one thread for the producers with these `indices` in their shard. Returns it with a `Turn` for each
    /// producer, which connects only when the caller gives it that turn.
    pub(super) fn start(
        indices: &[u16],
        topics: &[Arc<dyn Topic>],
        plan: &Arc<Plan>,
        trial: &TrialConfig,
        windows: &WindowClock,
    ) -> Result<(Self, Vec<Turn>), TrialError> {
        let workload = &trial.profile.workload;
        let producers = workload.all_producers();
        // Each producer's table of messages in flight must be large enough for every phase.
        let capacity = plan.phases.iter().map(|phase| phase.in_flight_each(producers)).max().unwrap_or(1);
        let members: Vec<u16> = indices.iter().map(|index| trial.shard.index * producers + index).collect();
        let outcomes = Arc::new(new_outcomes(indices, plan, trial, windows));
        let recorder = SendRecorder::new(plan.phases.len(), Windows::new(windows.clone()));
        let sending = Arc::new(Sending { recorder: Mutex::new(recorder), progress: Progress::default() });

        let mut orders = Vec::new();
        let mut clients = Vec::new();
        let mut turns = Vec::new();
        for (seat, (&index, &id)) in indices.iter().zip(&members).enumerate() {
            let topic = index / workload.producers;
            let route = windows.route(Route::Publishing { topic: trial.first_topic + topic });
            let settlement = Arc::new(Settlement::new(capacity, Arc::clone(&outcomes), seat, route));
            let (own_orders, inbox) = mpsc::channel(1);
            let plan = Arc::clone(plan);
            let trial = trial.clone();
            let sending = Arc::clone(&sending);
            let queue = Arc::clone(&topics[usize::from(topic)]);
            let (client, turn) = Client::new(move |ready| async move {
                let spec = ProducerSpec { id, index, producers };
                queue.produce(ProducerTask { plan, trial, spec, settlement, sending, inbox, ready }).await
            });
            orders.push(own_orders);
            clients.push(client);
            turns.push(turn);
        }
        let thread = ClientThread::start(format!("producer-{}", members[0]), clients)?;
        Ok((Self { members, orders, sending, outcomes, thread }, turns))
    }

    /// Waits for the thread to end, and returns what its producers recorded. Drop its `orders` first, or it will not
    /// end.
    pub(super) async fn join(self, trial_id: u64) -> Result<ProducerResult, TrialError> {
        let produced = self.thread.join().await?;
        let (ack, outcomes) = self.outcomes.finish();
        let mut ledgers = Vec::new();
        for ((id, mut ledger), produced) in self.members.into_iter().zip(outcomes).zip(produced) {
            ledger.set_attempted(produced.attempted);
            ledger.trail.trial_id = Some(trial_id);
            ledger.trail.sends = produced.sends;
            ledgers.push((id, ledger));
        }
        let sending =
            Arc::into_inner(self.sending).ok_or_else(|| TrialError::Panicked("producer".to_owned()))?;
        Ok(ProducerResult { send: sending.recorder.into_inner(), ack, ledgers })
    }
}

/// Creates empty records for the outcomes of the producers with these `indices`, which share a thread.
fn new_outcomes(indices: &[u16], plan: &Plan, trial: &TrialConfig, windows: &WindowClock) -> Outcomes {
    let workload = &trial.profile.workload;
    // The slicer serves the comparison of response times between topics, so a single topic needs none.
    let slicer = if workload.topics > 1 { Slicer::for_profile(&trial.profile, windows) } else { None };
    let mut ledgers = Vec::new();
    for index in indices {
        let topic = index / workload.producers;
        ledgers.push(ProducerLedger::one_of(workload.all_producers(), topic, slicer.clone()));
    }
    // The handover passes the acknowledgements on to the live dashboard.
    let handover = Handover::of_acknowledgements(&trial.counters);
    let windows = Windows::new(windows.clone()).with_handover(handover);
    Outcomes::new(plan, AckRecorder::new(plan.phases.len(), windows), ledgers)
}

/// All that a producer needs beside its queue.
pub(crate) struct ProducerTask {
    plan: Arc<Plan>,
    trial: TrialConfig,
    spec: ProducerSpec,
    settlement: Arc<Settlement>,
    sending: Arc<Sending>,
    inbox: Inbox,
    ready: ReplySender,
}

/// Runs one producer: it connects, reports that on `ready`, and sends each segment (a run of phases without a pause)
/// that the driver orders, until its inbox closes.
///
/// It returns an error if it cannot connect. An error in sending goes to the driver, as the reply for that segment.
pub(super) async fn work<Q: Queue>(queue: &Q, task: ProducerTask) -> Result<Produced, TrialError> {
    let ProducerTask { plan, trial, spec, settlement, sending, mut inbox, ready } = task;
    let publisher = match queue.publisher(Arc::clone(&settlement) as _).await {
        Ok(publisher) => publisher,
        Err(error) => {
            // The coordinator reports the error; this producer has no result.
            let _ = ready.send(Err(error.clone().into()));
            return Err(error.into());
        }
    };
    let mut sender =
        Sender::new(spec.id, publisher.clone(), Arc::clone(&settlement), sending, Arc::clone(&plan), &trial);
    let _ = ready.send(Ok(()));
    while let Some((segment, done)) = inbox.recv().await {
        let mut result = Ok(());
        for order in segment.phases() {
            settlement.in_flight.set_bound(order.in_flight);
            let has_users = !trial.profile.users.is_empty();
            // Note where the phase begins, so that a report on a lost message can find its slot, and from that its key.
            // Simulated users choose their own slots, so this does not work for them.
            if trial.profile.workload.has_keys() && !has_users {
                let first_sequence = sender.attempted();
                sender.sends.begin_phase(&plan, trial.shard, spec.index, spec.producers, first_sequence);
            }
            if has_users {
                (sender, result) =
                    Box::pin(users::phase(sender, queue, &trial.profile, order.clone())).await?;
            } else if let Some(schedule) = &plan.phases[usize::from(order.index)].schedule {
                result = open_phase(&mut sender, schedule, order, &spec).await;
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
    Ok(Produced { attempted: sender.attempted(), sends: sender.sends })
}

/// Runs a closed phase: sends as fast as possible with a fixed number in flight. It runs on the client's I/O thread, so
/// there is no hop between threads from an acknowledgement to the next message.
async fn closed_phase<P: Publisher>(
    sender: &mut Sender<P>,
    order: &PhaseOrder,
    spec: &ProducerSpec,
) -> Result<(), TrialError> {
    let settlement = Arc::clone(&sender.settlement);
    // Use one timer for the whole phase: a timer for each wait would cost too much.
    let mut over = pin!(order.until_over());
    let mut places = SpareSlots::new(&settlement.in_flight);
    // The producers interleave: each starts at its own index, and steps by the number of producers.
    let mut slot = u64::from(spec.index);
    let mut sent_since_pause = 0_u32;
    let mut sent_since_wake_up = 0_u32;
    while !order.is_over(sender.now()) {
        let place = match places.try_take() {
            Some(place) => place,
            None => {
                sent_since_pause = 0;
                let Some(place) = wait_for_place(sender, &settlement, over.as_mut()).await else { break };
                place
            }
        };
        let due = ScheduledSend { phase: order.index, slot, at: None, place };
        // If the outcome is known at once, the place comes back and serves the next message.
        let free_again = sender.send(due).await.map_err(|error| publish_error(sender.id, &error))?;
        places.keep(free_again);
        slot += u64::from(spec.producers);
        sent_since_wake_up += 1;
        if sent_since_wake_up >= order.in_flight {
            // Consumers in this process are woken for batches, but for none larger than the bound on messages in
            // flight.
            sent_since_wake_up = 0;
            sender.wake_consumers();
        }
        sent_since_pause += 1;
        if sent_since_pause >= BATCH_MAX {
            // The client's own tasks live on this thread; a loop that never waits would starve them.
            sent_since_pause = 0;
            sender.record_buffered();
            tokio::task::yield_now().await;
        }
    }
    // Record what is still buffered, and wake the consumers of a queue in this process.
    sender.pause();
    Ok(())
}

/// Runs an open phase: sends each slot when the pacer releases it. Slots that are due together go out as one group if
/// the queue can take that. Fails if the client fails for good, or the pacer's timer does.
async fn open_phase<P: Publisher>(
    sender: &mut Sender<P>,
    schedule: &Schedule,
    order: &PhaseOrder,
    spec: &ProducerSpec,
) -> Result<(), TrialError> {
    let settlement = Arc::clone(&sender.settlement);
    let mut pacer = Pacer::new(schedule, order)?.among(spec.producers);
    let mut over = pin!(order.until_over());
    let mut places = SpareSlots::new(&settlement.in_flight);
    let group_max = if sender.can_send_groups() { GROUP_MAX } else { 1 };
    let mut slots = Vec::new();
    'slots: loop {
        slots.clear();
        add_due_slots(&mut slots, &mut pacer, sender.now(), group_max);
        // Nothing may go out yet. Record what is buffered, and then wait for the next slot.
        if slots.is_empty() {
            sender.pause();
            let Some(slot) = pacer.next().await? else { break };
            let now = sender.now();
            slots.push(slot);
            add_due_slots(&mut slots, &mut pacer, now, group_max);
        }
        let stored = if slots.len() > 1 { sender.send_group(order.index, &slots) } else { 0 };
        // What the queue did not take as a group goes out one by one.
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
            // Note which slot this message is, so that a report on it can find its key.
            sender.sends.take_slot(slot.number);
            let due = ScheduledSend { phase: order.index, slot: slot.number, at: Some(slot.due), place };
            // A client applies back-pressure while its connections or its server's queue are full.
            let (sent, was_held) = note_waiting(pin!(sender.send(due))).await;
            // A message that had to wait is late because of the subject, so the lag must not be blamed on the harness.
            if free_place.is_none() || was_held {
                sender.note_blocked(order.index);
            }
            let free_again = sent.map_err(|error| publish_error(sender.id, &error))?;
            places.keep(free_again);
        }
    }
    sender.pause();
    Ok(())
}

/// Appends the slots that may go out at `now` without a wait, until `slots` has a length of `most`.
#[inline]
fn add_due_slots(slots: &mut Vec<DueSlot>, pacer: &mut Pacer<'_>, now: Nanos, most: usize) {
    while slots.len() < most
        && let Some(slot) = pacer.next_at_once(now)
    {
        slots.push(slot);
    }
}

/// Waits for a free place in the table of messages in flight, and takes it. Returns `None` if the phase is `over`
/// first.
async fn wait_for_place<P: Publisher>(
    sender: &mut Sender<P>,
    settlement: &Settlement,
    over: Pin<&mut impl Future<Output = ()>>,
) -> Option<u32> {
    // Before any wait, the sender must record what it has buffered and wake the consumers in this process.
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
