//! A server as a child of this process.
//!
//! Children are in a process group of their own, so that Ctrl-C in a terminal reaches this process only and
//! the server is stopped in order. Where `setpriv` of util-linux is there, the kernel kills the server when
//! this process dies, however it dies; and a record on disk lets the next start sweep the rest.

pub(crate) mod build;
mod link_fault;
mod links;
mod process;
mod program;
mod server;

pub use link_fault::{Degradation, LinkFault};
pub(crate) use links::{Links, MemberLinks};
pub(crate) use process::Process;
pub(crate) use program::{Invocation, Program, is_executable, on_path};
pub(crate) use server::NativeServer;
