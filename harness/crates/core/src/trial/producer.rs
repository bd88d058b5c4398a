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

use super::in_flight::SparePlaces;
use super::outcomes::{OutcomeTracker, Outcomes};
use super::pacer::{DueSlot, GROUP_MAX, Pacer};
use super::phase::{Inbox, Orders, PhaseOrder, ReplySender};
use super::sender::{BATCH_MAX, ScheduledSend, SendRecords, Sender};
use super::threads::{Client, ClientThread, ConnectPermit};
use super::{STEP_TIMEOUT, Topic, TrialConfig, TrialError, users};
use crate::clock::Nanos;
use crate::ledger::{PlannedSizes, ProducerLedger, Sends, Slicer};
use crate::plan::{Plan, Schedule};
use crate::recorder::{AckRecorder, LiveFeed, Progress, SendRecorder, WindowClock, Windows};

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
    pub(super) producer_ids: Vec<u16>,
    pub(super) orders: Vec<Orders>,
    pub(super) send_records: Arc<SendRecords>,
    pub(super) outcomes: Arc<Outcomes>,
    thread: ClientThread<Produced>,
}

/// The parameters of a producer.
struct ProducerSpec {
    /// Unique over all shards.
    id: u16,
    /// Its number among the producers of this shard.
    index: u16,
    /// How many producers share the plan of this shard.
    producers: u16,
}

impl ProducerThread {
    /// Starts one thread for the producers with these `indices` in their shard. Returns it with a `ConnectPermit` for each
    /// producer, which connects only when the caller gives it that permit.
    pub(super) fn start(
        indices: &[u16],
        topics: &[Arc<dyn Topic>],
        plan: &Arc<Plan>,
        config: &TrialConfig,
        window_clock: &WindowClock,
    ) -> Result<(Self, Vec<ConnectPermit>), TrialError> {
        let workload = &config.profile.workload;
        let producers = workload.all_producers();
        // Each producer's table of messages in flight must be large enough for every phase.
        let capacity = plan.phases.iter().map(|phase| phase.in_flight_each(producers)).max().unwrap_or(1);
        let producer_ids: Vec<u16> =
            indices.iter().map(|index| config.shard.index * producers + index).collect();
        let outcomes = Arc::new(new_outcomes(indices, plan, config, window_clock));
        let recorder = SendRecorder::new(plan.phases.len(), Windows::new(window_clock.clone()));
        let send_records =
            Arc::new(SendRecords { recorder: Mutex::new(recorder), progress: Progress::default() });

        let mut orders = Vec::new();
        let mut clients = Vec::new();
        let mut permits = Vec::new();
        for (ledger_index, (&index, &id)) in indices.iter().zip(&producer_ids).enumerate() {
            let topic = index / workload.producers;
            let route = window_clock.route(Route::Publishing { topic: config.first_topic + topic });
            let tracker = Arc::new(OutcomeTracker::new(capacity, Arc::clone(&outcomes), ledger_index, route));
            let (own_orders, inbox) = mpsc::channel(1);
            let plan = Arc::clone(plan);
            let config = config.clone();
            let send_records = Arc::clone(&send_records);
            let queue = Arc::clone(&topics[usize::from(topic)]);
            let (client, permit) = Client::new(move |ready| async move {
                let spec = ProducerSpec { id, index, producers };
                queue.produce(ProducerTask { plan, config, spec, tracker, send_records, inbox, ready }).await
            });
            orders.push(own_orders);
            clients.push(client);
            permits.push(permit);
        }
        let thread = ClientThread::start(format!("producer-{}", producer_ids[0]), clients)?;
        Ok((Self { producer_ids, orders, send_records, outcomes, thread }, permits))
    }

