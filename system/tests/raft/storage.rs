//! The log and snapshot stores on a simulated disk that loses power or fails, and is otherwise correct.

mod power_loss;
#[cfg(feature = "kv")]
mod suite;
mod support;
