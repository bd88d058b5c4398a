//! Describes the machine, as far as it affects the results.

use std::path::Path;

use queuebench_os::{cpu, machine};
use queuebench_reports::record::{ContainerEngine, Environment};
use queuebench_testcontainers::Storage;

/// Describes this machine, its container engine, and the file system under the folder `out`. What cannot be read
/// without privileges stays empty.
pub(crate) async fn gather(out: &Path) -> Environment {
    Environment {
        container_engine: container_engine().await,
        data_filesystem: Storage::holding(out).map(|storage| storage.filesystem),
        ..of_machine()
    }
}

/// Describes this machine without its container engine and file system, which do not matter if it only generates load.
pub(crate) fn of_machine() -> Environment {
    let found = machine::describe();
    Environment {
        cpu_model: found.cpu_name.unwrap_or_else(|| "unknown".to_owned()),
        cores: std::thread::available_parallelism().map_or(1, |n| u32::try_from(n.get()).unwrap_or(u32::MAX)),
        memory_bytes: machine::memory().map_or(0, |memory| memory.total),
        os: found.system.unwrap_or_else(|| std::env::consts::OS.to_owned()),
        kernel: machine::kernel(),
        rustc: env!("QUEUEBENCH_RUSTC").to_owned(),
        git_commit: option_env!("QUEUEBENCH_COMMIT").map(str::to_owned),
        container_engine: None,
        virtualization: found.virtualization,
        data_filesystem: None,
        cpu_governor: found.cpu_governor,
        load_average_1m: found.load_average,
        cpu_stolen_share: None,
    }
}

/// The CPU time of all cores since boot, in ticks.
#[derive(Clone, Copy, Debug)]
pub(super) struct CpuTicks(cpu::Demand);

impl CpuTicks {
    /// Reads the counters. Returns `None` if the operating system does not give them.
    pub(super) fn now() -> Option<Self> {
        cpu::demand().map(Self)
    }

    /// Returns the share of the CPU time demanded since this reading that the hypervisor gave to other guests. Returns
    /// `None` if the counters cannot be read or have not moved.
    #[expect(clippy::cast_precision_loss, reason = "ticks of a run")]
    pub(super) fn stolen_since(self) -> Option<f64> {
        let now = cpu::demand()?;
        let stolen = now.stolen.saturating_sub(self.0.stolen);
        let wanted = now.worked.saturating_sub(self.0.worked) + stolen;
        if wanted == 0 { None } else { Some(stolen as f64 / wanted as f64) }
    }
}

async fn container_engine() -> Option<ContainerEngine> {
    let (name, version) = queuebench_testcontainers::engine_version().await?;
    Some(ContainerEngine { name: name.to_owned(), version })
}
