//! The clients that this crate brings. Each is a queue to the trial, and knows nothing of how a trial runs.

pub(crate) mod null;
pub(crate) mod pipeline;
pub(crate) mod program;
pub(crate) mod service;
