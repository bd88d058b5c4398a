//! Accepts connections within limits, in total and per client address.

use std::{
    collections::{BTreeMap, HashMap},
    io::Write as _,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::oneshot,
};

use crate::telemetry::metrics::Counter;

/// How many connections may be open, and what happens to further ones.
#[derive(Debug, Default)]
pub struct ConnectionLimits {
    pub total: usize,
    /// 0 means no limit.
    pub per_client: usize,
    /// Connections that are accepted beyond `total`, marked as over the limit.
    pub reserve: usize,
    /// Whether a connection that finds no slot replaces the oldest one that has sent no request.
    pub evict_silent: bool,
    /// Sent to a refused connection before it is closed.
    pub refusal: &'static [u8],
    /// Counts refused connections.
    pub refused: Option<Counter>,
}

/// The table of open connections. Ports may share one.
#[derive(Debug)]
pub struct ConnectionSlots {
    limits: ConnectionLimits,
    occupancy: Mutex<Occupancy>,
}

#[derive(Debug, Default)]
struct Occupancy {
    regular: usize,
    reserve: usize,
    by_client: HashMap<IpAddr, usize>,
    next_id: u64,
    /// Connections that may be evicted, the oldest first, and whether each is over the limit.
    silent: BTreeMap<u64, (bool, oneshot::Sender<()>)>,
}

impl Occupancy {
    fn count(&mut self, over_limit: bool) -> &mut usize {
        if over_limit { &mut self.reserve } else { &mut self.regular }
    }
}

/// A new connection with its slot.
#[derive(Debug)]
pub struct Accepted {
    pub tcp: TcpStream,
    pub slot: Arc<Slot>,
    /// Receives a value when the connection must close to make room.
    pub(super) evicted: oneshot::Receiver<()>,
}

/// One connection's slot, released when dropped.
#[derive(Debug)]
pub struct Slot {
    slots: Arc<ConnectionSlots>,
    id: u64,
    pub(super) address: SocketAddr,
    pub(super) over_limit: bool,
}

impl ConnectionSlots {
    pub fn new(limits: ConnectionLimits) -> Arc<Self> {
        Arc::new(Self { limits, occupancy: Mutex::default() })
    }

    /// The number of slots in use.
    pub fn taken(&self) -> usize {
        let occupancy = self.occupancy.lock();
        occupancy.regular + occupancy.reserve
    }

    /// Waits for the next connection that gets a slot, and refuses the others. Cancel safe.
    pub async fn accept(self: &Arc<Self>, listener: &TcpListener) -> Accepted {
        loop {
            let (tcp, address) = match listener.accept().await {
                // A dual-stack socket reports IPv4 clients as IPv4-mapped IPv6 addresses.
                Ok((tcp, from)) => (tcp, SocketAddr::new(from.ip().to_canonical(), from.port())),
                Err(error) => {
                    // Most likely out of file descriptors; closing connections will free some.
                    tracing::warn!(%error, "connection not accepted");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                }
            };
            let (evict, evicted) = oneshot::channel();
            if let Some(slot) = self.take(address, evict) {
                // Responses are small, so Nagle's algorithm would only add latency.
                let _ = tcp.set_nodelay(true);
                return Accepted { tcp, slot: Arc::new(slot), evicted };
            }
            tracing::debug!(%address, "connection refused at a limit");
            self.limits.refused.iter().for_each(Counter::increment);
            // The send buffer of a new connection is empty, so one non-blocking write is enough.
            let _ = tcp.into_std().and_then(|mut tcp| tcp.write_all(self.limits.refusal));
        }
    }

    fn take(self: &Arc<Self>, address: SocketAddr, evict: oneshot::Sender<()>) -> Option<Slot> {
        let (limits, mut occupancy) = (&self.limits, self.occupancy.lock());
        let of_client = occupancy.by_client.get(&address.ip()).copied().unwrap_or(0);
        if limits.per_client > 0 && of_client >= limits.per_client {
            return None;
        }
        let over_limit = if occupancy.regular < limits.total {
            false
        } else if occupancy.reserve < limits.reserve {
            true
        } else {
            // Both connections count until the evicted one has closed.
            let (_, (over_limit, oldest)) = occupancy.silent.pop_first()?;
            let _ = oldest.send(());
            over_limit
        };
        *occupancy.count(over_limit) += 1;
        occupancy.by_client.insert(address.ip(), of_client + 1);
        let id = occupancy.next_id;
        occupancy.next_id += 1;
        if limits.evict_silent {
            occupancy.silent.insert(id, (over_limit, evict));
        }
        Some(Slot { slots: self.clone(), id, address, over_limit })
    }
}

impl Slot {
    pub(super) fn protect_from_eviction(&self) {
        self.slots.occupancy.lock().silent.remove(&self.id);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut occupancy = self.slots.occupancy.lock();
        *occupancy.count(self.over_limit) -= 1;
        occupancy.silent.remove(&self.id);
        if let Some(of_client @ 2..) = occupancy.by_client.remove(&self.address.ip()) {
            occupancy.by_client.insert(self.address.ip(), of_client - 1);
        }
    }
}
