//! Recorded traces in each format.
#![no_main]

use queuebench_fuzz::saved_as;
use queuebench_harness::profile::{TraceFormat, TraceSource};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let path = saved_as("trace", input);
    for format in [TraceFormat::Jsonl, TraceFormat::Csv] {
        let source = TraceSource {
            path: path.clone(),
            format,
            separator: None,
            timestamp: "timestamp".to_owned(),
            time_format: "auto".to_owned(),
            key: if input.len().is_multiple_of(2) { Some("key".to_owned()) } else { None },
            payload: None,
        };
        drop(source.load());
    }
});
