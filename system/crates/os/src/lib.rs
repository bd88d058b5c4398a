//! What queuebench needs from the operating system: clocks, processes, and figures about CPU, memory, disks and the
//! network. This crate is internal, and any release may change it.
//!
//! [`text`] is the same everywhere. Every other item has two implementations. The one in `linux` reads `/proc`, and carries the documentation. The one in
//! `portable` is for macOS. It uses only calls that Linux has too, so you can test it on Linux: build with
//! `QUEUEBENCH_PORTABLE=1`.
//!
//! A figure that the operating system does not show is `None`, and never 0. That happens on Linux too, if a sandbox hides
//! `/proc`.
#![allow(missing_docs, reason = "internal")]

mod common;
// The tests of this crate have both sides, and compare them.
#[cfg(all(target_os = "linux", any(test, not(queuebench_portable))))]
#[cfg_attr(test, allow(dead_code, unreachable_pub, unused_imports))]
mod linux;
#[cfg(any(test, queuebench_portable))]
#[cfg_attr(test, allow(dead_code, unreachable_pub, unused_imports))]
mod portable;
#[cfg(test)]
mod tests;
pub mod text;

#[cfg(not(queuebench_portable))]
use linux as side;
#[cfg(queuebench_portable)]
use portable as side;

/// Whether this build has the portable side.
pub const IS_PORTABLE: bool = cfg!(queuebench_portable);

/// Clocks, and sleeps that end on time.
pub mod clock {
    pub use crate::common::clock::*;
    pub use crate::side::clock::*;
}

/// The cores, and who uses them.
pub mod cpu {
    pub use crate::common::cpu::*;
    pub use crate::side::cpu::*;
}

/// Mounts, and what a disk writes.
pub mod disk {
    pub use crate::common::disk::*;
    pub use crate::side::disk::*;
}

/// What only the tests of other crates ask about a process.
pub mod inspect {
    pub use crate::side::inspect::*;
}

/// The machine as a whole, and the limits of this process.
pub mod machine {
    pub use crate::common::machine::*;
    pub use crate::side::machine::*;
}

/// Interfaces, sockets and their traffic.
pub mod network {
    pub use crate::side::network::*;
}

/// Processes: their figures, their descendants and their end.
pub mod process {
    pub use crate::common::process::*;
    pub use crate::side::process::*;
}

pub use common::linux_only::{LinuxOnly, NeedsLinux};
