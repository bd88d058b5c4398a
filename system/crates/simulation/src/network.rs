//! TCP between members, on the runtime's clock. A lost packet holds up its connection until it is sent again.
//!
//! All that a member sends leaves through one queue of any length. So a heartbeat waits behind what is in that queue.
//! All that a member receives passes another such queue.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64Mcg;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split},
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};

/// Linux sends a packet again after a round trip and this time. It doubles the wait with each attempt.
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// The first wait for the packet that opens a connection.
const SYN_RETRANSMISSION: Duration = Duration::from_secs(1);
const BUFFER_BYTES: usize = 64 << 10;
/// A packet holds what its uplink sends in `PACKET_TIME`, within these sizes. Small ones would only cost time on a fast link.
const PACKET_BYTES: [usize; 3] = [16 << 10, 4 << 10, 1_500];
const PACKET_TIME: Duration = Duration::from_millis(10);
/// More than any heartbeat, vote or handshake.
const LARGE_BYTES: usize = 4096;

/// The share of packets that are lost on each way: `loss[from][to]`. With 1, the way is cut.
pub type Losses = Vec<Vec<f64>>;

/// The link through which one member sends, or receives.
#[derive(Clone, Debug)]
struct Link {
    bytes_per_second: f64,
    busy_until: Instant,
    sent_bytes: usize,
    longest_wait: Duration,
}

impl Link {
    fn time_for(&self, bytes: usize) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.bytes_per_second)
    }

    /// Queues a packet that comes at `at`, and returns when it will have left.
    fn enqueue(&mut self, at: Instant, bytes: usize) -> Instant {
        self.sent_bytes += bytes;
        if self.bytes_per_second.is_infinite() {
            return at;
        }
        self.busy_until = self.busy_until.max(at) + self.time_for(bytes);
        self.longest_wait = self.longest_wait.max(self.busy_until - at);
        self.busy_until
    }
}

/// The connections that one member opens to another. What is held back arrives later, on the same connection.
#[derive(Debug, Default)]
pub struct Route {
    /// Holds back what the opening member sends.
    pub hold_requests: watch::Sender<bool>,
    /// Holds back what the other member sends.
    pub hold_answers: watch::Sender<bool>,
    /// Holds back only large requests, so that heartbeats and votes pass and large entries do not.
    pub hold_large_requests: watch::Sender<bool>,
    carried_bytes: AtomicUsize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Requests,
    Answers,
}

impl Route {
    /// The bytes that were sent, in both directions.
    pub fn carried_bytes(&self) -> usize {
        self.carried_bytes.load(Relaxed)
    }

    /// Waits until so many bytes are not held back.
    async fn admit(&self, direction: Direction, bytes: usize) {
        if direction == Direction::Answers {
            until_released(&self.hold_answers).await;
        } else {
            until_released(&self.hold_requests).await;
            if bytes > LARGE_BYTES {
                until_released(&self.hold_large_requests).await;
            }
        }
        self.carried_bytes.fetch_add(bytes, Relaxed);
    }
}

async fn until_released(hold: &watch::Sender<bool>) {
    let is_held = *hold.borrow();
    if is_held {
        // The sender is borrowed, so the wait cannot fail.
        let _ = hold.subscribe().wait_for(|is_held| !is_held).await;
    }
}

/// The network between some members, which are numbered from 0.
#[derive(Debug)]
pub struct SimulatedNetwork {
    round_trip: Duration,
    /// What is lost from now on.
    pub loss: Mutex<Losses>,
    lost_packets: AtomicUsize,
    routes: Mutex<BTreeMap<(usize, usize), Arc<Route>>>,
    uplinks: Mutex<Vec<Link>>,
    downlinks: Mutex<Vec<Link>>,
    random: Mutex<Pcg64Mcg>,
}

impl SimulatedNetwork {
    /// A network without losses and limits. `seed` decides which packets a loss hits.
    pub fn new(members: usize, round_trip: Duration, seed: u64) -> Arc<Self> {
        let loss = Mutex::new(vec![vec![0.0; members]; members]);
        let link = Link {
            bytes_per_second: f64::INFINITY,
            busy_until: Instant::now(),
            sent_bytes: 0,
            longest_wait: Duration::ZERO,
        };
        let uplinks = Mutex::new(vec![link.clone(); members]);
        let downlinks = Mutex::new(vec![link; members]);
        let random = Mutex::new(Pcg64Mcg::seed_from_u64(seed));
        Arc::new(Self {
            round_trip,
            loss,
            lost_packets: AtomicUsize::new(0),
            routes: Mutex::default(),
            uplinks,
            downlinks,
            random,
        })
    }

    /// The connections that `from` opens to `to`.
    pub fn route(&self, from: usize, to: usize) -> Arc<Route> {
        self.routes.lock().entry((from, to)).or_default().clone()
    }

