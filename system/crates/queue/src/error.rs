//! Errors of the queue traits.

use std::time::Duration;

/// The client did not accept a message: nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// The queue is full and its policy is to refuse. Retry later.
    #[error("queue is full")]
    Full,
    /// The queue is closed. Do not retry.
    #[error("queue is closed")]
    Closed,
    /// The message exceeds the backend's size limit.
    #[error("payload of {size} bytes is over the limit of {limit} bytes")]
    TooLarge {
        /// The message's size in bytes.
        size: usize,
        /// The backend's limit in bytes.
        limit: usize,
    },
    /// The message cannot be written in the backend's format (for instance a header name with a colon).
    #[error("message cannot be sent to {backend}: {reason}")]
    Invalid {
        /// Which backend.
        backend: &'static str,
        /// What is wrong with it.
        reason: String,
    },
    /// The client itself failed.
    #[error("{backend} client failed: {reason}")]
    Client {
        /// Which backend.
        backend: &'static str,
        /// The client's error message.
        reason: String,
    },
}

impl PublishError {
    /// Whether a later message may be accepted: the queue is full, or a composite waits for a child that is down.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Full | Self::Client { backend: crate::composite::BACKEND, .. })
    }
}

/// What [`Publisher::check_size`](crate::Publisher::check_size) finds over a limit. All figures are bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Oversize {
    /// The message, as its backend counts it.
    Message {
        /// Its size.
        size: usize,
        /// The most that the queue takes.
        limit: usize,
    },
    /// Its id, key and headers together.
    Headers {
        /// Their size.
        size: usize,
        /// The most that the queue takes.
        limit: usize,
    },
}

impl Oversize {
    pub(crate) fn check(size: usize, limit: usize) -> Result<(), Self> {
        if size > limit { Err(Self::Message { size, limit }) } else { Ok(()) }
    }
}

impl From<Oversize> for PublishError {
    fn from(oversize: Oversize) -> Self {
        let (Oversize::Message { size, limit } | Oversize::Headers { size, limit }) = oversize;
        Self::TooLarge { size, limit }
    }
}

/// Why a subscriber receives no more messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscribeError {
    /// The queue is closed and all its messages were delivered.
    #[error("queue is closed")]
    Closed,
    /// The client failed and will not recover by itself.
    #[error("{backend} subscription failed: {reason}")]
    Client {
        /// Which backend.
        backend: &'static str,
        /// The client's error message.
        reason: String,
    },
}

/// An ack or nack did not reach the backend, so the message may be delivered again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{backend} did not accept the ack or nack: {reason}")]
pub struct AckError {
    /// Which backend.
    pub backend: &'static str,
    /// The client's error message.
    pub reason: String,
}

/// A queue could not be opened, queried or closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueueError {
    /// A setting is invalid; nothing was started.
    #[error("{backend} setting `{setting}`: {reason}")]
    Setting {
        /// Which backend.
        backend: &'static str,
        /// Which setting.
        setting: &'static str,
        /// What is wrong, and which values are valid.
        reason: String,
    },
    /// The server did not answer in time.
    #[error("{backend} at {address} did not answer within {waited:?}: {reason}")]
    Unreachable {
        /// Which backend.
        backend: &'static str,
        /// The address that was tried.
        address: String,
        /// How long the client waited.
        waited: Duration,
        /// The last error.
        reason: String,
    },
    /// A stream or topic of this name exists with other settings. It was not changed.
    #[error("{backend} `{name}` exists with other settings: {differences}")]
    Clash {
        /// Which backend.
        backend: &'static str,
        /// The stream or topic.
        name: String,
        /// Each setting that differs, with its actual and its requested value.
        differences: String,
    },
    /// The server refused, or the client failed.
    #[error("{backend}: {reason}")]
    Failed {
        /// Which backend.
        backend: &'static str,
        /// The error message.
        reason: String,
    },
    /// The queue is already closed.
    #[error("{0} queue is closed")]
    Closed(&'static str),
    /// Closing exceeded its deadline. The queue is closed anyway.
    #[error("{backend} closed at its deadline with {outstanding} messages unanswered")]
    CloseDeadline {
        /// Which backend.
        backend: &'static str,
        /// Messages still in flight, plus deliveries without an ack or nack.
        outstanding: u64,
    },
}

