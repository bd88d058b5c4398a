//! Recorded traces in each format.
#![no_main]

use queuebench_fuzz::saved_as;
use queuebench_harness::profile::{TraceFormat, TraceSource};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let path = saved_as("trace", input);
    for format in [TraceFormat::Jsonl, TraceFormat::Csv] {
        let (timestamp, time_format) = ("timestamp".to_owned(), "auto".to_owned());
        let key = input.len().is_multiple_of(2).then(|| "key".to_owned());
        drop(TraceSource { path: path.clone(), format, timestamp, time_format, key, payload: None }.load());
    }
});
