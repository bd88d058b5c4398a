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
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
use queuebench_service::{certificates, telemetry::throttle};
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;

use super::connector::PeerConnector;
use super::wire::{Connection, Frame, FrameKind, Greeting, Hello, Receiver, Sender, Welcome, WireError};
use crate::{identity::Identity, types::NodeId};

const REQUESTS_MAX: usize = 256;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// After a request times out, the connection is dropped if it has received nothing for this long.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(500);

/// State shared by a connection's reader task and its callers.
struct Pending {
    answers: HashMap<u64, oneshot::Sender<Result<Bytes, WireError>>>,
    last_received: Instant,
}

type Waiting = Arc<Mutex<Pending>>;

struct Multiplexed {
    url: String,
    requests: mpsc::Sender<Frame>,
    waiting: Waiting,
    reader: AbortOnDropHandle<()>,
    _writer: AbortOnDropHandle<()>,
}

impl Multiplexed {
    fn over(connection: Connection, url: String) -> Self {
        let (receiver, sender) = connection.split();
        let waiting =
            Arc::new(Mutex::new(Pending { answers: HashMap::new(), last_received: Instant::now() }));
        let (requests, asked) = mpsc::channel(REQUESTS_MAX);
        Self {
            url,
            requests,
            waiting: waiting.clone(),
            reader: AbortOnDropHandle::new(tokio::spawn(read(receiver, waiting))),
            _writer: AbortOnDropHandle::new(tokio::spawn(write(sender, asked))),
        }
    }
}

/// Opens connections to one peer.
#[derive(Clone)]
struct Dialer {
    identity: Arc<Identity>,
    connector: PeerConnector,
    target: NodeId,
}

impl Dialer {
    async fn connect(&self, url: &str) -> Result<Connection, WireError> {
        let greet = async {
            let mut connection = self.connector.open(self.identity.route(url)).await?;
            let greeted = self.greet(&mut connection).await;
            match &greeted {
                Ok(()) => self.identity.record_handshake(self.target, None),
                Err(WireError::Refused(reason)) => {
                    self.identity.record_handshake(self.target, Some(reason.clone()))
                }
                Err(_) => {}
            }
            greeted.map(|()| connection)
        };
        let greeted = tokio::time::timeout(CONNECT_TIMEOUT, greet).await.map_err(|_| WireError::Silent)?;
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
        let greeting = serde_json::to_vec(&self.identity.greet(&hello))?;
        connection.send(FrameKind::Hello, 0, &greeting).await?;
        let answer = connection.next().await?.ok_or(WireError::Closed)?;
        if answer.kind == FrameKind::Lost {
            self.identity.record_loss(self.target, &answer.payload);
        }
        let welcome: Greeting<Welcome> = serde_json::from_slice(&answer.into_answer()?)?;
        let Greeting { who: Welcome { name, incarnation }, starts, place } = welcome;
        let who = Hello { cluster: hello.cluster, from: self.target, to: hello.from, name, incarnation };
        let greeting = Greeting { who, starts, place };
        let met = self.identity.check_peer(&greeting);
        if let Err(WireError::Refused(reason)) = &met
            && greeting.starts.is_some()
            && self.identity.has_lost(&greeting.who)
        {
            connection.send(FrameKind::Lost, 0, reason.as_bytes()).await?;
        }
        met
    }
}

