//! Links and disks that can be broken: TCP proxies between the members of a cluster, and a FUSE file system. Use them
//! through `queuebench-testcontainers`.
//!
//! A server's traffic passes through this code while it is measured, so this crate is optimised. The code that starts
//! and stops servers is not, which saves build time.

mod disk;
mod link_fault;
mod links;
mod processes;
mod sockets;

pub use disk::{Disk, DiskFault, Mount, unmount_stale};
pub use link_fault::{Degradation, LinkFault};
pub use links::{Links, MemberLinks};
pub use processes::descendants;
