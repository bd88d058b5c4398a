//! Profiles: ours, workloads of the OpenMessaging Benchmark, and options of k6.
#![no_main]

use queuebench_fuzz::saved_as;
use queuebench_harness::profile::Profile;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    for name in ["load.toml", "load.yaml", "load.json"] {
        drop(
            Profile::load(&saved_as(name, input).to_string_lossy(), |_| ())
                .map_err(|error| error.to_string()),
        );
    }
});
