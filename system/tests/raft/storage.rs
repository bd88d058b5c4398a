//! The log and snapshot stores on a simulated disk that loses power or fails, and is otherwise correct.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail the test, and say what they saw")]

mod power_loss;
#[cfg(feature = "kv")]
mod suite;
mod support;
