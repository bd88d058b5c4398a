//! Limits the number of connections, in total and per client address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

/// The connection slots of one listener.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    max: usize,
    /// 0 means no limit.
    max_per_client: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    total: usize,
    by_client: HashMap<IpAddr, usize>,
}

/// One connection's slot, released when dropped. A connection that is upgraded to a stream keeps it.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    client: IpAddr,
}

impl ConnectionSlots {
    pub(crate) fn new(max: usize, max_per_client: usize) -> Arc<Self> {
        Arc::new(Self { max, max_per_client, taken: Mutex::default() })
    }

    /// Takes a slot if both limits allow it.
    pub(crate) fn take(self: &Arc<Self>, client: IpAddr) -> Option<Arc<ConnectionSlot>> {
        let mut taken = self.taken.lock();
        if taken.total >= self.max {
            return None;
        }
        let of_client = taken.by_client.entry(client).or_insert(0);
        if self.max_per_client > 0 && *of_client >= self.max_per_client {
            return None;
        }
        *of_client += 1;
        taken.total += 1;
        Some(Arc::new(ConnectionSlot { slots: Arc::clone(self), client }))
    }

    /// The number of slots in use.
    pub(crate) fn taken(&self) -> usize {
        self.taken.lock().total
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken.lock();
        taken.total -= 1;
        if let Some(of_client) = taken.by_client.get_mut(&self.client) {
            *of_client -= 1;
            if *of_client == 0 {
                taken.by_client.remove(&self.client);
            }
        }
    }
}
