//! Carries events from the log to listeners.

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use serde::Serialize;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{HookGroup, Hooks};
use crate::{event::Event, placement::MAX_PLACEMENTS};

/// How many events a listener may lag. This exceeds what one command produces, even a full rebalance of the largest
/// cluster.
///
/// The queue takes 2 MB. An event stays in memory until all listeners have received it, and takes up to about 3 KB (the
/// nodes it names, with their services). That is 1 MB if all 64 partitions on three nodes change while a hook is busy,
/// and 150 MB in the largest cluster.
pub const QUEUE_EVENTS: usize = 65_536;

const _: () = assert!(QUEUE_EVENTS > MAX_PLACEMENTS + 2, "a rebalance has a beginning and an end too");

/// An event and its log index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Notice {
    /// The index of the command that caused the event. For local events, the last applied index.
    pub index: u64,
    /// The event.
    #[serde(flatten)]
    pub event: Event,
    /// How many were published before it.
    #[serde(skip)]
    pub(super) number: u64,
}

/// An item that a listener receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamItem {
    /// The next event.
    Notice(Arc<Notice>),
    /// The listener was too slow and lost this many events.
    Missed(u64),
}

/// Delivery counters, summed over all hooks of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize)]
pub struct HookStatistics {
    /// Calls that returned.
    pub delivered: u64,
    /// Events lost to hooks that were too slow.
    pub missed: u64,
    /// Calls that panicked.
    pub panicked: u64,
}

#[derive(Debug, Default)]
struct Counters {
    delivered: AtomicU64,
    missed: AtomicU64,
    panicked: AtomicU64,
}

/// Broadcasts events to listeners.
#[derive(Debug)]
pub struct EventBus {
    sender: broadcast::Sender<Arc<Notice>>,
    published: AtomicU64,
    counters: Arc<Counters>,
    /// Cancelled when the node stops waiting for its hooks.
    abandoned: CancellationToken,
    /// The futures that call hooks.
    drives: TaskTracker,
    /// The log index of the first event that an abandoned hook did not finish.
    first_undelivered: Arc<AtomicU64>,
}

impl Default for EventBus {
    fn default() -> Self {
        Self::with_capacity(QUEUE_EVENTS)
    }
}

impl EventBus {
    /// Creates a bus whose listeners may lag by `events` events.
    #[must_use]
    pub fn with_capacity(events: usize) -> Self {
        Self {
            sender: broadcast::Sender::new(events.max(1)),
            published: AtomicU64::new(0),
            counters: Arc::default(),
            abandoned: CancellationToken::new(),
            drives: TaskTracker::new(),
            first_undelivered: Arc::new(AtomicU64::new(u64::MAX)),
        }
    }

    /// Sends events to all listeners. Never blocks.
    pub fn publish(&self, index: u64, events: Vec<Event>) {
        for event in events {
            let number = self.published.fetch_add(1, Ordering::Relaxed);
            // Only fails when nobody listens.
            let _ = self.sender.send(Arc::new(Notice { index, event, number }));
        }
    }

    /// How many events have been published.
    pub(crate) fn published(&self) -> u64 {
        self.published.load(Ordering::Relaxed)
    }

    /// Listens from now on.
    #[must_use]
    pub fn listen(&self) -> EventStream {
        self.listen_until(CancellationToken::new())
    }

    /// Listens from now on until `stop` is cancelled.
    #[must_use]
    pub fn listen_until(&self, stop: CancellationToken) -> EventStream {
        EventStream { events: self.sender.subscribe(), stop }
    }

    /// Calls the hooks for each new event until `stop` is cancelled and the queue is drained. The hooks are registered
    /// by this call, not by the first poll of the returned future.
    pub fn drive(&self, hooks: Arc<dyn Hooks>, stop: CancellationToken) -> impl Future<Output = ()> + use<> {
        let group = HookGroup::default();
        group.add(hooks, 0);
        self.drive_group(group, stop)
    }

    /// Like `drive`, for hooks that share a queue. More may join the group later.
    pub(crate) fn drive_group(
        &self,
        group: HookGroup,
        stop: CancellationToken,
    ) -> impl Future<Output = ()> + use<> {
        let (mut stream, counters) = (self.listen_until(stop), self.counters.clone());
        let (abandoned, first_undelivered) = (self.abandoned.clone(), self.first_undelivered.clone());
        let at = Arc::new(AtomicU64::new(u64::MAX));
        let delivering = at.clone();
        let deliver = async move {
            while let Some(item) = stream.next().await {
                if let StreamItem::Notice(notice) = &item {
                    delivering.store(notice.index, Ordering::Relaxed);
                }
                let subscribers = group.subscribers_of(&item);
                if let StreamItem::Missed(events) = item
                    && !subscribers.is_empty()
                {
                    counters.missed.fetch_add(events, Ordering::Relaxed);
                    tracing::warn!(events, "a hook is too slow and has missed events");
                }
                for hooks in subscribers {
                    let item = item.clone();
                    let called = tokio::task::spawn_blocking(move || match &item {
                        StreamItem::Notice(notice) => hooks.event(&notice.event),
                        StreamItem::Missed(events) => hooks.missed(*events),
                    });
                    match called.await {
                        Ok(()) => counters.delivered.fetch_add(1, Ordering::Relaxed),
                        Err(error) => {
                            tracing::error!(%error, "a hook panicked");
                            counters.panicked.fetch_add(1, Ordering::Relaxed)
                        }
                    };
                }
                delivering.store(u64::MAX, Ordering::Relaxed);
            }
        };
        self.drives.track_future(async move {
            tokio::select! {
                () = deliver => {}
                () = abandoned.cancelled() => {
                    first_undelivered.fetch_min(at.load(Ordering::Relaxed), Ordering::Relaxed);
                }
            }
        })
    }

