//! The errors that a client goes on after, counted by their text.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::{Outcome, RejectReason};

/// Further kinds of errors are counted, and their texts are dropped.
const KINDS_MAX: usize = 16;
/// Longer texts are cut.
const CHARS_MAX: usize = 300;

/// The errors after which a client retried or reconnected. Its caller never sees them otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientErrors {
    count: u64,
    /// Those of the errors that ended a consumer, which was then started again.
    consumer_restarts: u64,
    kinds: Vec<(u64, String)>,
    /// What the server said when it rejected messages. The caller does see those, so they are not in `count`.
    rejections: Vec<(u64, (RejectReason, String))>,
    /// The acknowledgements that a driver failed to send. The caller sees those too.
    failed_acks: Vec<(u64, String)>,
    /// Those since the last one that it sent.
    failed_acks_in_a_row: u64,
    fatal: Option<String>,
    /// The first reply in which the server said that it is full.
    full: Option<String>,
}

impl ClientErrors {
    /// Counts an error.
    pub fn note(&mut self, error: &dyn Display) {
        self.count += 1;
        add(&mut self.kinds, 1, printable(error));
    }

    pub(crate) fn with_fatal(self, failure: Option<String>) -> Self {
        Self { fatal: self.fatal.or(failure), ..self }
    }

    /// The number of all errors.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The text of the most frequent error.
    pub fn most_frequent(&self) -> Option<&str> {
        self.kinds.iter().max().map(|(_, text)| text.as_str())
    }
}

/// The parts of [`ClientErrors`] that only the harness and the built-in clients use.
pub trait ErrorDetails {
    /// Counts a consumer that an error has ended, and that is started again.
    fn note_consumer_restart(&mut self);
    /// How many consumers were started again.
    fn consumer_restarts(&self) -> u64;
    /// How many acknowledgements of a driver failed, and the most frequent error.
    fn failed_acks(&self) -> Option<(u64, &str)>;
    /// How many acknowledgements of a driver failed since the last one that it sent.
    fn failed_acks_in_a_row(&self) -> u64;
    /// The first failure of the client itself, after which no figure is the server's: a driver's panic, or a token that ran out.
    fn fatal(&self) -> Option<&str>;
    /// The first reply in which the server said that it is full. A limit of our own queue or client is not that.
    fn server_full(&self) -> Option<&str>;
    /// Keeps the words with which the server rejected a message.
    fn note_rejection(&mut self, reason: RejectReason, words: &dyn Display);
    /// The server's most frequent words for rejections of this kind.
    fn rejection(&self, reason: RejectReason) -> Option<&str>;
}

impl ErrorDetails for ClientErrors {
    fn note_consumer_restart(&mut self) {
        self.consumer_restarts += 1;
    }

    fn consumer_restarts(&self) -> u64 {
        self.consumer_restarts
    }

    fn failed_acks(&self) -> Option<(u64, &str)> {
        let (_, error) = self.failed_acks.iter().max()?;
        Some((self.failed_acks.iter().map(|(count, _)| count).sum(), error))
    }

    fn failed_acks_in_a_row(&self) -> u64 {
        self.failed_acks_in_a_row
    }

    fn fatal(&self) -> Option<&str> {
        self.fatal.as_deref()
    }

    fn server_full(&self) -> Option<&str> {
        self.full.as_deref()
    }

    fn note_rejection(&mut self, reason: RejectReason, words: &dyn Display) {
        add(&mut self.rejections, 1, (reason, printable(words)));
    }

    fn rejection(&self, reason: RejectReason) -> Option<&str> {
        let alike = self.rejections.iter().filter(|(_, (kind, _))| *kind == reason);
        alike.max_by_key(|(count, _)| *count).map(|(_, (_, words))| words.as_str())
    }
}

