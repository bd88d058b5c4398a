//! Links and disks that can be broken: TCP proxies between the members of a cluster, and a FUSE file system. This crate is
//! internal, and any release may change it.
//!
//! A server's traffic passes through this code while it is measured, so this crate is optimised. The code that starts
//! and stops servers is not, which saves build time.

mod disk;
mod link_fault;
mod links;

pub use disk::{Disk, DiskFault, Mount, unmount_stale};
pub use link_fault::{Degradation, LinkFault};
pub use links::{Links, MemberLinks};

/// `root` and all its descendants, as the system shows them now.
pub fn descendants(root: i32) -> Vec<i32> {
    queuebench_os::process::descendants(root)
}
