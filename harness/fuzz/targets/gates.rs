//! Gates and objectives.
#![no_main]

use queuebench_reports::gate::{Gate, Slo};

libfuzzer_sys::fuzz_target!(|text: &str| {
    drop(text.parse::<Gate>().map_err(|error| error.to_string()));
    drop(text.parse::<Slo>().map(|slo| slo.words()));
});
