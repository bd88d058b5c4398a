//! The responses of a store, in types that both clients share.

use bytes::Bytes;

/// Identifies a value in the history. It is unique in a trial, and the stored bytes begin with it.
pub(super) type ValueId = u64;

/// What a read saw of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReadValue {
    pub(super) value: ValueId,
    pub(super) revision: i64,
}

/// A successful response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StoreResponse {
    /// A write was done at this revision.
    Written(i64),
    /// A compare found something else.
    Conflict,
    /// A read of one key.
    Read(Option<ReadValue>),
    /// A read of several, in the order of their names.
    Ranged(Vec<(String, ReadValue)>),
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum StoreError {
    /// Certainly not done: the member is not the leader.
    #[error("the leader has changed")]
    Elsewhere,
    /// Certainly not done.
    #[error("{0}")]
    Refused(String),
    /// May have been done.
    #[error("{0}")]
    Unknown(String),
}

/// Characters of a value's id.
const ID_LEN: usize = 16;
/// The id that stands for bytes that no client of the trial wrote. No real value has it.
pub(super) const FOREIGN: ValueId = u64::MAX;

/// The id in hexadecimal, padded to `head` bytes, then the body.
pub(super) fn encode(id: ValueId, head: usize, body: &[u8]) -> Bytes {
    let mut value = Vec::with_capacity(head + body.len());
    value.extend_from_slice(format!("{id:016x}").as_bytes());
    value.resize(head.max(ID_LEN), b'.');
    value.extend_from_slice(body);
    value.into()
}

/// The id of a stored value.
pub(super) fn decode(value: &[u8]) -> ValueId {
    let id = value.get(..ID_LEN).and_then(|id| std::str::from_utf8(id).ok());
    id.and_then(|id| u64::from_str_radix(id, 16).ok()).unwrap_or(FOREIGN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_encodes_its_id_and_has_the_requested_size() {
        let value = encode(0xabc, 48, &[0; 16]);
        assert_eq!((value.len(), decode(&value)), (64, 0xabc));
        assert_eq!(decode(b"short"), FOREIGN);
        assert_eq!(decode(&[b'z'; 64]), FOREIGN);
    }
}
