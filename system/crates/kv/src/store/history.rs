//! The versions of one key.

use bytes::Bytes;

use crate::command::{KeyValue, VERSION_BYTES};

/// One version of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// Revision of this change.
    pub mod_revision: i64,
    /// Revision that created the key.
    pub create_revision: i64,
    /// Changes since creation, this one included; 0 for a deletion.
    pub version: i64,
    /// The lease that the key is attached to; 0 for none.
    pub lease: i64,
    /// The value; none for a deletion.
    pub value: Option<Bytes>,
}

impl Version {
    /// What this version of `key` counts against the quota.
    pub(crate) fn cost_bytes(&self, key: &[u8]) -> u64 {
        VERSION_BYTES + key.len() as u64 + self.value.as_ref().map_or(0, |value| value.len() as u64)
    }

    /// The key with this version, unless it is a deletion.
    pub(super) fn pair(&self, key: &Bytes) -> Option<KeyValue> {
        Some(KeyValue {
            key: key.clone(),
            create_revision: self.create_revision,
            mod_revision: self.mod_revision,
            version: self.version,
            value: self.value.clone()?,
            lease: self.lease,
        })
    }
}

/// Versions of one key, oldest first; never empty. The newest is stored inline, because most keys have only one
/// version: that saves an allocation per key on load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct History {
    older: Vec<Version>,
    newest: Version,
}

impl History {
    pub(crate) fn new(first: Version) -> Self {
        Self { older: Vec::new(), newest: first }
    }

    pub(crate) fn newest(&self) -> &Version {
        &self.newest
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Version> {
        self.older.iter().chain([&self.newest])
    }

    pub(crate) fn len(&self) -> usize {
        self.older.len() + 1
    }

    pub(crate) fn push(&mut self, version: Version) {
        self.older.push(std::mem::replace(&mut self.newest, version));
    }

    /// The version that a read at `revision` sees.
    pub(super) fn at(&self, revision: i64) -> Option<&Version> {
        self.iter().rfind(|version| version.mod_revision <= revision)
    }

    /// How many versions, from the oldest, no read at `revision` or later needs. With `watchable` a deletion at
    /// that very revision is kept.
    pub(super) fn obsolete(&self, revision: i64, watchable: bool) -> usize {
        let older = self.older.partition_point(|version| version.mod_revision <= revision);
        let last = if older == self.older.len() && self.newest.mod_revision <= revision {
            Some((older, &self.newest))
        } else {
            older.checked_sub(1).map(|last| (last, &self.older[last]))
        };
        let Some((last, version)) = last else { return 0 };
        let needed = version.value.is_some() || (watchable && version.mod_revision == revision);
        last + usize::from(!needed)
    }

    /// Drops that many of the oldest versions, but never the newest.
    pub(super) fn drop_oldest(&mut self, count: usize) {
        self.older.drain(..count.min(self.older.len()));
        if self.older.is_empty() {
            // Free the allocation: capacity for four versions takes as much memory as a small value.
            self.older = Vec::new();
        }
    }
}
