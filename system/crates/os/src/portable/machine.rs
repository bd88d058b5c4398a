//! Describes the machine. It has no control groups.

use sysinfo::{CpuRefreshKind, RefreshKind, System};

use crate::machine::{CgroupFolder, Description};

pub fn describe() -> Description {
    let system = System::new_with_specifics(RefreshKind::nothing().with_cpu(CpuRefreshKind::nothing()));
    let cpu_name = system.ok().and_then(|system| Some(system.cpus().first()?.brand().trim().to_owned()));
    Description {
        cpu_name: cpu_name.filter(|name| !name.is_empty()),
        system: System::long_os_version().ok(),
        virtualization: None,
        cpu_governor: None,
        load_average: System::load_average().ok().map(|load| load.one),
    }
}

/// The start of a process is a time of day here, so it holds across boots. The time of the boot would not serve: macOS
/// moves it when the clock is set.
pub fn scope_of_pids() -> Option<String> {
    Some("any-boot".to_owned())
}

pub fn cgroups_of(_pid: i32, _controller: &str) -> Option<Vec<CgroupFolder>> {
    None
}

pub fn is_in_cgroup(_pid: i32, _name: &str) -> bool {
    false
}
