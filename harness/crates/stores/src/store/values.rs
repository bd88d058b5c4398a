//! The values of a trial. Each is written once, and its bytes follow from its id.

use bytes::Bytes;
use queuebench_harness::envelope;
use queuebench_harness::operation::Operation;
use queuebench_harness::plan::Plan;

use super::response::{FOREIGN, ValueId, decode, encode};

/// An id has the slot in its lowest bits, and above them the phase from 1. The values that fill the keys have phase 0.
const SLOT_BITS: u32 = 40;
/// The keys that are filled have smaller numbers.
const KEY_BITS: u32 = 20;

/// The value that an operation of the load writes.
pub(super) fn of_operation(operation: Operation) -> ValueId {
    ((operation.phase as u64 + 1) << SLOT_BITS) + operation.slot
}

/// The value that fills a key in this attempt, from 0.
pub(super) fn of_fill(key: u32, attempt: u64) -> ValueId {
    (attempt << KEY_BITS) + u64::from(key) + 1
}

/// The value of a swap that must fail. No attempt to fill a key gets so far.
pub(super) fn of_futile_swap(key: u32, attempt: u64) -> ValueId {
    of_fill(key, attempt + (1 << (SLOT_BITS - KEY_BITS - 1)))
}

/// The id of a value that was read, or [`FOREIGN`] if any of its bytes differs from what was written.
pub(super) fn id_if_whole(plan: &Plan, value: &[u8]) -> ValueId {
    let id = decode(value);
    if bytes(plan, id) == value { id } else { FOREIGN }
}

pub(super) fn bytes(plan: &Plan, id: ValueId) -> Bytes {
    let index = usize::try_from(id >> SLOT_BITS).ok().and_then(|number| number.checked_sub(1));
    let phase = index.and_then(|index| plan.phases.get(index));
    let body = phase.map(|phase| phase.bodies.body(id % (1 << SLOT_BITS)));
    encode(id, envelope::LEN, &body.unwrap_or_default())
}
