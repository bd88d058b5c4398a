//! What the probes of a search show beyond its result.

use queuebench_model::{Capacity, CapacityLimit};

/// Whether a search ran out of time without a result: it found no rate, but not because every rate failed.
pub(crate) fn is_unfinished(capacity: &Capacity) -> bool {
    let failed = !capacity.probes.is_empty() && capacity.probes.iter().all(|probe| !probe.holds);
    capacity.highest_per_s.is_none() && capacity.limited_by == CapacityLimit::Time && !failed
}

/// The highest rate at which a trial of the search held, confirmed or not.
pub(crate) fn highest_held(capacity: &Capacity) -> Option<f64> {
    capacity.probes.iter().filter(|probe| probe.holds).map(|probe| probe.offered_per_s).reduce(f64::max)
}
