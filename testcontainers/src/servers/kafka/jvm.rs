//! The options of a broker's Java virtual machine.

use crate::machine::Cgroup;

/// Garbage collector settings, as in the distribution's start script.
const COLLECTOR: &str = "-server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
    -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -Djava.awt.headless=true";
/// For a tool that ends within seconds: the optimising compiler would only cost CPU.
pub(super) const SHORT_LIVED: &str = "-XX:TieredStopAtLevel=1";
/// The variable with a user's further options.
const MORE: &str = "QUEUEBENCH_KAFKA_JAVA_OPTIONS";

/// As in the distribution's start script.
const USUAL_MIB: u64 = 1024;
/// The log cleaner alone takes 128 MiB.
const LEAST_MIB: u64 = 256;

/// The options that size the heap.
pub(super) fn heap() -> String {
    format!("-Xms{0}m -Xmx{0}m", heap_mib(memory_mib()))
}

/// The size of the heap, unless a user's options set another. It takes at most half of the broker's memory `limit`.
pub(super) fn heap_bytes(limit: Option<u64>) -> Option<u64> {
    let most_mib = limit.map_or(u64::MAX, |bytes| ((bytes >> 20) / 2).max(LEAST_MIB));
    more().is_none_or(|more| !more.contains("-Xm")).then(|| heap_mib(memory_mib()).min(most_mib) << 20)
}

/// The variable that fits the heap into a memory limit. Java lets it override the command line.
pub(super) fn heap_within(limit: u64) -> Option<(&'static str, String)> {
    Some(("_JAVA_OPTIONS", format!("-Xms{0} -Xmx{0}", heap_bytes(Some(limit))?)))
}

/// All other options. A user's come last, and so win.
pub(super) fn performance() -> String {
    more().map_or_else(|| COLLECTOR.to_owned(), |more| format!("{COLLECTOR} {more}"))
}

/// A note for the record if the options are not the distribution's.
pub(super) fn note() -> Option<String> {
    differences(memory_mib(), more().is_some())
}

fn more() -> Option<String> {
    std::env::var(MORE).ok().filter(|options| !options.trim().is_empty())
}

fn differences(memory_mib: u64, has_more: bool) -> Option<String> {
    let heap = heap_mib(memory_mib);
    let small = (heap < USUAL_MIB)
        .then(|| format!("a heap of {heap} MiB instead of {USUAL_MIB}, to fit {memory_mib} MiB of memory"));
    // The options themselves stay out of the record, since they may hold a password.
    let parts: Vec<_> =
        small.into_iter().chain(has_more.then(|| format!("the Java options of {MORE}"))).collect();
    (!parts.is_empty()).then(|| format!("each Kafka broker had {}", parts.join(", and ")))
}

/// Three brokers leave half of the memory to the page cache and to the other subjects.
fn heap_mib(memory_mib: u64) -> u64 {
    (memory_mib / 6).clamp(LEAST_MIB, USUAL_MIB)
}

/// The memory of the machine, or the limit of this process's container if lower.
fn memory_mib() -> u64 {
    let machine = queuebench_os::machine::memory().map(|memory| memory.total);
    let container = Cgroup::own("memory").iter().filter_map(Cgroup::memory_limit).min();
    machine.into_iter().chain(container).min().unwrap_or(u64::MAX) >> 20
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_record_notes_a_small_heap_and_further_options() {
        assert_eq!(super::differences(24_000, false), None);
        assert_eq!(
            super::differences(3_072, true).unwrap(),
            "each Kafka broker had a heap of 512 MiB instead of 1024, to fit 3072 MiB of memory, and the Java options \
             of QUEUEBENCH_KAFKA_JAVA_OPTIONS"
        );
    }

    #[test]
    fn the_heap_shrinks_below_six_gibibytes_and_not_without_end() {
        assert_eq!([24_000, 6_144, 3_072, 512].map(super::heap_mib), [1024, 1024, 512, 256]);
    }
}
