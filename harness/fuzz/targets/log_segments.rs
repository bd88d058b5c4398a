//! Segments of the Raft log.
#![no_main]

use queuebench_raft::log::fuzz;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    drop(fuzz::recover(input));
});
