//! What a Raft peer sends.
#![no_main]

use queuebench_raft::network::fuzz;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::receive(input);
});