    /// Waits for the thread to end, and returns what its producers recorded. Drop its `orders` first, or it will not
    /// end.
    pub(super) async fn join(self, trial_id: u64) -> Result<ProducerResult, TrialError> {
        let produced = self.thread.join().await?;
        let (ack, own_ledgers) = self.outcomes.take_recorded();
        let mut ledgers = Vec::new();
        for ((id, mut ledger), produced) in self.producer_ids.into_iter().zip(own_ledgers).zip(produced) {
            ledger.set_attempted(produced.attempted);
            ledger.trail.trial_id = Some(trial_id);
            ledger.trail.sends = produced.sends;
            ledgers.push((id, ledger));
        }
        let send_records =
            Arc::into_inner(self.send_records).ok_or_else(|| TrialError::Panicked("producer".to_owned()))?;
        Ok(ProducerResult { send: send_records.recorder.into_inner(), ack, ledgers })
    }
}

/// Creates empty records for the outcomes of the producers with these `indices`, which share a thread.
fn new_outcomes(indices: &[u16], plan: &Plan, config: &TrialConfig, window_clock: &WindowClock) -> Outcomes {
    let workload = &config.profile.workload;
    // The slicer serves the comparison of response times between topics, so a single topic needs none.
    let slicer = if workload.topics > 1 { Slicer::for_profile(&config.profile, window_clock) } else { None };
    let sizes = PlannedSizes::for_profile(&config.profile);
    let mut ledgers = Vec::new();
    for index in indices {
        let topic = index / workload.producers;
        let ledger = ProducerLedger::for_one_of(workload.all_producers(), topic, slicer.clone());
        ledgers.push(ledger.with_sizes(sizes.clone()));
    }
    // The feed passes the acknowledgements on to the live dashboard.
    let live_feed = LiveFeed::of_acknowledgements(&config.counters);
    let windows = Windows::new(window_clock.clone()).with_live_feed(live_feed);
    Outcomes::new(plan, AckRecorder::new(plan.phases.len(), windows), ledgers)
}

/// All that a producer needs beside its queue.
pub(crate) struct ProducerTask {
    plan: Arc<Plan>,
    config: TrialConfig,
    spec: ProducerSpec,
    tracker: Arc<OutcomeTracker>,
    send_records: Arc<SendRecords>,
    inbox: Inbox,
    ready: ReplySender,
}

