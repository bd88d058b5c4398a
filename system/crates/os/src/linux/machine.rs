//! Describes the machine.

use std::fs;

use procfs::{CpuInfo, Current as _};

use crate::machine::Description;

mod cgroups;
mod cpu_name;

pub use cgroups::{cgroups_of, is_in_cgroup};

/// What can be read about this machine without privileges.
pub fn describe() -> Description {
    let cpu = CpuInfo::current().ok();
    let governor = fs::read_to_string("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor");
    Description {
        cpu_name: cpu.as_ref().and_then(cpu_name::from_cpu_info),
        system: os_release(),
        virtualization: cpu.as_ref().and_then(virtualization),
        cpu_governor: governor.ok().map(|name| name.trim().to_owned()),
        load_average: procfs::LoadAverage::current().ok().map(|load| f64::from(load.one)),
    }
}

/// Names the boot, and after a space the namespace, in which an id and a start mean one process.
pub fn scope_of_pids() -> Option<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let namespace = fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    procfs::process::Process::myself().ok().map(|_| format!("{} {}", boot.trim(), namespace.display()))
}

fn os_release() -> Option<String> {
    let text = fs::read_to_string("/etc/os-release").ok()?;
    let name = text.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="))?;
    Some(name.trim_matches('"').to_owned())
}

fn virtualization(cpu: &CpuInfo) -> Option<String> {
    if !cpu.flags(0)?.contains(&"hypervisor") {
        return Some("none".to_owned());
    }
    let product = fs::read_to_string("/sys/class/dmi/id/product_name").unwrap_or_default();
    Some(match product.trim() {
        "" => "virtual machine".to_owned(),
        product => format!("virtual machine ({product})"),
    })
}
