//! A producer: a task that paces its part of the load and runs its client.

use std::future::poll_fn;
use std::iter::{from_fn, once};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use queuebench_model::Route;
use queuebench_queue::{Publisher, Queue};
use tokio::sync::mpsc;

use super::in_flight::SpareSlots;
use super::pacer::{GROUP_MAX, Pacer};
use super::phase::{Inbox, Orders, PhaseOrder, ReplySender};
use super::sender::{BATCH_MAX, ScheduledSend, Sender, Sending};
use super::settlement::{Outcomes, Settlement};
use super::threads::{Client, ClientThread, Turn};
use super::{SETTLE_DEADLINE, Topic, TrialConfig, TrialError, users};
use crate::ledger::{ProducerLedger, Sends, Slicer};
use crate::plan::{Plan, Schedule};
use crate::recorder::{AckRecorder, Handover, SendRecorder, WindowClock, Windows};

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
    of: u16,
}

impl ProducerThread {
    /// Starts the thread of the producers with these `indices` in their shard. Each connects at its turn.
    pub(super) fn start(
        indices: &[u16],
        topics: &[Arc<dyn Topic>],
        plan: &Arc<Plan>,
        trial: &TrialConfig,
        windows: &WindowClock,
    ) -> Result<(Self, Vec<Turn>), TrialError> {
        let workload = &trial.profile.workload;
        let of = workload.all_producers();
        let phases = plan.phases.len();
        let capacity = plan.phases.iter().map(|phase| phase.in_flight_each(of)).max().unwrap_or(1);
        let members = Vec::from_iter(indices.iter().map(|index| trial.shard.index * of + index));
        let topic_of = |index: u16| index / workload.producers;
        let slicer = Slicer::of(&trial.profile, windows).filter(|_| workload.topics > 1);
        let ledgers =
            indices.iter().map(|index| ProducerLedger::one_of(of, topic_of(*index), slicer.clone()));
        let own_windows =
            Windows::new(windows.clone()).with_handover(Handover::of_acknowledgements(&trial.counters));
        let outcomes =
            Arc::new(Outcomes::new(plan, AckRecorder::new(phases, own_windows), ledgers.collect()));
        let recorder = Mutex::new(SendRecorder::new(phases, Windows::new(windows.clone())));
        let sending = Arc::new(Sending { recorder, progress: Default::default() });

        let (mut orders, mut clients, mut turns) = (Vec::new(), Vec::new(), Vec::new());
        for (seat, (&index, &id)) in indices.iter().zip(&members).enumerate() {
            let topic = topic_of(index);
            let route = windows.route(Route::Publishing { topic: trial.first_topic + topic });
            let settlement = Arc::new(Settlement::new(capacity, Arc::clone(&outcomes), seat, route));
            let (own_orders, inbox) = mpsc::channel(1);
            let (plan, trial, sending) = (Arc::clone(plan), trial.clone(), Arc::clone(&sending));
            let queue = Arc::clone(&topics[usize::from(topic)]);
            let (client, turn) = Client::new(move |ready| async move {
                let spec = ProducerSpec { id, index, of };
                queue.produce(ProducerTask { plan, trial, spec, settlement, sending, inbox, ready }).await
            });
            orders.push(own_orders);
            clients.push(client);
            turns.push(turn);
        }
        let thread = ClientThread::start(format!("producer-{}", members[0]), clients)?;
        Ok((Self { members, orders, sending, outcomes, thread }, turns))
    }

    /// Waits for its end, which comes once its `orders` are dropped.
    pub(super) async fn join(self, trial_id: u64) -> Result<ProducerResult, TrialError> {
        let produced = self.thread.join().await?;
        let (ack, ledgers) = self.outcomes.finish();
        let ledger = |((id, mut ledger), Produced { attempted, sends }): ((u16, ProducerLedger), _)| {
            ledger.set_attempted(attempted);
            (ledger.trail.trial_id, ledger.trail.sends) = (Some(trial_id), sends);
            (id, ledger)
        };
        let ledgers = self.members.into_iter().zip(ledgers).zip(produced).map(ledger).collect();
        let sending =
            Arc::into_inner(self.sending).ok_or_else(|| TrialError::Panicked("producer".to_owned()))?;
        Ok(ProducerResult { send: sending.recorder.into_inner(), ack, ledgers })
    }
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
            // Simulated users choose their slots by themselves.
            if trial.profile.workload.has_keys() && trial.profile.users.is_empty() {
                let first = sender.attempted();
                sender.sends.begin_phase(&plan, trial.shard, (spec.index, spec.of), first);
            }
            if !trial.profile.users.is_empty() {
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
    spec: &ProducerSpec,
) -> Result<(), TrialError> {
    let settlement = Arc::clone(&sender.settlement);
    let mut pacer = Pacer::new(schedule, order)?.among(spec.of);
    let mut over = pin!(order.until_over());
    let mut places = SpareSlots::of(&settlement.in_flight);
    let group_max = if sender.can_send_groups() { GROUP_MAX } else { 1 };
    let mut slots = Vec::new();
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
                sender.note_blocked(order.index);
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
