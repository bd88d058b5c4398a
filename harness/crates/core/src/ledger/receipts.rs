//! What the consumers of each group received from each producer.
//!
//! With thousands of both, asking every consumer about every producer would take minutes.

use std::collections::HashMap;

use super::consumer::FromProducer;
use super::{Ledger, SeqSet};

/// An index over the consumers of a ledger.
pub(super) struct Receipts<'a> {
    /// By group and producer.
    all: HashMap<(u16, u16), Vec<&'a FromProducer>>,
}

/// What several consumers together received from one producer.
pub(super) struct JoinedReceipts {
    /// The sequences that any of them received.
    pub(super) seen: SeqSet,
    /// The receipts beyond the first of each message.
    pub(super) duplicates: u64,
}

impl<'a> Receipts<'a> {
    /// Indexes the receipts of all consumers in `ledger` by group and producer.
    pub(super) fn in_ledger(ledger: &'a Ledger) -> Self {
        let mut all = HashMap::<_, Vec<_>>::new();
        for consumer in &ledger.consumers {
            for (producer, from) in consumer.by_producer() {
                all.entry((consumer.group(), producer)).or_default().push(from);
            }
        }
        Self { all }
    }

    /// Returns the receipts from `producer`, with one entry for each consumer of `group` that has heard from it.
    pub(super) fn each(&self, group: u16, producer: u16) -> &[&'a FromProducer] {
        self.all.get(&(group, producer)).map_or(&[], Vec::as_slice)
    }

    /// Joins what all consumers of `groups` received from `producer`.
    pub(super) fn joined(&self, groups: impl IntoIterator<Item = u16>, producer: u16) -> JoinedReceipts {
        let mut seen = SeqSet::default();
        let mut duplicates = 0;
        for group in groups {
            for from in self.each(group, producer) {
                let seen_by_others = seen.absorb(&from.seen);
                duplicates += from.duplicates + seen_by_others;
            }
        }
        JoinedReceipts { seen, duplicates }
    }
}
