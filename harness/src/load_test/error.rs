//! The error of a load test.

use std::fmt;

use crate::exit::Exit;
use crate::run::experiment::Usage;

/// Why a load test gave no report. The message says what to change.
#[derive(thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    message: String,
}

/// Who can mend an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A value, a flag or the profile is wrong, or they do not go together. The test has to change.
    WrongValue,
    /// A server did not start on this machine. The same test may run on another.
    MissingServer,
    /// Anything else, such as a folder that cannot be written.
    Other,
}

impl Error {
    /// Tells a missing server from a wrong value.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    pub(crate) fn new(kind: ErrorKind, message: String) -> Self {
        Self { kind, message }
    }

    pub(crate) fn of_method(method: &str, reason: &str) -> Self {
        Self::new(ErrorKind::WrongValue, format!(".{method}(): {reason}"))
    }

    pub(crate) fn from_cause(error: anyhow::Error) -> Self {
        let error = match error.downcast::<Self>() {
            Ok(own) => return own,
            Err(other) => other,
        };
        if let Some(usage) = error.downcast_ref::<Usage>() {
            return Self::new(ErrorKind::WrongValue, usage.for_library.clone());
        }
        let kind =
            if Exit::of_error(&error) == Exit::Usage { ErrorKind::WrongValue } else { ErrorKind::Other };
        Self::new(kind, queuebench_queue::with_causes(&*error))
    }
}

/// A test that returns an error prints it with `Debug`.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
