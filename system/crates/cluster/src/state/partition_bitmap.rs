//! Encodes long partition lists in a snapshot as base64 bitmaps.
//!
//! Otherwise a thousand former members with 16,384 partitions each would take a quarter of a GB. Short lists stay JSON
//! arrays, for readability.

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{bytes64::Base64Bytes, name::PartitionId, placement::MAX_PARTITIONS};

/// The longest list that is written as an array.
const ARRAY_LEN_MAX: usize = 512;

pub(super) fn serialize<S: Serializer>(partitions: &[PartitionId], to: S) -> Result<S::Ok, S::Error> {
    if partitions.len() <= ARRAY_LEN_MAX {
        return partitions.serialize(to);
    }
    let mut bits = vec![0_u8; MAX_PARTITIONS as usize / 8];
    for partition in partitions {
        if let Some(byte) = bits.get_mut(partition.index() / 8) {
            *byte |= 1 << (partition.index() % 8);
        }
    }
    Base64Bytes(Bytes::from(bits)).serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<PartitionId>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Either {
        Bits(Base64Bytes),
        WrittenOut(Vec<PartitionId>),
    }
    let bits = match Either::deserialize(from)? {
        Either::WrittenOut(partitions) => return Ok(partitions),
        Either::Bits(bits) => bits.0,
    };
    let is_set = |partition: &PartitionId| {
        bits.get(partition.index() / 8).is_some_and(|byte| byte & (1 << (partition.index() % 8)) != 0)
    };
    Ok((0..MAX_PARTITIONS).map(PartitionId).filter(is_set).collect())
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use crate::{name::PartitionId, placement::MAX_PARTITIONS};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Partitions(#[serde(with = "super")] Vec<PartitionId>);

    #[test]
    fn long_lists_are_compact_and_all_lists_round_trip() {
        let every = |step| Partitions((0..MAX_PARTITIONS).step_by(step).map(PartitionId).collect());
        for list in [Partitions(Vec::new()), every(200), every(3), every(1)] {
            let text = serde_json::to_string(&list).unwrap();
            assert!(text.len() < 12_000, "{} partitions take {} bytes", list.0.len(), text.len());
            assert_eq!(serde_json::from_str::<Partitions>(&text).unwrap(), list);
        }
        assert_eq!(serde_json::to_string(&Partitions(vec![PartitionId(7)])).unwrap(), r#"["partition-7"]"#);
    }
}
