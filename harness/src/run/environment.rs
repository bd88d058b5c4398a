//! Describes the machine, as far as it affects the results.

use std::fs;
use std::path::Path;

use procfs::{Current as _, CurrentSI as _};
use queuebench_reports::record::{ContainerEngine, Environment};
use queuebench_testcontainers::Storage;

mod cpu_name;

/// Collects what can be read about this machine without privileges, and leaves the rest empty.
pub async fn gather(out: &Path) -> Environment {
    Environment {
        container_engine: container_engine().await,
        data_filesystem: Storage::of(out).map(|storage| storage.filesystem),
        ..of_machine()
    }
}

/// The same for a machine that only generates load.
pub(crate) fn of_machine() -> Environment {
    let cpu = procfs::CpuInfo::current().ok();
    let memory = procfs::Meminfo::current().ok();
    Environment {
        cpu_model: cpu.as_ref().and_then(cpu_name::of).unwrap_or_else(|| "unknown".to_owned()),
        cores: std::thread::available_parallelism().map_or(1, |n| u32::try_from(n.get()).unwrap_or(u32::MAX)),
        memory_bytes: memory.map_or(0, |m| m.mem_total),
        os: os_release(),
        kernel: fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim().to_owned(),
        rustc: env!("QUEUEBENCH_RUSTC").to_owned(),
        git_commit: option_env!("QUEUEBENCH_COMMIT").map(str::to_owned),
        container_engine: None,
        virtualization: virtualization(cpu.as_ref()),
        data_filesystem: None,
        cpu_governor: fs::read_to_string("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor")
            .ok()
            .map(|g| g.trim().to_owned()),
        load_average_1m: procfs::LoadAverage::current().ok().map(|l| f64::from(l.one)),
        cpu_stolen_share: None,
    }
}

/// The CPU time of all cores since boot, in ticks.
#[derive(Clone, Copy, Debug)]
pub(super) struct CpuTicks {
    worked: u64,
    stolen: u64,
}

impl CpuTicks {
    pub(super) fn now() -> Option<Self> {
        let total = procfs::KernelStats::current().ok()?.total;
        let interrupts = total.irq.unwrap_or(0) + total.softirq.unwrap_or(0);
        Some(Self { worked: total.user + total.nice + total.system + interrupts, stolen: total.steal? })
    }

    /// The share of the CPU time demanded since `self` that the hypervisor gave to other guests.
    #[expect(clippy::cast_precision_loss, reason = "ticks of a run")]
    pub(super) fn stolen_since(self) -> Option<f64> {
        let now = Self::now()?;
        let stolen = now.stolen.saturating_sub(self.stolen);
        let wanted = now.worked.saturating_sub(self.worked) + stolen;
        (wanted > 0).then(|| stolen as f64 / wanted as f64)
    }
}

fn os_release() -> String {
    let text = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let name = text.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    name.map_or_else(|| std::env::consts::OS.to_owned(), |name| name.trim_matches('"').to_owned())
}

async fn container_engine() -> Option<ContainerEngine> {
    let (name, version) = queuebench_testcontainers::engine_version().await?;
    Some(ContainerEngine { name: name.to_owned(), version })
}

fn virtualization(cpu: Option<&procfs::CpuInfo>) -> Option<String> {
    let hypervisor = cpu?.flags(0)?.contains(&"hypervisor");
    if !hypervisor {
        return Some("none".to_owned());
    }
    let product = fs::read_to_string("/sys/class/dmi/id/product_name").unwrap_or_default();
    let product = product.trim();
    Some(if product.is_empty() {
        "virtual machine".to_owned()
    } else {
        format!("virtual machine ({product})")
    })
}
