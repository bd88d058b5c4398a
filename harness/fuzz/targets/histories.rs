//! Histories of a store, read and judged.
#![no_main]

use queuebench_fuzz::saved_as;
use queuebench_stores::consistency::{history, judge};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(entries) = history::read(&saved_as("history.jsonl", input)) {
        drop(judge(&entries, 10_000));
    }
});
