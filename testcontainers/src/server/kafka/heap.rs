//! How much heap a broker gets.

use procfs::Current as _;

/// As in the distribution's start script.
const USUAL_MIB: u64 = 1024;
/// The log cleaner alone takes 128 MiB.
const LEAST_MIB: u64 = 256;

/// The options of the JVM.
pub(super) fn options() -> String {
    format!("-Xms{0}m -Xmx{0}m", heap_mib(memory_mib()))
}

/// A note for the record if the heap is smaller than the default.
pub(super) fn shrunk() -> Option<String> {
    let memory = memory_mib();
    let heap = heap_mib(memory);
    (heap < USUAL_MIB).then(|| {
        format!(
            "each Kafka broker had a heap of {heap} MiB instead of {USUAL_MIB}, to fit {memory} MiB of memory"
        )
    })
}

/// Three brokers leave half of the memory to the page cache and to the other subjects.
fn heap_mib(memory_mib: u64) -> u64 {
    (memory_mib / 6).clamp(LEAST_MIB, USUAL_MIB)
}

/// The memory of the machine, or the limit of this process's container if lower.
fn memory_mib() -> u64 {
    let machine = procfs::Meminfo::current().ok().map(|memory| memory.mem_total);
    let container =
        std::fs::read_to_string("/sys/fs/cgroup/memory.max").ok().and_then(|text| text.trim().parse().ok());
    machine.into_iter().chain(container).min().unwrap_or(u64::MAX) >> 20
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_heap_shrinks_below_six_gibibytes_and_not_without_end() {
        assert_eq!([24_000, 6_144, 3_072, 512].map(super::heap_mib), [1024, 1024, 512, 256]);
    }
}
