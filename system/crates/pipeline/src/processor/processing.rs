//! What is done with a message, as a trait that a user implements.

use std::future::Future;

use crate::wire::DataMessage;

/// The result of processing one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessingResult {
    /// The message's id.
    pub message_id: String,
    /// Unix seconds.
    pub processed_at: i64,
    /// Whether it was processed.
    pub success: bool,
    /// The error if processing failed; otherwise empty.
    pub error: String,
    /// The output of processing.
    pub result: Vec<u8>,
}

/// Why an attempt failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProcessingError {
    /// Another attempt may succeed.
    #[error("{0}")]
    Retry(String),
    /// No retry can succeed.
    #[error("{0}")]
    Fatal(String),
}

/// Processes one message; may be called again for the same one, since delivery is at least once.
pub trait Processing: Send + Sync + 'static {
    /// Returns the output. A panic or a timeout counts as a failed attempt.
    fn process(&self, message: &DataMessage)
    -> impl Future<Output = Result<Vec<u8>, ProcessingError>> + Send;
}

/// The standard processing: the payload after `PROCESSED_`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Prefix;

impl Processing for Prefix {
    async fn process(&self, message: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        Ok([b"PROCESSED_", message.payload.as_slice()].concat())
    }
}

/// Receives every result, on the worker that produced it. Must not block.
pub trait ResultSink: Send + Sync + 'static {
    /// Called when a message is done, whether it succeeded or failed.
    fn result(&self, result: &ProcessingResult);
}

impl<F: Fn(&ProcessingResult) + Send + Sync + 'static> ResultSink for F {
    fn result(&self, result: &ProcessingResult) {
        self(result);
    }
}