    /// Stops waiting for hooks, even if they have undelivered events. Returns once [`Self::first_undelivered`] is final.
    pub(crate) async fn abandon(&self) {
        self.abandoned.cancel();
        self.drives.close();
        self.drives.wait().await;
    }

    /// The log index of the first event that an abandoned hook did not finish.
    pub(crate) fn first_undelivered(&self) -> Option<u64> {
        Some(self.first_undelivered.load(Ordering::Relaxed)).filter(|index| *index < u64::MAX)
    }

    /// The delivery counters.
    #[must_use]
    pub fn statistics(&self) -> HookStatistics {
        HookStatistics {
            delivered: self.counters.delivered.load(Ordering::Relaxed),
            missed: self.counters.missed.load(Ordering::Relaxed),
            panicked: self.counters.panicked.load(Ordering::Relaxed),
        }
    }
}

/// The events of a node, as they come: [`ClusterKit::events`](crate::ClusterKit::events), and the example at
/// [`Hooks`].
#[derive(Debug)]
pub struct EventStream {
    events: broadcast::Receiver<Arc<Notice>>,
    stop: CancellationToken,
}

impl EventStream {
    /// The next event, or `None` once the node has stopped. Cancel-safe.
    pub async fn next(&mut self) -> Option<StreamItem> {
        let next = tokio::select! {
            // Drain the queued events before honouring the stop.
            biased;
            next = self.events.recv() => next,
            () = self.stop.cancelled() => return None,
        };
        match next {
            Ok(notice) => Some(StreamItem::Notice(notice)),
            Err(RecvError::Lagged(events)) => Some(StreamItem::Missed(events)),
            Err(RecvError::Closed) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use parking_lot::Mutex;
    use tokio_util::sync::CancellationToken;

    use super::{EventBus, HookGroup, HookStatistics, Hooks, StreamItem};
    use crate::event::{Event, StateReplaced};

    fn event(number: u64) -> Event {
        Event::StateReplaced(StateReplaced { from_index: 0, to_index: number })
    }

    /// Records its events. Panics at 3, and blocks at 100 until released.
    struct Recorder {
        events: mpsc::Sender<u64>,
        leave: Mutex<mpsc::Receiver<()>>,
    }

    impl Hooks for Recorder {
        fn state_replaced(&self, replaced: &StateReplaced) {
            self.events.send(replaced.to_index).unwrap();
            assert!(replaced.to_index != 3, "as asked for");
            if replaced.to_index == 100 {
                self.leave.lock().recv().unwrap();
            }
        }

        fn missed(&self, count: u64) {
            self.events.send(1_000 + count).unwrap();
        }
    }

    /// Records its name with each event. Panics at 3.
    struct Named {
        name: &'static str,
        events: mpsc::Sender<(&'static str, u64)>,
    }

    impl Hooks for Named {
        fn state_replaced(&self, replaced: &StateReplaced) {
            self.events.send((self.name, replaced.to_index)).unwrap();
            assert!(replaced.to_index != 3, "as asked for");
        }
    }

    fn recorder() -> (Arc<Recorder>, mpsc::Receiver<u64>, mpsc::Sender<()>) {
        let ((events, received), (go, leave)) = (mpsc::channel(), mpsc::channel());
        (Arc::new(Recorder { events, leave: Mutex::new(leave) }), received, go)
    }

    async fn take(received: mpsc::Receiver<u64>, count: usize) -> (Vec<u64>, mpsc::Receiver<u64>) {
        let take = move || ((0..count).map(|_| received.recv().unwrap()).collect(), received);
        tokio::task::spawn_blocking(take).await.unwrap()
    }

    #[tokio::test]
    async fn a_hook_gets_events_in_order_and_survives_its_panic() {
        let (bus, stop) = (EventBus::default(), CancellationToken::new());
        let (recorder, received, _go) = recorder();
        bus.publish(0, vec![event(0)]);
        let driving = tokio::spawn(bus.drive(recorder, stop.clone()));
        bus.publish(1, (1..=5).map(event).collect());
        let (events, _received) = take(received, 5).await;
        assert_eq!(events, [1, 2, 3, 4, 5], "from its registration on, without what came before");
        drop(bus);
        driving.await.unwrap();
    }

    #[tokio::test]
    async fn pending_events_are_delivered_at_shutdown_and_abandoned_ones_recorded() {
        let (bus, stop) = (EventBus::default(), CancellationToken::new());
        let (recorder, received, go) = recorder();
        let driving = bus.drive(recorder.clone(), stop.clone());
        bus.publish(1, vec![event(1)]);
        bus.publish(2, vec![event(2), event(4)]);
        stop.cancel();
        driving.await;
        let (events, received) = take(received, 3).await;
        assert_eq!((events, bus.first_undelivered()), (vec![1, 2, 4], None));
        let driving = tokio::spawn(bus.drive(recorder, CancellationToken::new()));
        bus.publish(7, vec![event(5)]);
        bus.publish(8, vec![event(100)]);
        bus.publish(9, vec![event(6)]);
        assert_eq!(take(received, 2).await.0, [5, 100]);
        bus.abandon().await;
        assert_eq!(bus.first_undelivered(), Some(8), "the event that was being delivered");
        driving.await.unwrap();
        go.send(()).unwrap();
    }

    #[tokio::test]
    async fn panics_are_counted() {
        let bus = EventBus::default();
        let (recorder, received, _go) = recorder();
        let driving = tokio::spawn(bus.drive(recorder, CancellationToken::new()));
        bus.publish(1, vec![event(3), event(4)]);
        let counters = bus.counters.clone();
        drop(bus.sender);
        driving.await.unwrap();
        assert_eq!(take(received, 2).await.0, [3, 4]);
        let bus = EventBus { counters, ..EventBus::with_capacity(1) };
        assert_eq!(bus.statistics(), HookStatistics { delivered: 1, missed: 0, panicked: 1 });
    }

    #[tokio::test]
    async fn a_slow_hook_blocks_no_other_and_learns_how_many_events_it_missed() {
        let (bus, stop) = (EventBus::with_capacity(4), CancellationToken::new());
        let (slow, slow_received, go) = recorder();
        let (quick, quick_received, _) = recorder();
        let slow_driving = tokio::spawn(bus.drive(slow, stop.clone()));
        bus.publish(1, vec![event(100)]);
        let (events, slow_received) = take(slow_received, 1).await;
        assert_eq!(events, [100]);
        let quick_driving = tokio::spawn(bus.drive(quick, stop.clone()));
        let mut quick_received = quick_received;
        for number in 1..=10 {
            bus.publish(2, vec![event(if number == 3 { 33 } else { number })]);
            let (events, received) = take(quick_received, 1).await;
            assert_eq!(events, [if number == 3 { 33 } else { number }]);
            quick_received = received;
        }
        go.send(()).unwrap();
        assert_eq!(take(slow_received, 5).await.0, [1_006, 7, 8, 9, 10]);
        assert_eq!(bus.statistics().missed, 6);
        stop.cancel();
        slow_driving.await.unwrap();
        quick_driving.await.unwrap();
    }

    #[tokio::test]
    async fn hooks_of_a_group_get_each_event_in_turn() {
        let (bus, group) = (EventBus::default(), HookGroup::default());
        let (events, received) = mpsc::channel();
        let named = |name| Arc::new(Named { name, events: events.clone() });
        group.add(named("first"), 0);
        let driving = tokio::spawn(bus.drive_group(group.clone(), CancellationToken::new()));
        bus.publish(1, vec![event(1), event(3)]);
        // The new hook does not get earlier events, even if they are still queued.
        group.add(named("second"), bus.published());
        bus.publish(2, vec![event(4), event(5)]);
        drop(bus);
        driving.await.unwrap();
        let events: Vec<_> = received.try_iter().collect();
        let expected = [("first", 1), ("first", 3), ("first", 4), ("second", 4), ("first", 5), ("second", 5)];
        assert_eq!(events, expected, "the panic at 3 is the first one's own");
    }

    #[tokio::test]
    async fn a_stream_ends_when_its_node_stops_though_the_bus_is_still_held() {
        let (bus, stop) = (EventBus::default(), CancellationToken::new());
        let mut stream = bus.listen_until(stop.clone());
        bus.publish(1, vec![event(1)]);
        stop.cancel();
        assert!(matches!(stream.next().await, Some(StreamItem::Notice(_))), "published before the stop");
        assert_eq!(stream.next().await, None);
    }

    #[tokio::test]
    async fn a_stream_ends_with_its_node() {
        let bus = EventBus::with_capacity(2);
        let mut stream = bus.listen();
        bus.publish(1, (0..3).map(event).collect());
        drop(bus);
        assert_eq!(stream.next().await, Some(StreamItem::Missed(1)));
        assert!(matches!(stream.next().await, Some(StreamItem::Notice(_))));
        assert!(matches!(stream.next().await, Some(StreamItem::Notice(_))));
        assert_eq!(stream.next().await, None);
    }
}
