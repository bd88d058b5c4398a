//! A short stand-in for a message's id. The id itself would keep the buffer alive in which it was received.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, Hash, Hasher, RandomState};

use crate::message::MessageId;

/// 128 bits of a hash with a secret key, so that two ids never share one, by chance or by design.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint([u64; 2]);

/// Makes fingerprints. Those of two makers cannot be compared.
#[derive(Debug, Default)]
pub(super) struct Fingerprints([RandomState; 2]);

impl Fingerprints {
    pub(super) fn of(&self, id: &MessageId) -> Fingerprint {
        Fingerprint(self.0.each_ref().map(|key| key.hash_one(id.as_bytes())))
    }
}

/// A map that does not hash its keys again.
pub(super) type ByFingerprint<T> = HashMap<Fingerprint, T, BuildHasherDefault<Unhashed>>;

impl Hash for Fingerprint {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0[0]);
    }
}

#[derive(Default)]
pub(super) struct Unhashed(u64);

impl Hasher for Unhashed {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("a fingerprint writes one `u64`");
    }

    fn write_u64(&mut self, half: u64) {
        self.0 = half;
    }
}
