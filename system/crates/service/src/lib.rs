//! Code that queuebench's servers share: an HTTP server, limits on incoming messages, and [`telemetry`].

#[doc(hidden)]
pub mod arriving;
#[doc(hidden)]
pub mod bearer;
pub mod certificates;
pub mod heap;
#[doc(hidden)]
pub mod listen;
pub mod open_files;
#[doc(hidden)]
pub mod server;
pub mod telemetry;
