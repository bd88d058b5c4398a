//! The `{{uuid}}` of a message. It looks random and holds the message's `{{id}}`, so a result needs no table to be matched.

use uuid::{Builder, Uuid};
use xxhash_rust::xxh3::xxh3_64;

/// The bits of an id. They lie at the end of the UUID, clear of its version and variant.
const ID_MASK: u64 = (1 << 56) - 1;

/// Makes the version 4 UUID of the message with this id. The front half is a hash of the id. The back half is the id,
/// XORed with a hash of the front half, so that `id_of_uuid` can recover it.
pub fn uuid_of(id: u64) -> Uuid {
    // The builder overwrites the version bits, so they are set before the front half is hashed.
    let front = Builder::from_random_bytes((u128::from(xxh3_64(&id.to_le_bytes())) << 64).to_be_bytes());
    let (front, _) = front.into_uuid().as_u64_pair();
    let back = id ^ xxh3_64(&front.to_le_bytes());
    Builder::from_random_bytes(Uuid::from_u64_pair(front, back).into_bytes()).into_uuid()
}

/// Recovers the message's id from a UUID that `uuid_of` made. Returns `None` for any other UUID.
pub fn id_of_uuid(uuid: Uuid) -> Option<u64> {
    let (front, back) = uuid.as_u64_pair();
    let id = (back ^ xxh3_64(&front.to_le_bytes())) & ID_MASK;
    if uuid_of(id) == uuid { Some(id) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uuid_is_of_version_4_and_gives_its_id_back() {
        for id in [1_000_000_000_000_000, 1_000_000_000_000_001, 7_999_999_999_999_999] {
            let uuid = uuid_of(id);
            assert_eq!(uuid.get_version(), Some(uuid::Version::Random));
            assert_eq!(id_of_uuid(uuid), Some(id));
        }
        assert_eq!(id_of_uuid("f81d4fae-7dec-41d0-a765-00a0c91e6bf6".parse().unwrap()), None);
    }
}
