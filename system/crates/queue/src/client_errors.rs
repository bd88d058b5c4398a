//! The errors that a client goes on after, counted by their text.

use std::fmt::Display;
use std::sync::{Mutex, PoisonError};

/// Further kinds of errors are counted, and their texts are dropped.
const KINDS_MAX: usize = 16;
/// Longer texts are cut.
const CHARS_MAX: usize = 300;

/// The errors after which a client retried or reconnected. Its caller never sees them otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientErrors {
    count: u64,
    kinds: Vec<(u64, String)>,
}

impl ClientErrors {
    /// Counts an error.
    pub fn note(&mut self, error: &dyn Display) {
        self.count += 1;
        let printable = |c: char| if c.is_control() { ' ' } else { c };
        self.add(1, error.to_string().trim().chars().take(CHARS_MAX).map(printable).collect());
    }

    /// The number of all errors.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The text of the most frequent error.
    pub fn most_frequent(&self) -> Option<&str> {
        self.kinds.iter().max().map(|(_, text)| text.as_str())
    }

    fn add(&mut self, count: u64, text: String) {
        if let Some((known, _)) = self.kinds.iter_mut().find(|(_, known)| *known == text) {
            *known += count;
        } else if self.kinds.len() < KINDS_MAX {
            self.kinds.push((count, text));
        }
    }
}

impl std::iter::Sum for ClientErrors {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |mut all, part| {
            all.count += part.count;
            part.kinds.into_iter().for_each(|(count, text)| all.add(count, text));
            all
        })
    }
}

/// The errors of all tasks of one client. The standard mutex keeps the types that hold it unwind-safe.
#[derive(Debug, Default)]
pub(crate) struct ErrorLog(Mutex<ClientErrors>);

impl ErrorLog {
    /// Logs and counts an error. `doing` is a word like `receiving`.
    pub(crate) fn note(&self, doing: &str, error: &dyn Display) {
        tracing::debug!(%error, "{doing} failed");
        self.0.lock().unwrap_or_else(PoisonError::into_inner).note(&format_args!("{doing}: {error}"));
    }

    pub(crate) fn read(&self) -> ClientErrors {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_errors_are_counted_and_few_are_kept() {
        let mut errors = ClientErrors::default();
        for number in 0..100 {
            errors.note(&number);
            errors.note(&"no\u{1b}such table\r\n");
        }
        let both: ClientErrors = [errors.clone(), errors].into_iter().sum();
        assert_eq!(
            (both.count(), both.most_frequent(), both.kinds.len()),
            (400, Some("no such table"), KINDS_MAX)
        );
    }
}
