//! The error of every reader of a user's file.

/// Why a file cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{origin}: cannot be read: {reason}")]
pub struct Unreadable {
    /// The file, as the user has named it.
    pub origin: String,
    pub reason: String,
}

impl Unreadable {
    pub fn new(origin: &str, reason: &str) -> Self {
        Self { origin: origin.to_owned(), reason: reason.to_owned() }
    }
}