/// A peer, identified by node id and URL.
pub(crate) struct PeerLink {
    dialer: Dialer,
    url: Mutex<String>,
    /// Locked while a connection is being opened.
    multiplexed: Arc<tokio::sync::Mutex<Option<Arc<Multiplexed>>>>,
    /// The task that opens it, for at most [`CONNECT_TIMEOUT`].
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
    pub(crate) fn new(
        identity: Arc<Identity>,
        connector: PeerConnector,
        target: NodeId,
        url: String,
    ) -> Self {
        Self {
            dialer: Dialer { identity, connector, target },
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

    async fn multiplexed(&self) -> Result<Arc<Multiplexed>, WireError> {
        let mut current = self.multiplexed.clone().lock_owned().await;
        let here = |open: &&Arc<Multiplexed>| !open.reader.is_finished() && open.url == *self.url.lock();
        if let Some(open) = current.as_ref().filter(here) {
            return Ok(open.clone());
        }
        let url = self.url.lock().clone();
        let dialer = self.dialer.clone();
        let (done, opened) = oneshot::channel();
        let open = async move {
            let connection = dialer.connect(&url).await;
            let opened = connection.map(|connection| Arc::new(Multiplexed::over(connection, url)));
            *current = opened.as_ref().ok().cloned();
            let _ = done.send(opened);
        };
        {
            // Locked first, or this handle could replace that of a later task.
            let mut opening = self.opening.lock();
            *opening = Some(AbortOnDropHandle::new(tokio::spawn(open)));
        }
        opened.await.unwrap_or(Err(WireError::Closed))
    }

    /// Opens the multiplexed connection if needed. An error here means that no request was sent.
    pub(crate) async fn open(&self) -> Result<(), WireError> {
        // Other callers may be waiting for a connection too, and they try one at a time.
        let opened = tokio::time::timeout(CONNECT_TIMEOUT, self.multiplexed()).await;
        opened.unwrap_or(Err(WireError::Silent)).map(drop)
    }

    /// Sends a request and waits at most `timeout` for the response.
    pub(crate) async fn call(
        &self,
        kind: FrameKind,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, WireError> {
        let ask = async {
            let open = self.multiplexed().await?;
            let id = self.next_id.fetch_add(1, Ordering::Relaxed);
            let (answer, answered) = oneshot::channel();
            open.waiting.lock().answers.insert(id, answer);
            let _guard = PendingGuard { waiting: open.waiting.clone(), id };
            // The reader may have ended, and failed all pending requests, just before this one was registered.
            if open.reader.is_finished() {
                return Err(WireError::Closed);
            }
            open.requests.send(Frame { kind, id, payload }).await.map_err(|_| WireError::Closed)?;
            answered.await.unwrap_or(Err(WireError::Closed))
        };
        if let Ok(answer) = tokio::time::timeout(timeout, ask).await {
            return answer;
        }
        // After packet loss the network may recover long before TCP retransmits, so the next request opens a new
        // connection. Pending requests keep the old one. A held lock means that a connection is being opened.
        if let Ok(mut open) = self.multiplexed.try_lock() {
            open.take_if(|open| open.waiting.lock().last_received.elapsed() >= SILENCE_TIMEOUT);
        }
        Err(WireError::Silent)
    }
}

struct PendingGuard {
    waiting: Waiting,
    id: u64,
}

impl Drop for PendingGuard {
    fn drop(&mut self) {
        self.waiting.lock().answers.remove(&self.id);
    }
}

async fn write(mut sender: Sender, mut requests: mpsc::Receiver<Frame>) {
    // The reader notices a broken connection too, and fails the pending requests.
    let _ = sender.send_all(&mut requests).await;
}

async fn read(mut receiver: Receiver, waiting: Waiting) {
    while let Ok(Some(frame)) = receiver.next().await {
        let caller = {
            let mut asked = waiting.lock();
            asked.last_received = Instant::now();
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
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::{TcpListener, TcpStream},
    };

    use super::*;
    use crate::identity::{Membership, founder_id};

    /// Answers each request after as many milliseconds as its first byte says. Never answers an empty request.
    async fn mock_peer(mut stream: TcpStream) -> Result<(), WireError> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await?);
        }
        stream.write_all(b"HTTP/1.1 101 Switching Protocols\r\n\r\n").await?;
        let mut connection = Connection::new(stream);
        connection.next().await?;
        let welcome = serde_json::to_vec(&Welcome { name: "peer".into(), incarnation: 1 })?;
        connection.send(FrameKind::Answer, 0, &welcome).await?;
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
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = format!("http://{}", listener.local_addr().unwrap());
        let opened = Arc::new(AtomicU64::new(0));
        let counted = opened.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                counted.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    mock_peer(stream).await
                });
            }
        });
        let own = "http://127.0.0.1:1";
        let founders = Membership::Founder(vec![own.to_owned(), peer.clone()]);
        let identity = Arc::new(Identity::open(dir, "own", own, &founders).unwrap());
        (PeerLink::new(identity, PeerConnector::default(), founder_id(&peer), peer), opened)
    }

    #[tokio::test]
    async fn a_connection_opens_although_each_request_gives_up_sooner() {
        let dir = tempfile::tempdir().unwrap();
        let (link, _) = link_to_mock(dir.path(), Duration::from_millis(200)).await;
        let began = Instant::now();
        let heartbeat = Bytes::from_static(&[0]);
        while link.call(FrameKind::Heartbeat, heartbeat.clone(), Duration::from_millis(100)).await.is_err() {
            assert!(began.elapsed() < Duration::from_secs(30), "no request was ever answered");
        }
    }

    #[tokio::test]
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
        assert!(matches!(ask(&[], 600).await, Err(WireError::Silent)));
        ask(&[0], 5000).await.unwrap();
        assert_eq!(opened.load(Ordering::Relaxed), 2, "a silent connection was kept");
    }
}
