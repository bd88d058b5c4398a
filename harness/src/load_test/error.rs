//! The error of a load test.

use std::fmt;

use crate::exit::Exit;

/// The flags that have a method, with that method.
const METHODS: [(&str, &str); 16] = [
    ("--backends", ".backends()"),
    ("--profile", ".profile()"),
    ("--rate", ".rate()"),
    ("--duration", ".duration()"),
    ("--payload", ".payload()"),
    ("--consumers", ".consumers()"),
    ("--replicas", ".replicas()"),
    ("--trials", ".trials()"),
    ("--faults", ".fault()"),
    ("--slo", ".slo()"),
    ("--gate", ".gate()"),
    ("--baseline", ".baseline()"),
    ("--sweep", ".sweep()"),
    ("--hold", ".hold()"),
    ("--from", ".capacity(from, _)"),
    ("--to", ".capacity(_, to)"),
];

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

    pub(crate) fn of(error: anyhow::Error) -> Self {
        let error = match error.downcast::<Self>() {
            Ok(own) => return own,
            Err(other) => other,
        };
        let message = queuebench_queue::with_causes(&*error);
        match Exit::of_error(&error) {
            Exit::Usage => Self::new(ErrorKind::WrongValue, with_methods(&message)),
            _ => Self::new(ErrorKind::Other, message),
        }
    }
}

/// Replaces each flag in a message by its method. Commands in backticks stay as they are.
fn with_methods(message: &str) -> String {
    let ends_flag = |c: char| !c.is_alphanumeric() && c != '-';
    let mut text = String::new();
    let mut is_quoted = false;
    for piece in message.split_inclusive(ends_flag) {
        let word = piece.trim_end_matches(ends_flag);
        let method = METHODS.iter().find(|(flag, _)| *flag == word && !is_quoted);
        text.push_str(method.map_or(word, |(_, method)| method));
        text.push_str(&piece[word.len()..]);
        is_quoted ^= piece.ends_with('`');
    }
    text
}

/// A test that returns an error prints it with `Debug`.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
