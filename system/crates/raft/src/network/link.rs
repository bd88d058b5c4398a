//! The link to one peer: opens connections to it, and keeps a multiplexed one for short requests.
//!
//! At most 256 requests are queued for sending; further callers wait. A connection failure fails all its requests,
//! while a timeout fails only that request. The next request replaces a connection that has failed or gone silent.
//!
//! A late response does not replace the connection. A thousand closed-loop clients delay everything at the leader by
//! about 100 ms, and reconnecting takes even longer. Reconnecting after a late response makes the following ones late
//! too, for up to four seconds.
//!
//! Opening a connection takes three round trips, which may be longer than a heartbeat or a vote waits. So it goes on
//! after the request that began it has timed out, and serves the next one.

use std::{
    collections::HashMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use queuebench_service::{certificates, telemetry::throttle};
use tokio::{
    sync::{OwnedMutexGuard, mpsc, oneshot},
    time::Instant,
};
use tokio_util::task::AbortOnDropHandle;

use super::Network;
use super::connector::{PeerConnector, within};
use super::flow::Flow;
use super::uplink::Uplink;
use super::wire::{
    Connection, Frame, FrameKind, Greeting, Hello, Receiver, Sender, Terms, Welcome, WireError,
};
use crate::{identity::Identity, timing::Timing, types::NodeId};

const REQUESTS_MAX: usize = 256;
/// The limit for each round trip in opening a connection.
const STEP_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection has gone silent if it has received nothing for an election timeout, and for so many round trips. TCP
/// needs two or three of them to repair a loss.
const SILENT_ROUND_TRIPS: u32 = 4;

/// State shared by a connection's reader task and its callers.
struct Pending {
    answers: HashMap<u64, oneshot::Sender<Result<Bytes, WireError>>>,
    last_received: Instant,
    /// Since when a request that was given up had waited, if nothing has arrived since.
    silent_since: Option<Instant>,
}

type Waiting = Arc<Mutex<Pending>>;

struct Multiplexed {
    url: String,
    requests: mpsc::Sender<Frame>,
    waiting: Waiting,
    flow: Arc<Flow>,
    promise: Duration,
    reader: AbortOnDropHandle<()>,
    _writer: AbortOnDropHandle<()>,
}

impl Multiplexed {
    fn over(connection: Connection, url: String) -> Self {
        let promise = connection.terms.promise;
        let (receiver, sender) = connection.split();
        let waiting = Arc::new(Mutex::new(Pending {
            answers: HashMap::new(),
            last_received: Instant::now(),
            silent_since: None,
        }));
        let (requests, asked) = mpsc::channel(REQUESTS_MAX);
        Self {
            url,
            requests,
            waiting: waiting.clone(),
            flow: receiver.flow.clone(),
            promise,
            reader: AbortOnDropHandle::new(tokio::spawn(read(receiver, waiting))),
            _writer: AbortOnDropHandle::new(tokio::spawn(write(sender, asked))),
        }
    }
}

/// A peer's response.
pub(crate) struct Reply {
    pub(crate) payload: Bytes,
    /// The [promise](Terms::promise) of the process that responded.
    pub(super) promise: Duration,
}

/// Opens connections to one peer.
#[derive(Clone)]
struct Dialer {
    identity: Arc<Identity>,
    connector: PeerConnector,
    timing: Timing,
    target: NodeId,
    /// How long the last handshake or request took.
    round_trip: Arc<Mutex<Duration>>,
    /// The round trip without a wait in the uplink, as far as the handshakes have shown it.
    idle_round_trip: Arc<Mutex<Option<Duration>>>,
    uplink: Arc<Uplink>,
    delivered_bytes: Arc<AtomicU64>,
}

impl Dialer {
    async fn connect(&self, url: &str) -> Result<Connection, WireError> {
        let limit = self.timing.scaled(STEP_TIMEOUT);
        let greet = async {
            let mut connection = self.connector.open(self.identity.route(url), limit).await?;
            let greeted = within(limit, self.greet(&mut connection)).await?;
            match &greeted {
                Ok(()) => self.identity.record_handshake(self.target, None),
                Err(WireError::Refused(reason)) => {
                    self.identity.record_handshake(self.target, Some(reason.clone()))
                }
                Err(_) => {}
            }
            greeted.map(|()| connection)
        };
        let greeted = greet.await;
        let refusal = match &greeted {
            Err(WireError::Refused(reason)) => Some(("a peer refuses this node", reason.clone())),
            Err(WireError::Io(error)) => {
                certificates::refusal(error).map(|reason| ("no TLS with a peer", reason))
            }
            _ => None,
        };
        if let Some((what, reason)) = refusal.filter(|refusal| throttle::allows((url, refusal))) {
            let member = self.identity.name_of(self.target).unwrap_or_else(|| self.target.to_string());
            tracing::error!(%member, url, %reason, "{what}");
        }
        greeted
    }

    async fn greet(&self, connection: &mut Connection) -> Result<(), WireError> {
        let hello = self.identity.hello(self.target)?;
        let greeting = serde_json::to_vec(&self.identity.greet(&hello, Terms::OPENING))?;
        let is_behind_queue = self.uplink.is_busy();
        let sent = Instant::now();
        connection.send(FrameKind::Hello, 0, &greeting).await?;
        let answer = connection.next().await?.ok_or(WireError::Closed)?;
        let round_trip = sent.elapsed();
        *self.round_trip.lock() = round_trip;
        if answer.kind == FrameKind::Lost {
            self.identity.record_loss(self.target, &answer.payload);
        }
        let welcome = Greeting::<Welcome>::from_json(&answer.into_answer()?).map_err(WireError::Refused)?;
        let Greeting { who: Welcome { name, incarnation }, starts, place, terms } = welcome;
        connection.terms = terms;
        connection.expect_reports(self.new_flow(round_trip, is_behind_queue));
        let who = Hello { cluster: hello.cluster, from: self.target, to: hello.from, name, incarnation };
        let greeting = Greeting { who, starts, place, terms };
        let met = self.identity.check_peer(&greeting);
        if let Err(WireError::Refused(reason)) = &met
            && self.identity.has_lost(&greeting.who)
        {
            connection.send(FrameKind::Lost, 0, reason.as_bytes()).await?;
        }
        met
    }

    /// The flow of a connection whose handshake took `round_trip`. A window that took a wait in the queue for distance would
    /// make that queue longer.
    fn new_flow(&self, round_trip: Duration, was_behind_queue: bool) -> Flow {
        let mut known = self.idle_round_trip.lock();
        let idle = match *known {
            Some(earlier) if was_behind_queue => earlier.min(round_trip),
            _ => round_trip,
        };
        *known = Some(idle);
        Flow::reported(self.timing, idle, self.uplink.clone(), self.delivered_bytes.clone())
    }
}

/// A peer, identified by node id and URL.
pub(crate) struct PeerLink {
    dialer: Dialer,
    url: Mutex<String>,
    /// Locked while a connection is being opened.
    multiplexed: Arc<tokio::sync::Mutex<Option<Arc<Multiplexed>>>>,
    /// The task that opens it.
    opening: Mutex<Option<AbortOnDropHandle<()>>>,
    next_id: AtomicU64,
}

impl fmt::Debug for PeerLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerLink")
            .field("target", &self.dialer.target)
            .field("url", &*self.url.lock())
            .finish_non_exhaustive()
    }
}

