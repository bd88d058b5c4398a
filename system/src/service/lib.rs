//! Code that queuebench's servers share: listening sockets, limits on incoming messages, and [`telemetry`].

#[doc(hidden)]
pub mod arriving;
#[doc(hidden)]
pub mod bearer;
pub mod certificates;
pub mod heap;
#[doc(hidden)]
pub mod listen;
pub mod open_files;
pub mod telemetry;
