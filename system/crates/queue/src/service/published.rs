//! What our publishers have sent to a destination, for the observers of the same trial.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Gap, Place};

/// At least so many of the newest messages are remembered, and at most twice as many. That takes about 19 MB.
const REMEMBERED: usize = 500_000;

/// All clones share one record. A backend keeps it only if its broker does not tell the same.
#[derive(Clone, Debug, Default)]
pub struct Published(Arc<Mutex<Record>>);

#[derive(Debug, Default)]
struct Record {
    totals: Totals,
    keeps_fingerprints: bool,
    newer: HashSet<u64>,
    older: HashSet<u64>,
    has_forgotten: bool,
    first_place: Option<(String, u64)>,
    has_duplicates: bool,
    /// By partition.
    last_offsets: BTreeMap<u32, u128>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) messages: u64,
    pub(crate) largest_body: u64,
}

fn fingerprint(route: impl Hash, body: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((route, body))
}

impl Published {
    /// Lets [`contains`](Self::contains) know the messages from now on. That costs a hash of each body.
    pub(crate) fn keep_fingerprints(&self) {
        self.0.lock().keeps_fingerprints = true;
    }

    /// Call it before the message leaves, since the broker's copy may come at once.
    pub(crate) fn add(&self, route: impl Hash, body: &[u8]) {
        let mut record = self.0.lock();
        record.totals.messages += 1;
        record.totals.largest_body = record.totals.largest_body.max(body.len() as u64);
        if !record.keeps_fingerprints {
            return;
        }
        if record.newer.len() >= REMEMBERED {
            record.has_forgotten |= !record.older.is_empty();
            record.older = std::mem::take(&mut record.newer);
        }
        record.newer.insert(fingerprint(route, body));
    }

    pub(crate) fn contains(&self, route: impl Hash, body: &[u8]) -> bool {
        let fingerprint = fingerprint(route, body);
        let record = self.0.lock();
        record.newer.contains(&fingerprint) || record.older.contains(&fingerprint)
    }

    /// Whether [`contains`](Self::contains) may deny an old message.
    pub(crate) fn has_forgotten(&self) -> bool {
        self.0.lock().has_forgotten
    }

    pub(crate) fn totals(&self) -> Totals {
        self.0.lock().totals
    }

    /// The broker has stored a message. `place` gives its stream and its sequence number.
    pub(crate) fn note_stored(&self, place: impl FnOnce() -> (String, u64)) {
        self.0.lock().first_place.get_or_insert_with(place);
    }

    /// The stream and the sequence number of our first message.
    pub(crate) fn first_place(&self) -> Option<(String, u64)> {
        self.0.lock().first_place.clone()
    }

    /// The broker has told the place of one of our messages.
    pub fn note_place(&self, place: Place) {
        let mut record = self.0.lock();
        let last = record.last_offsets.entry(place.partition).or_default();
        *last = place.offset.max(*last);
    }

    /// The offset of our last message in each partition that has one.
    pub fn last_offsets(&self) -> BTreeMap<u32, u128> {
        self.0.lock().last_offsets.clone()
    }

    /// The broker has acknowledged a message and dropped it, since it has another with the same id.
    pub(crate) fn note_duplicate(&self) {
        self.0.lock().has_duplicates = true;
    }

    pub(crate) fn gap_of_duplicates(&self) -> Option<Gap> {
        let cause = "its broker dropped messages as duplicates, since it has had their ids before; put {{id}} into each id";
        self.0.lock().has_duplicates.then(|| Gap { cause: cause.to_owned(), explains_missing: true })
    }
}
