//! The outcome of a published message.

/// The caller's identifier for a published message, returned with its outcome. It must be unique among the publisher's
/// messages in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Token(pub u64);

/// What [`Publisher::publish`](super::Publisher::publish) knows when it returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Submitted {
    /// Already acknowledged; the completions sink will not be called.
    Acknowledged,
    /// Accepted by the client; the completions sink will be called once.
    Pending,
}

/// The outcome of a message that the client accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The backend stored the message with the configured durability.
    Acknowledged,
    /// The backend certainly did not store the message.
    Rejected(RejectReason),
    /// No clear response came, so the message may or may not be stored. It counts as neither lost nor failed.
    Unknown(UnknownReason),
}

/// Why a backend refused a message for certain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RejectReason {
    /// The queue is at its limit.
    #[error("the queue is full")]
    Full,
    /// The message exceeds the backend's size limit.
    #[error("the message is larger than the backend takes")]
    TooLarge,
    /// The backend answered with an error.
    #[error("the backend refused the message")]
    Refused,
    /// The message never left the client, because the client was closed or a transaction was aborted.
    #[error("the client was closed before the message left it")]
    NotSent,
}

/// Why an outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownReason {
    /// The response timed out.
    #[error("no answer in time")]
    TimedOut,
    /// The connection broke before the response arrived.
    #[error("the connection broke before the answer came")]
    Disconnected,
    /// Some children of a composite have it and others do not.
    #[error("only some children accepted the message")]
    Partial,
}
