//! TCP between members, on the runtime's clock. A lost packet holds up its connection until it is sent again.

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

/// The share of packets that are lost on each way: `loss[from][to]`. With 1, the way is cut.
pub(super) type Losses = Vec<Vec<f64>>;

pub(super) struct SimulatedNetwork {
    round_trip: Duration,
    pub(super) loss: Mutex<Losses>,
    random: Mutex<Pcg64Mcg>,
}

impl SimulatedNetwork {
    pub(super) fn new(members: usize, round_trip: Duration, seed: u64) -> Arc<Self> {
        let loss = Mutex::new(vec![vec![0.0; members]; members]);
        Arc::new(Self { round_trip, loss, random: Mutex::new(Pcg64Mcg::seed_from_u64(seed)) })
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
            let mut buffer = vec![0; BUFFER_BYTES];
            loop {
                // An empty packet closes the connection.
                let length = source.read(&mut buffer).await.unwrap_or(0);
                let packet = (buffer[..length].to_vec(), Instant::now(), self.passes(from, to));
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