fn printable(text: &dyn Display) -> String {
    text.to_string().trim().chars().take(CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

fn add<K: PartialEq>(kinds: &mut Vec<(u64, K)>, count: u64, kind: K) {
    if let Some((known, _)) = kinds.iter_mut().find(|(_, known)| *known == kind) {
        *known += count;
    } else if kinds.len() < KINDS_MAX {
        kinds.push((count, kind));
    }
}

/// The last kind takes those for which there is no room, so that the sum stays right.
fn add_failed_acks(kinds: &mut Vec<(u64, String)>, count: u64, text: String) {
    if kinds.len() == KINDS_MAX && kinds.iter().all(|(_, known)| *known != text) {
        kinds[KINDS_MAX - 1].0 += count;
    } else {
        add(kinds, count, text);
    }
}

impl std::iter::Sum for ClientErrors {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        let mut all = Self::default();
        for part in parts {
            all.count += part.count;
            all.consumer_restarts += part.consumer_restarts;
            for (count, text) in part.kinds {
                add(&mut all.kinds, count, text);
            }
            for (count, kind) in part.rejections {
                add(&mut all.rejections, count, kind);
            }
            for (count, text) in part.failed_acks {
                add_failed_acks(&mut all.failed_acks, count, text);
            }
            all.failed_acks_in_a_row += part.failed_acks_in_a_row;
            all.fatal = all.fatal.or(part.fatal);
            all.full = all.full.or(part.full);
        }
        all
    }
}

/// The errors of all tasks of one client. The standard mutex keeps the types that hold it unwind-safe.
#[derive(Debug, Default)]
pub(crate) struct ErrorLog {
    errors: Mutex<ClientErrors>,
    /// Outside the lock, since each acknowledgement reads it.
    failed_acks_in_a_row: AtomicU64,
}

impl ErrorLog {
    fn lock(&self) -> MutexGuard<'_, ClientErrors> {
        self.errors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs and counts an error. `doing` is a word like `receiving`.
    pub(crate) fn note(&self, doing: &str, error: &dyn Display) {
        tracing::debug!(%error, "{doing} failed");
        self.lock().note(&format_args!("{doing}: {error}"));
    }

    pub(crate) fn note_consumer_restart(&self) {
        self.lock().note_consumer_restart();
    }

    pub(crate) fn note_sent_ack(&self) {
        if self.failed_acks_in_a_row.load(Relaxed) > 0 {
            self.failed_acks_in_a_row.store(0, Relaxed);
        }
    }

    pub(crate) fn note_failed_ack(&self, error: &dyn Display) {
        self.failed_acks_in_a_row.fetch_add(1, Relaxed);
        let error = printable(error);
        add_failed_acks(&mut self.lock().failed_acks, 1, error);
    }

    pub(crate) fn note_panic(&self, text: &str) {
        self.lock().fatal.get_or_insert_with(|| printable(&text));
    }

    /// Keeps the `words` in which the server said that it is full, unless it has said so before.
    #[cold]
    pub(crate) fn note_server_full(&self, words: &dyn Display) {
        self.lock().full.get_or_insert_with(|| printable(words));
    }

    /// Returns `outcome`, and keeps the server's `words` if it is a rejection.
    #[cold]
    pub(crate) fn explain(&self, outcome: Outcome, words: &dyn Display) -> Outcome {
        if let Outcome::Rejected(reason) = outcome {
            self.lock().note_rejection(reason, words);
        }
        outcome
    }

    pub(crate) fn read(&self) -> ClientErrors {
        ClientErrors { failed_acks_in_a_row: self.failed_acks_in_a_row.load(Relaxed), ..self.lock().clone() }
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

    #[test]
    fn a_rejection_has_the_most_frequent_words_of_its_kind() {
        let log = ErrorLog::default();
        for words in ["OOM", "disk full", "disk full", "quota"] {
            log.explain(Outcome::Rejected(RejectReason::Full), &words);
        }
        let errors: ClientErrors = [log.read()].into_iter().sum();
        assert_eq!(errors.rejection(RejectReason::Full), Some("disk full"));
        assert_eq!((errors.rejection(RejectReason::Refused), errors.count()), (None, 0));
    }
}