    /// How many packets were lost so far.
    pub fn lost_packets(&self) -> usize {
        self.lost_packets.load(Relaxed)
    }

    /// Limits what each member can send, to all others together.
    pub fn set_megabits_per_second(&self, megabits: u32) {
        for uplink in self.uplinks.lock().iter_mut() {
            uplink.bytes_per_second = f64::from(megabits) * 125_000.0;
        }
    }

    /// Limits what one member can receive.
    pub fn set_downlink(&self, member: usize, megabits: u32) {
        self.downlinks.lock()[member].bytes_per_second = f64::from(megabits) * 125_000.0;
    }

    /// How long a member needs to send so many bytes.
    pub fn time_for(&self, from: usize, bytes: usize) -> Duration {
        self.uplinks.lock()[from].time_for(bytes)
    }

    /// The longest time that a packet has spent in a member's uplink.
    pub fn longest_wait(&self, from: usize) -> Duration {
        self.uplinks.lock()[from].longest_wait
    }

    /// The bytes that all members have sent.
    pub fn sent_bytes(&self) -> usize {
        self.uplinks.lock().iter().map(|uplink| uplink.sent_bytes).sum()
    }

    /// Queues a packet, and returns when it will have passed both queues.
    fn enqueue(&self, from: usize, to: usize, bytes: usize) -> Instant {
        let left = self.uplinks.lock()[from].enqueue(Instant::now(), bytes);
        self.downlinks.lock()[to].enqueue(left, bytes)
    }

    fn packet_bytes(&self, from: usize) -> usize {
        let [.., smallest] = PACKET_BYTES;
        PACKET_BYTES.into_iter().find(|bytes| self.time_for(from, *bytes) <= PACKET_TIME).unwrap_or(smallest)
    }

    fn passes(&self, from: usize, to: usize) -> bool {
        let is_lost = self.random.lock().random_bool(self.loss.lock()[from][to]);
        if is_lost {
            self.lost_packets.fetch_add(1, Relaxed);
        }
        !is_lost
    }

    /// Returns the ends of `from` and of `to`.
    pub async fn connect(self: &Arc<Self>, from: usize, to: usize) -> (DuplexStream, DuplexStream) {
        let mut wait = SYN_RETRANSMISSION;
        while !(self.passes(from, to) && self.passes(to, from)) {
            sleep(wait).await;
            wait *= 2;
        }
        sleep(self.round_trip).await;
        let (near, near_wire) = duplex(BUFFER_BYTES);
        let (far, far_wire) = duplex(BUFFER_BYTES);
        let (near_in, near_out) = split(near_wire);
        let (far_in, far_out) = split(far_wire);
        tokio::spawn(Arc::clone(self).carry(from, to, Direction::Requests, near_in, far_out));
        tokio::spawn(Arc::clone(self).carry(to, from, Direction::Answers, far_in, near_out));
        (near, far)
    }

    /// Carries one direction. It needs no acknowledgements, so data goes on flowing although the way back is cut.
    async fn carry(
        self: Arc<Self>,
        from: usize,
        to: usize,
        direction: Direction,
        mut source: ReadHalf<DuplexStream>,
        mut sink: WriteHalf<DuplexStream>,
    ) {
        let route =
            if direction == Direction::Requests { self.route(from, to) } else { self.route(to, from) };
        let (packets, mut in_flight) = mpsc::unbounded_channel();
        let send = async {
            let mut buffer = vec![0; PACKET_BYTES[0]];
            loop {
                // An empty packet closes the connection.
                let length = source.read(&mut buffer).await.unwrap_or(0);
                route.admit(direction, length).await;
                let has_passed = self.passes(from, to);
                let send = |bytes: &[u8]| {
                    packets.send((bytes.to_vec(), self.enqueue(from, to, bytes.len()), has_passed))
                };
                if length == 0 {
                    let _ = send(&[]);
                    return;
                }
                if buffer[..length].chunks(self.packet_bytes(from)).try_for_each(send).is_err() {
                    return;
                }
            }
        };
        let deliver = async {
            let mut repaired = Instant::now();
            while let Some((bytes, mut sent, mut has_passed)) = in_flight.recv().await {
                let mut wait = self.round_trip + RETRANSMISSION;
                // One repair covers all that was lost before it.
                while !has_passed && sent >= repaired {
                    sleep_until(sent + wait).await;
                    sent = Instant::now();
                    wait *= 2;
                    has_passed = self.passes(from, to);
                    if has_passed {
                        repaired = sent;
                    }
                }
                sleep_until(sent + self.round_trip / 2).await;
                if bytes.is_empty() || sink.write_all(&bytes).await.is_err() {
                    break;
                }
            }
            in_flight.close();
            let _ = sink.shutdown().await;
        };
        tokio::join!(send, deliver);
    }
}