/// How the reason of [`QueueError::gone`] begins. Users match on the variants, so there is none for it.
const GONE: &str = "the queue is gone: ";

impl QueueError {
    /// The error of [`Queue::depth`](crate::Queue::depth) when the server answers that the queue does not exist.
    /// `answer` quotes the server. If a queue stays gone after a fault, the harness counts what nobody received as lost.
    pub fn gone(backend: &'static str, answer: &dyn std::fmt::Display) -> Self {
        Self::Failed { backend, reason: format!("{GONE}{answer}") }
    }

    /// The server's answer, if this error has the form that [`gone`](Self::gone) gives it. To decide anything, ask
    /// [`Queue::depth_or_gone`](crate::Queue::depth_or_gone).
    pub fn as_gone(&self) -> Option<&str> {
        if let Self::Failed { reason, .. } = self { reason.strip_prefix(GONE) } else { None }
    }
}

/// Why [`Queue::depth_or_gone`](crate::Queue::depth_or_gone) has no depth.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DepthError {
    /// The server answered that the queue does not exist.
    #[error("{backend}: {GONE}{answer}")]
    Gone {
        /// Which backend.
        backend: &'static str,
        /// The server's words.
        answer: String,
    },
    /// The server did not answer, or said something else.
    #[error(transparent)]
    Failed(#[from] QueueError),
}

impl DepthError {
    /// A [`Gone`](Self::Gone) that quotes `answer`.
    pub fn gone(backend: &'static str, answer: &dyn std::fmt::Display) -> Self {
        Self::Gone { backend, answer: answer.to_string() }
    }

    /// Decodes the error of a backend that has only `depth`, and so reports with [`QueueError::gone`].
    pub(crate) fn decode(error: QueueError) -> Self {
        if let (QueueError::Failed { backend, .. }, Some(answer)) = (&error, error.as_gone()) {
            return Self::gone(backend, &answer);
        }
        Self::Failed(error)
    }
}

impl From<DepthError> for QueueError {
    fn from(error: DepthError) -> Self {
        match error {
            DepthError::Gone { backend, answer } => Self::gone(backend, &answer),
            DepthError::Failed(error) => error,
        }
    }
}

/// The result of a close that left `outstanding` messages without an outcome, an ack or a nack.
pub(crate) fn close_result(backend: &'static str, outstanding: u64) -> Result<(), QueueError> {
    if outstanding == 0 { Ok(()) } else { Err(QueueError::CloseDeadline { backend, outstanding }) }
}

/// Formats an error and its causes in one line. The outermost error alone often says nothing ("error in the hyper legacy
/// client"). Many errors quote their cause, which then appears once.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let mut line = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()).map(ToString::to_string) {
        if !line.contains(&cause) {
            line = format!("{line}: {cause}");
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    enum Failure {
        #[error("trial 1")]
        Trial(#[source] Box<Failure>),
        #[error("cannot start a thread: {0}")]
        Thread(#[source] io::Error),
        #[error("cannot open the log ({0}); check `dir`")]
        Log(#[source] io::Error),
    }

    #[test]
    fn a_queue_that_is_gone_has_the_same_words_in_both_errors() {
        let typed = DepthError::gone("nats", &"stream not found");
        let general = QueueError::from(typed.clone());
        assert_eq!(general.as_gone(), Some("stream not found"));
        assert_eq!(general.to_string(), typed.to_string());
        assert_eq!(DepthError::decode(general), typed);
    }

    #[test]
    fn no_words_of_a_server_make_a_queue_gone() {
        let reason = "the queue is gone: stream not found".to_owned();
        let quoted = DepthError::from(QueueError::Failed { backend: "nats", reason });
        assert!(matches!(quoted, DepthError::Failed(_)));
    }

    #[test]
    fn each_cause_is_printed_once() {
        let in_trial = |failure| with_causes(&Failure::Trial(Box::new(failure)));
        assert_eq!(
            in_trial(Failure::Thread(io::Error::other("no memory"))),
            "trial 1: cannot start a thread: no memory"
        );
        assert_eq!(
            in_trial(Failure::Log(io::Error::other("no space"))),
            "trial 1: cannot open the log (no space); check `dir`"
        );
    }
}
