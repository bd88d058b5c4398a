//! What this machine gives a server: processes, ports, cores, cgroups, folders and log files. It knows no server.

mod cgroup;
mod cores;
mod delegation;
mod environment;
mod http;
mod invocation;
pub(crate) mod log;
mod memory;
pub(crate) mod orphans;
mod ports;
mod process;
mod service;
mod storage;

pub use cgroup::Cgroup;
pub use cores::Cores;
pub(crate) use http::ask;
pub(crate) use invocation::{Invocation, is_executable, on_path};
pub use log::{show_logs, show_logs_if_panicking};
pub(crate) use memory::{MemoryGroup, MemoryKills, at_limit};
pub use ports::Port;
pub(crate) use ports::Ports;
pub(crate) use process::Process;
pub use service::{Service, ServiceError, ServiceSpec};
pub use storage::Storage;
