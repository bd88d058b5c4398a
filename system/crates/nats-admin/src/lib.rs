//! Looks up, creates, changes and deletes JetStream's streams and consumers, and reads the server's settings. This
//! crate is internal, and any release may change it. It serves the NATS backend of `queuebench-queue`.
//!
//! None of this runs per message. The futures are boxed, so that the client library's large parsers are compiled once.
//!
//! Errors are text for the user.

pub mod account;
pub mod consumer;
pub mod monitor;
mod request;
pub mod stream;

/// A request's future.
pub type Answer<'a, T> = futures_util::future::BoxFuture<'a, Result<T, String>>;

/// The same as `queuebench_queue::with_causes`. That crate depends on this one.
fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}
