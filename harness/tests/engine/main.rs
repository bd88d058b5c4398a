//! The real engine against a known truth: faulty queues, the arithmetic of a queue, and a subject that stalls.

#![expect(clippy::unwrap_used, reason = "a test's helpers fail as the test does")]

mod liar;
mod liars;
mod oracle;
mod stall;
mod trial;