impl PeerLink {
    pub(super) fn new(network: &Network, target: NodeId, url: String) -> Self {
        Self {
            dialer: Dialer {
                identity: network.identity.clone(),
                connector: network.connector.clone(),
                timing: network.timing,
                target,
                round_trip: Arc::default(),
                idle_round_trip: Arc::default(),
                uplink: network.uplink.clone(),
                delivered_bytes: Arc::default(),
            },
            url: Mutex::new(url),
            multiplexed: Arc::default(),
            opening: Mutex::default(),
            next_id: AtomicU64::new(1),
        }
    }

    /// Changes the peer's URL for new connections, for every holder of the link.
    pub(crate) fn move_to(&self, url: &str) {
        let mut current = self.url.lock();
        if *current != url {
            url.clone_into(&mut current);
        }
    }

    /// Opens a new connection and completes the handshake.
    pub(crate) async fn connect(&self) -> Result<Connection, WireError> {
        let url = self.url.lock().clone();
        self.dialer.connect(&url).await
    }

    /// The round trip to the peer, as last measured. A slow answer counts as at most an election timeout.
    pub(crate) fn round_trip(&self) -> Duration {
        self.dialer.timing.election.min(*self.dialer.round_trip.lock())
    }

    /// How many bytes the peer has reported to have received, over all connections of this link.
    pub(super) fn delivered_bytes(&self) -> u64 {
        self.dialer.delivered_bytes.load(Ordering::Relaxed)
    }

