//! Finds the control groups of a process, in both versions of the kernel's interface.

use std::path::Path;

use procfs::process::{MountInfo, Process};

use crate::machine::CgroupFolder;

/// The group of a process for a controller such as `memory`, then those above it.
pub fn cgroups_of(pid: i32, controller: &str) -> Option<Vec<CgroupFolder>> {
    let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    among(&groups, &Process::myself().ok()?.mountinfo().ok()?.0, controller)
}

/// Whether a group of the process has `name` in its path, as a container's group has the container's id.
pub fn is_in_cgroup(pid: i32, name: &str) -> bool {
    let groups = Process::new(pid).and_then(|process| process.cgroups());
    groups.is_ok_and(|groups| groups.0.iter().any(|group| group.pathname.contains(name)))
}

fn among(groups: &str, mounts: &[MountInfo], controller: &str) -> Option<Vec<CgroupFolder>> {
    let path_of = |wanted: &str| {
        let mut all = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        all.find_map(|(names, path)| names.split(',').any(|name| name == wanted).then_some(Path::new(path)))
    };
    // The line of version 2 names no controller.
    let is_v2 = path_of(controller).is_none();
    let path = path_of(if is_v2 { "" } else { controller })?;
    let has_it = |mount: &&MountInfo| match is_v2 {
        true => mount.fs_type == "cgroup2",
        false => mount.fs_type == "cgroup" && mount.super_options.contains_key(controller),
    };
    mounts.iter().rev().filter(has_it).find_map(|mount| {
        // A container sees only its own part of the tree.
        let visible = path.strip_prefix(&mount.root).ok()?.ancestors();
        Some(visible.map(|part| CgroupFolder { path: mount.mount_point.join(part), is_v2 }).collect())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_is_found_in_either_version_and_inside_a_container() {
        let mounts = [
            "40 36 0:36 /docker/abc /cg/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct",
            "46 36 0:42 / /cg/unified rw - cgroup2 cgroup2 rw",
        ]
        .map(|line| MountInfo::from_line(line).unwrap());
        let folders = |controller| {
            let groups = among("1:cpu,cpuacct:/docker/abc\n0::/a/b\n", &mounts, controller).unwrap();
            Vec::from_iter(groups.into_iter().map(|group| group.path))
        };
        assert_eq!(folders("cpu"), [Path::new("/cg/cpu,cpuacct")]);
        assert_eq!(folders("memory"), ["/cg/unified/a/b", "/cg/unified/a", "/cg/unified"].map(Path::new));
    }
}
