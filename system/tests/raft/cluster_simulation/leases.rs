//! Lease history, as recorded by an observer with the true time.

use std::collections::BTreeMap;

use queuebench_cluster::{Applied, Command, Event, Operation};

/// A lease that ran out.
#[derive(Clone, Debug)]
pub(crate) struct Ended {
    pub(crate) lease: String,
    pub(crate) ttl_ms: u64,
    /// Time since its last renewal, measured between the two proposals.
    pub(crate) after_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Leases {
    kept: BTreeMap<String, (u64, u64)>,
    pub(crate) ended: Vec<Ended>,
}

impl Leases {
    /// Notes what a command did that was proposed at this time.
    pub(crate) fn note(&mut self, command: &Command, applied: &Applied, proposed: u64) {
        for event in &applied.events {
            if let Event::LeaseEnd(end) = event
                && let Some((kept, ttl_ms)) = self.kept.remove(&end.lease)
            {
                let (lease, after_ms) = (end.lease.clone(), proposed.saturating_sub(kept));
                self.ended.push(Ended { lease, ttl_ms, after_ms });
            }
        }
        if let Operation::GrantLease { lease, ttl_ms, .. } = &command.operation
            && applied.outcome.is_ok()
        {
            self.kept.insert(lease.clone(), (proposed, *ttl_ms));
        }
    }
}