    fn is_usable(&self, open: &Multiplexed) -> bool {
        let patience = self.dialer.timing.election.max(self.round_trip() * SILENT_ROUND_TRIPS);
        // After packet loss, the network may recover long before TCP retransmits.
        let silent_since = open.waiting.lock().silent_since;
        let is_silent =
            silent_since.is_some_and(|since| open.flow.time_left(since.elapsed(), patience).is_zero());
        !is_silent && !open.reader.is_finished() && open.url == *self.url.lock()
    }

    async fn multiplexed(&self) -> Result<Arc<Multiplexed>, WireError> {
        let current = self.multiplexed.clone().lock_owned().await;
        match current.as_ref().filter(|open| self.is_usable(open)) {
            Some(open) => Ok(open.clone()),
            None => self.replace(current).await.unwrap_or(Err(WireError::Closed)),
        }
    }

    /// Opens the multiplexed connection in the background, if that is needed.
    pub(crate) fn begin_to_open(&self) {
        if let Ok(current) = self.multiplexed.clone().try_lock_owned()
            && !current.as_ref().is_some_and(|open| self.is_usable(open))
        {
            drop(self.replace(current));
        }
    }

    /// Opens a connection in place of the current one, which its pending requests keep.
    fn replace(
        &self,
        mut current: OwnedMutexGuard<Option<Arc<Multiplexed>>>,
    ) -> oneshot::Receiver<Result<Arc<Multiplexed>, WireError>> {
        let url = self.url.lock().clone();
        let dialer = self.dialer.clone();
        let (done, opened) = oneshot::channel();
        let open = async move {
            let connection = dialer.connect(&url).await;
            let opened = connection.map(|connection| Arc::new(Multiplexed::over(connection, url)));
            *current = opened.as_ref().ok().cloned();
            let _ = done.send(opened);
        };
        // Locked first, or this handle could replace that of a later task.
        let mut opening = self.opening.lock();
        *opening = Some(AbortOnDropHandle::new(tokio::spawn(open)));
        opened
    }

    /// Opens the multiplexed connection if needed, to a peer at this distance. An error means that no request was sent.
    pub(crate) async fn open(&self, round_trip: Duration) -> Result<(), WireError> {
        // Other callers may be waiting for a connection too, and they try one at a time.
        let limit = self.dialer.timing.scaled(STEP_TIMEOUT) + round_trip * 3;
        within(limit, self.multiplexed()).await?.map(drop)
    }

    /// Sends a request and waits at most `timeout` for the response.
    pub(crate) async fn call(
        &self,
        kind: FrameKind,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, WireError> {
        Ok(within(timeout, self.exchange(kind, payload)).await??.payload)
    }

    /// Sends a request and waits for the response. The caller must limit that wait.
    pub(super) async fn exchange(&self, kind: FrameKind, payload: Bytes) -> Result<Reply, WireError> {
        let open = self.multiplexed().await?;
        self.exchange_on(&open, kind, payload).await
    }

    /// Sends a request of any size. Gives up only after it has made no progress for `silence`.
    pub(crate) async fn transfer(
        &self,
        kind: FrameKind,
        payload: Bytes,
        silence: Duration,
    ) -> Result<Reply, WireError> {
        let open = within(silence, self.multiplexed()).await??;
        let stalled = open.flow.stalled(silence);
        tokio::select! {
            biased;
            reply = self.exchange_on(&open, kind, payload) => reply,
            () = stalled => Err(WireError::Silent),
        }
    }

    async fn exchange_on(
        &self,
        open: &Multiplexed,
        kind: FrameKind,
        payload: Bytes,
    ) -> Result<Reply, WireError> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (answer, answered) = oneshot::channel();
        open.waiting.lock().answers.insert(id, answer);
        let sent = Instant::now();
        let _guard = PendingGuard { waiting: open.waiting.clone(), id, sent };
        // The reader may have ended, and failed all pending requests, just before this one was registered.
        if open.reader.is_finished() {
            return Err(WireError::Closed);
        }
        open.requests.send(Frame { kind, id, payload }).await.map_err(|_| WireError::Closed)?;
        let answer = answered.await.map_err(|_| WireError::Closed)?;
        *self.dialer.round_trip.lock() = sent.elapsed();
        Ok(Reply { payload: answer?, promise: open.promise })
    }
}

struct PendingGuard {
    waiting: Waiting,
    id: u64,
    sent: Instant,
}

