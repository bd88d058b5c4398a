//! Histogram logs, and the binary histogram within a line.
#![no_main]

use base64::{Engine as _, engine::general_purpose::STANDARD};
use queuebench_reports::histograms::Histograms;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    drop(Histograms::from_hlog(&String::from_utf8_lossy(input)));
    drop(Histograms::from_hlog(&format!("Tag=a/0/b/response,0,1,1,{}", STANDARD.encode(input))));
});
