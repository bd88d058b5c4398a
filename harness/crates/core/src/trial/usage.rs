//! The resource use of this process.

use queuebench_model::{Gauge, Obstacle, Trial, Usage};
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

    /// Returns what the process has used since `before`, with the CPU time also divided by the number of `messages`.
    pub(crate) fn since(&self, before: &Self, messages: u64) -> Usage {
        let usage = Usage {
            cpu_s: Some(self.cpu_s - before.cpu_s),
            cpu_us_per_message: None,
            rss_peak_bytes: self.rss_peak_bytes,
            disk_written_bytes: growth(self.disk_written_bytes, before.disk_written_bytes),
            network_bytes: growth(self.network_bytes, before.network_bytes),
        };
        usage.spread_over(messages)
    }
}

/// By how much a counter has grown; `None` unless both readings exist.
fn growth(now: Option<u64>, before: Option<u64>) -> Option<u64> {
    Some(now?.saturating_sub(before?))
}

/// Notes in `trial.not_measured` each figure of this process that the operating system did not provide.
pub(super) fn list_missing(trial: &mut Trial) {
    let own = trial.resources.harness;
    for (gauge, figure) in [
        (Gauge::HarnessMemory, own.rss_peak_bytes),
        (Gauge::HarnessDiskWrites, own.disk_written_bytes),
        (Gauge::HarnessNetworkBytes, own.network_bytes),
    ] {
        if figure.is_none() {
            trial.not_measured.add(gauge, Obstacle::System);
        }
    }
}
