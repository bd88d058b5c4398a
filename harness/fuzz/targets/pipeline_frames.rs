//! What the pipeline's services send each other.
#![no_main]

use queuebench_pipeline::fuzz;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::receive(input);
});
