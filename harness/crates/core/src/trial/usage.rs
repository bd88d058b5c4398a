//! The resource use of this process.

use std::time::Duration;

use procfs::process::Process;
use queuebench_model::Usage;
use rustix::time::{ClockId, clock_gettime};

use crate::traffic::Traffic;

/// CPU, memory and I/O of this process so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OwnUsage {
    pub(crate) cpu_s: f64,
    pub(crate) rss_peak_bytes: u64,
    pub(crate) disk_written_bytes: u64,
    /// Bytes on the open connections, if they were sampled.
    pub(crate) network_bytes: Option<u64>,
}

impl OwnUsage {
    /// Reads `/proc/self`; values that the kernel does not report are zero.
    pub(crate) fn now() -> Self {
        let Ok(process) = Process::myself() else { return Self::default() };
        // `/proc` counts in steps of 10 ms, which is much of what a short phase takes.
        let cpu_s =
            Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default().as_secs_f64();
        let rss_peak_bytes = process.status().ok().and_then(|s| s.vmhwm).unwrap_or(0) * 1024;
        let disk_written_bytes = process.io().map_or(0, |io| io.write_bytes);
        Self { cpu_s, rss_peak_bytes, disk_written_bytes, network_bytes: None }
    }

    /// Also samples the connections, which takes a little longer.
    pub(crate) fn with_network(self) -> Self {
        let own = i32::try_from(std::process::id()).unwrap_or_default();
        Self { network_bytes: Traffic::default().sample(&[own]), ..self }
    }

    /// What was used since `before`, spread over `messages`.
    pub(crate) fn since(&self, before: &Self, messages: u64) -> Usage {
        let cpu_s = self.cpu_s - before.cpu_s;
        #[expect(clippy::cast_precision_loss, reason = "exact below 2^53 messages")]
        let cpu_us_per_message = if messages == 0 { 0.0 } else { cpu_s * 1e6 / messages as f64 };
        Usage {
            cpu_s,
            cpu_us_per_message,
            rss_peak_bytes: self.rss_peak_bytes,
            disk_written_bytes: self.disk_written_bytes.saturating_sub(before.disk_written_bytes),
            network_bytes: self
                .network_bytes
                .zip(before.network_bytes)
                .map(|(now, then)| now.saturating_sub(then)),
        }
    }
}
