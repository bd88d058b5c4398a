//! Links and disks that can be broken: TCP proxies between the members of a cluster, and a FUSE file system. Use them
//! through `queuebench-testcontainers`.
//!
//! A server's traffic passes through this code while it is measured, so this crate is optimised. The code that starts
//! and stops servers is not, which saves build time.

mod disk;
mod link_fault;
mod links;

pub use disk::{Disk, DiskFault, Mount, unmount_stale};
pub use link_fault::{Degradation, LinkFault};
pub use links::{Links, MemberLinks};

/// `root` and all its descendants, as `/proc` shows them now.
pub fn descendants(root: i32) -> Vec<i32> {
    let parents: Vec<(i32, i32)> = procfs::process::all_processes()
        .into_iter()
        .flatten()
        .filter_map(|process| process.ok()?.stat().ok())
        .map(|stat| (stat.pid, stat.ppid))
        .collect();
    let mut found = vec![root];
    let mut next = 0;
    while let Some(&parent) = found.get(next) {
        found.extend(parents.iter().filter(|(pid, of)| *of == parent && *pid != parent).map(|(pid, _)| *pid));
        next += 1;
    }
    found
}
