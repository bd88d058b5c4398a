//! TCP between members, on the runtime's clock. A lost packet holds up its connection until it is sent again.
//!
//! All that a member sends leaves through one queue of any length. So a heartbeat waits behind what is in that queue.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64Mcg;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split},
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};

/// Linux sends a packet again after a round trip and this time. It doubles the wait with each attempt.
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// The first wait for the packet that opens a connection.
const SYN_RETRANSMISSION: Duration = Duration::from_secs(1);
const BUFFER_BYTES: usize = 64 << 10;
const PACKET_BYTES: usize = 16 << 10;

/// The share of packets that are lost on each way: `loss[from][to]`. With 1, the way is cut.
pub(super) type Losses = Vec<Vec<f64>>;

/// The link through which one member sends.
#[derive(Clone)]
struct Uplink {
    bytes_per_second: f64,
    busy_until: Instant,
    sent_bytes: usize,
}

pub(super) struct SimulatedNetwork {
    round_trip: Duration,
    pub(super) loss: Mutex<Losses>,
    uplinks: Mutex<Vec<Uplink>>,
    random: Mutex<Pcg64Mcg>,
}

impl SimulatedNetwork {
    pub(super) fn new(members: usize, round_trip: Duration, seed: u64) -> Arc<Self> {
        let loss = Mutex::new(vec![vec![0.0; members]; members]);
        let uplink = Uplink { bytes_per_second: f64::INFINITY, busy_until: Instant::now(), sent_bytes: 0 };
        let uplinks = Mutex::new(vec![uplink; members]);
        Arc::new(Self { round_trip, loss, uplinks, random: Mutex::new(Pcg64Mcg::seed_from_u64(seed)) })
    }

    /// Limits what each member can send, to all others together.
    pub(super) fn set_megabits_per_second(&self, megabits: u32) {
        for uplink in self.uplinks.lock().iter_mut() {
            uplink.bytes_per_second = f64::from(megabits) * 125_000.0;
        }
    }

    /// How long a member needs to send so many bytes.
    pub(super) fn time_for(&self, from: usize, bytes: usize) -> Duration {
        let bytes = f64::from(u32::try_from(bytes).unwrap());
        Duration::from_secs_f64(bytes / self.uplinks.lock()[from].bytes_per_second)
    }

    /// The bytes that all members have sent.
    pub(super) fn sent_bytes(&self) -> usize {
        self.uplinks.lock().iter().map(|uplink| uplink.sent_bytes).sum()
    }

    /// Queues a packet, and returns when it will have left.
    fn enqueue(&self, from: usize, bytes: usize) -> Instant {
        let time = self.time_for(from, bytes);
        let uplink = &mut self.uplinks.lock()[from];
        uplink.busy_until = uplink.busy_until.max(Instant::now()) + time;
        uplink.sent_bytes += bytes;
        uplink.busy_until
    }

    fn passes(&self, from: usize, to: usize) -> bool {
        !self.random.lock().random_bool(self.loss.lock()[from][to])
    }

    /// Returns the ends of `from` and of `to`.
    pub(super) async fn connect(self: &Arc<Self>, from: usize, to: usize) -> (DuplexStream, DuplexStream) {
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
        tokio::spawn(Arc::clone(self).carry(from, to, near_in, far_out));
        tokio::spawn(Arc::clone(self).carry(to, from, far_in, near_out));
        (near, far)
    }

    /// Carries one direction. It needs no acknowledgements, so data goes on flowing although the way back is cut.
    async fn carry(
        self: Arc<Self>,
        from: usize,
        to: usize,
        mut source: ReadHalf<DuplexStream>,
        mut sink: WriteHalf<DuplexStream>,
    ) {
        let (packets, mut in_flight) = mpsc::unbounded_channel();
        let send = async {
            let mut buffer = vec![0; PACKET_BYTES];
            loop {
                // An empty packet closes the connection.
                let length = source.read(&mut buffer).await.unwrap_or(0);
                let packet = (buffer[..length].to_vec(), self.enqueue(from, length), self.passes(from, to));
                if packets.send(packet).is_err() || length == 0 {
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