/// Runs one producer: it connects, reports that on `ready`, and sends each segment (a run of phases without a pause)
/// that the driver orders, until its inbox closes.
///
/// It returns an error if it cannot connect. An error in sending goes to the driver, as the reply for that segment.
pub(super) async fn run<Q: Queue>(queue: &Q, task: ProducerTask) -> Result<Produced, TrialError> {
    let ProducerTask { plan, config, spec, tracker, send_records, mut inbox, ready } = task;
    let publisher = match queue.publisher(Arc::clone(&tracker) as _).await {
        Ok(publisher) => publisher,
        Err(error) => {
            // The coordinator reports the error; this producer has no result.
            let _ = ready.send(Err(error.clone().into()));
            return Err(error.into());
        }
    };
    let mut sender = Sender::new(
        spec.id,
        publisher.clone(),
        Arc::clone(&tracker),
        send_records,
        Arc::clone(&plan),
        &config,
    );
    let _ = ready.send(Ok(()));
    while let Some((segment, done)) = inbox.recv().await {
        let mut result = Ok(());
        for order in segment.phases() {
            tracker.in_flight.set_bound(order.in_flight);
            let has_users = !config.profile.users.is_empty();
            // Note where the phase begins, so that a report on a lost message can find its slot, and from that its key.
            // Simulated users choose their own slots, so this does not work for them.
            if config.profile.workload.has_keys() && !has_users {
                let first_sequence = sender.attempted();
                sender.sends.begin_phase(&plan, config.shard, spec.index, spec.producers, first_sequence);
            }
            if has_users {
                (sender, result) =
                    Box::pin(users::phase(sender, queue, &config.profile, order.clone())).await?;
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
        publisher.flush(STEP_TIMEOUT).await;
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
    sender.get_ready_to_wait();
    order.until_start().await;
    let tracker = Arc::clone(&sender.tracker);
    // Use one timer for the whole phase: a timer for each wait would cost too much.
    let mut over = pin!(order.until_over());
    let mut places = SparePlaces::new(&tracker.in_flight);
    // The producers interleave: each starts at its own index, and steps by the number of producers.
    let mut slot = u64::from(spec.index);
    let mut sent_since_yield = 0_u32;
    let mut sent_since_wake_up = 0_u32;
    while !order.is_over(sender.now()) {
        let place = match places.try_take() {
            Some(place) => place,
            None => {
                sent_since_yield = 0;
                let Some(place) = wait_for_place(sender, &tracker, over.as_mut()).await else { break };
                place
            }
        };
        let next = ScheduledSend { phase: order.index, slot, due: None, place };
        // If the outcome is known at once, the place comes back and serves the next message.
        let free_again = sender.send(next).await.map_err(|error| publish_error(sender.id, &error))?;
        places.put_back(free_again);
        slot += u64::from(spec.producers);
        sent_since_wake_up += 1;
        if sent_since_wake_up >= order.in_flight {
            // Consumers in this process are woken for batches, but for none larger than the bound on messages in
            // flight.
            sent_since_wake_up = 0;
            sender.wake_consumers();
        }
        sent_since_yield += 1;
        if sent_since_yield >= BATCH_MAX {
            // The client's own tasks live on this thread; a loop that never waits would starve them.
            sent_since_yield = 0;
            sender.record_buffered();
            tokio::task::yield_now().await;
        }
    }
    // Record what is still buffered, and wake the consumers of a queue in this process.
    sender.get_ready_to_wait();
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
    let tracker = Arc::clone(&sender.tracker);
    let mut pacer = Pacer::new(schedule, order)?.with_producer_count(spec.producers);
    let mut over = pin!(order.until_over());
    let mut places = SparePlaces::new(&tracker.in_flight);
    let group_max = if sender.can_send_groups() { GROUP_MAX } else { 1 };
    let mut slots = Vec::new();
    'slots: loop {
        slots.clear();
        add_due_slots(&mut slots, &mut pacer, sender.now(), group_max);
        // Nothing may go out yet. Record what is buffered, and then wait for the next slot.
        if slots.is_empty() {
            sender.get_ready_to_wait();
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
                None => match wait_for_place(sender, &tracker, over.as_mut()).await {
                    Some(place) => place,
                    None => break 'slots,
                },
            };
            // Note which slot this message is, so that a report on it can find its key.
            sender.sends.note_slot(slot.number);
            let next = ScheduledSend { phase: order.index, slot: slot.number, due: Some(slot.due), place };
            // A client applies back-pressure while its connections or its server's queue are full.
            let (sent, had_to_wait) = await_noting_wait(pin!(sender.send(next))).await;
            // A message that had to wait is late because of the subject, so the lag must not be blamed on the harness.
            if free_place.is_none() || had_to_wait {
                sender.note_blocked(order.index);
            }
            let free_again = sent.map_err(|error| publish_error(sender.id, &error))?;
            places.put_back(free_again);
        }
    }
    sender.get_ready_to_wait();
    Ok(())
}

/// Appends the slots that may go out at `now` without a wait, until `slots` has a length of `most`.
#[inline]
fn add_due_slots(slots: &mut Vec<DueSlot>, pacer: &mut Pacer<'_>, now: Nanos, most: usize) {
    while slots.len() < most
        && let Some(slot) = pacer.try_next(now)
    {
        slots.push(slot);
    }
}

/// Waits for a free place in the table of messages in flight, and takes it. Returns `None` if the phase is `over`
/// first.
async fn wait_for_place<P: Publisher>(
    sender: &mut Sender<P>,
    tracker: &OutcomeTracker,
    over: Pin<&mut impl Future<Output = ()>>,
) -> Option<u32> {
    // Before any wait, the sender must record what it has buffered and wake the consumers in this process.
    sender.get_ready_to_wait();
    tokio::select! {
        biased;
        place = tracker.in_flight.take() => Some(place),
        () = over => None,
    }
}

/// Returns the output of `future`, and whether it had to wait.
async fn await_noting_wait<F: Future>(mut future: Pin<&mut F>) -> (F::Output, bool) {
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
