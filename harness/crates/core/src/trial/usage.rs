//! The resource use of this process.

use queuebench_model::Usage;
use queuebench_os::network::Traffic;
use queuebench_os::{clock, process};

/// CPU, memory and I/O of this process so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OwnUsage {
    pub(crate) cpu_s: f64,
    pub(crate) rss_peak_bytes: Option<u64>,
    pub(crate) disk_written_bytes: Option<u64>,
    /// Bytes on the open connections, if they were sampled.
    pub(crate) network_bytes: Option<u64>,
}

impl OwnUsage {
    pub(crate) fn now() -> Self {
        Self {
            cpu_s: clock::process_cpu().as_secs_f64(),
            rss_peak_bytes: process::own_peak_bytes(),
            disk_written_bytes: process::writes(process::own_pid()).map(|writes| writes.dirtied),
            network_bytes: None,
        }
    }

    /// Also samples the connections, which takes a little longer.
    pub(crate) fn with_network(self) -> Self {
        Self { network_bytes: Traffic::default().sample(&[process::own_pid()]), ..self }
    }

    /// What was used since `before`, spread over `messages`.
    pub(crate) fn since(&self, before: &Self, messages: u64) -> Usage {
        let cpu_s = self.cpu_s - before.cpu_s;
        #[expect(clippy::cast_precision_loss, reason = "exact below 2^53 messages")]
        let cpu_us_per_message = if messages == 0 { 0.0 } else { cpu_s * 1e6 / messages as f64 };
        let growth = |now: Option<u64>, then: Option<u64>| Some(now?.saturating_sub(then?));
        Usage {
            cpu_s,
            cpu_us_per_message,
            rss_peak_bytes: self.rss_peak_bytes.unwrap_or(0),
            disk_written_bytes: growth(self.disk_written_bytes, before.disk_written_bytes).unwrap_or(0),
            network_bytes: growth(self.network_bytes, before.network_bytes),
        }
    }
}