impl Drop for PendingGuard {
    fn drop(&mut self) {
        let mut pending = self.waiting.lock();
        if pending.answers.remove(&self.id).is_some() && pending.silent_since.is_none() {
            pending.silent_since = Some(self.sent.max(pending.last_received));
        }
    }
}

async fn write(mut sender: Sender, mut requests: mpsc::Receiver<Frame>) {
    while let Some(request) = requests.recv().await {
        if sender.send_waiting(request, &mut requests).await.is_err() || sender.flush().await.is_err() {
            // The reader notices a broken connection too, and fails the pending requests.
            return;
        }
    }
}

async fn read(mut receiver: Receiver, waiting: Waiting) {
    while let Ok(Some(frame)) = receiver.next().await {
        let caller = {
            let mut asked = waiting.lock();
            asked.last_received = Instant::now();
            asked.silent_since = None;
            asked.answers.remove(&frame.id)
        };
        if let Some(caller) = caller {
            let _ = caller.send(frame.into_answer());
        }
    }
    // Dropping the senders wakes all waiting callers.
    waiting.lock().answers.clear();
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::until;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;
    use crate::identity::{Membership, NodePosition, founder_id, start_history::StartHistory};

    /// Answers each request after as many milliseconds as its first byte says. Never answers an empty request.
    async fn mock_peer(mut stream: DuplexStream) -> Result<(), WireError> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await?);
        }
        stream.write_all(b"HTTP/1.1 101 Switching Protocols\r\n\r\n").await?;
        let mut connection = Connection::new(stream);
        connection.next().await?;
        let welcome = Greeting {
            who: Welcome { name: "peer".into(), incarnation: 1 },
            starts: StartHistory::default(),
            place: NodePosition::default(),
            terms: Terms::welcoming(Duration::ZERO, None),
        };
        connection.send(FrameKind::Answer, 0, &serde_json::to_vec(&welcome)?).await?;
        while let Some(request) = connection.next().await? {
            if let Some(delay) = request.payload.first() {
                tokio::time::sleep(Duration::from_millis((*delay).into())).await;
                connection.send(FrameKind::Answer, request.id, &request.payload).await?;
            }
        }
        Ok(())
    }

    /// A link to a peer that waits for `delay` before each handshake, and the count of the connections to that peer.
    async fn link_to_mock(dir: &std::path::Path, delay: Duration) -> (PeerLink, Arc<AtomicU64>) {
        let peer = "http://peer:2".to_owned();
        let opened = Arc::new(AtomicU64::new(0));
        let counted = opened.clone();
        let mut connector = PeerConnector::default();
        connector.simulated = Some(Arc::new(move |_port| {
            counted.fetch_add(1, Ordering::Relaxed);
            let (near, far) = duplex(1 << 16);
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                mock_peer(far).await
            });
            Box::pin(std::future::ready(Ok(near)))
        }));
        let own = "http://127.0.0.1:1";
        let founders = Membership::Founder(vec![own.to_owned(), peer.clone()]);
        let identity = Arc::new(Identity::open(dir, "own", own, &founders).unwrap());
        let network = Network::new(identity, connector, Timing::default());
        (PeerLink::new(&network, founder_id(&peer), peer), opened)
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_opens_although_each_request_gives_up_sooner() {
        let dir = tempfile::tempdir().unwrap();
        let (link, _) = link_to_mock(dir.path(), Duration::from_millis(200)).await;
        let heartbeat = Bytes::from_static(&[0]);
        let ask =
            async || link.call(FrameKind::Heartbeat, heartbeat.clone(), Duration::from_millis(100)).await;
        until("a request is answered", ask).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_survives_a_late_answer_but_not_silence() {
        let dir = tempfile::tempdir().unwrap();
        let (link, opened) = link_to_mock(dir.path(), Duration::ZERO).await;
        let ask = async |payload: &'static [u8], millis| {
            link.call(FrameKind::Heartbeat, Bytes::from_static(payload), Duration::from_millis(millis)).await
        };

        ask(&[0], 5000).await.unwrap();
        assert!(matches!(ask(&[100], 20).await, Err(WireError::Silent)));
        ask(&[0], 5000).await.unwrap();
        assert_eq!(opened.load(Ordering::Relaxed), 1, "a late answer cost a connection");
        *link.dialer.round_trip.lock() = Duration::ZERO;
        assert!(matches!(ask(&[], 600).await, Err(WireError::Silent)));
        ask(&[0], 5000).await.unwrap();
        assert_eq!(opened.load(Ordering::Relaxed), 2, "a silent connection was kept");
    }
}
