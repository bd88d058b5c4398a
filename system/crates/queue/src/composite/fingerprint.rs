//! A short stand-in for what identifies a message. Its own bytes would keep the buffer alive in which it was received.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, Hash, Hasher, RandomState};

use crate::message::Message;

/// 128 bits of a hash with a secret key, so that two messages never share one, by chance or by design.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint([u64; 2]);

/// Makes fingerprints. Those of two makers cannot be compared.
#[derive(Debug, Default)]
pub(super) struct Fingerprints([RandomState; 2]);

impl Fingerprints {
    pub(super) fn by_identity(&self, identity: impl Hash) -> Fingerprint {
        Fingerprint(self.0.each_ref().map(|key| key.hash_one(&identity)))
    }

    /// Of a message's id and payload. A payload may be long, so it is hashed only once.
    pub(super) fn of_content(&self, message: &Message) -> Fingerprint {
        self.by_identity((message.id.as_bytes(), self.0[0].hash_one(&message.payload)))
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
