//! Durations, sizes and rates. A shard gets them as text, so what was read must be readable when written.
#![no_main]

use queuebench_harness::units::{Rate, Size, Span};

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Ok(span) = text.parse::<Span>() {
        span.to_string().parse::<Span>().unwrap();
    }
    if let Ok(size) = text.parse::<Size>() {
        size.to_string().parse::<Size>().unwrap();
    }
    if let Ok(rate) = text.parse::<Rate>() {
        rate.to_string().parse::<Rate>().unwrap();
    }
});
