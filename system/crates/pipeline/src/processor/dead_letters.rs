//! Messages that could not be processed.
//!
//! The most recent ones are kept in memory for inspection, bounded in number and bytes (the oldest are dropped
//! first). With a durable queue they also go to a queue of their own, and the original is acknowledged only
//! once they are there. Of a letter that this queue can never take, it gets [what fits](shorten).

use std::collections::VecDeque;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use queuebench_queue::message::Message;
use queuebench_queue::{Producer, Publisher};

mod shorten;

const REASON: &[u8] = b"x-dead-letter-reason";
const ATTEMPTS: &[u8] = b"x-dead-letter-attempts";
/// The message's place in its queue.
const ORIGIN: &[u8] = b"x-dead-letter-origin";
/// The length of the original payload, on a letter that lacks some of its message.
const ORIGINAL_BYTES: &[u8] = b"x-dead-letter-original-bytes";

/// Most payload bytes kept for inspection.
const MAX_KEPT_BYTES: usize = 16 << 20;

/// One message that could not be processed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The message as it was in the queue.
    pub message: Message,
    /// The error of the last attempt.
    pub reason: String,
    /// How often it was tried; 0 when it could not even be read.
    pub attempts: u32,
    /// Unix seconds.
    pub at: i64,
}

/// A durable store for dead letters.
pub trait DeadLetterQueue: Send + Sync + 'static {
    /// Returns once the letter is stored durably.
    fn put(&self, letter: Message) -> BoxFuture<'_, Result<(), String>>;
}

/// Keeps as much of a letter as the queue takes, and logs that it was shortened.
impl<P: Publisher> DeadLetterQueue for Producer<P> {
    fn put(&self, letter: Message) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(shorten::store_what_fits(self, letter))
    }
}

#[derive(Debug, Default)]
struct Retained {
    letters: VecDeque<DeadLetter>,
    bytes: usize,
}

/// The letters of one processor.
pub(super) struct DeadLetters {
    kept: Mutex<Retained>,
    max: usize,
    queue: Option<std::sync::Arc<dyn DeadLetterQueue>>,
}

impl DeadLetters {
    pub(super) fn new(max: usize, queue: Option<std::sync::Arc<dyn DeadLetterQueue>>) -> Self {
        Self { kept: Mutex::default(), max, queue }
    }

    /// Keeps a letter. `origin` is its message's place in the queue.
    ///
    /// # Errors
    /// When the dead-letter queue did not accept it. The original must then stay in its queue.
    pub(super) async fn put(&self, letter: DeadLetter, origin: Option<String>) -> Result<(), String> {
        if let Some(queue) = &self.queue {
            let mut copy = letter.message.clone();
            copy.headers.push((REASON.into(), header_text(&letter.reason).into()));
            copy.headers.push((ATTEMPTS.into(), letter.attempts.to_string().into()));
            if let Some(origin) = origin {
                copy.headers.push((ORIGIN.into(), origin.into()));
            }
            queue.put(copy).await?;
        }
        let mut kept = self.kept.lock();
        kept.bytes += letter.message.payload.len();
        kept.letters.push_back(letter);
        while kept.letters.len() > self.max || kept.bytes > MAX_KEPT_BYTES {
            let Some(oldest) = kept.letters.pop_front() else { break };
            kept.bytes -= oldest.message.payload.len();
        }
        Ok(())
    }

    pub(super) fn recent(&self) -> Vec<DeadLetter> {
        self.kept.lock().letters.iter().cloned().collect()
    }

    /// Lists ids and reasons as JSON, without message contents.
    pub(super) fn listing(&self) -> String {
        let kept = self.kept.lock();
        let letters: Vec<_> = kept
            .letters
            .iter()
            .map(|letter| {
                serde_json::json!({
                    "id": letter.message.id.as_str(),
                    "reason": letter.reason,
                    "attempts": letter.attempts,
                    "at": letter.at,
                })
            })
            .collect();
        serde_json::json!({ "dead_letters": letters }).to_string()
    }
}

/// Trims `reason` to what a broker header accepts: one line of printable text without surrounding spaces.
fn header_text(reason: &str) -> Vec<u8> {
    let line: Vec<u8> = reason.bytes().filter(|byte| matches!(byte, 0x20..=0x7e)).take(256).collect();
    line.trim_ascii().to_vec()
}

#[cfg(test)]
mod tests {
    use super::header_text;

    #[test]
    fn a_reason_that_is_cut_does_not_end_with_a_space() {
        assert_eq!(header_text(&format!(" {} and more", "x".repeat(254))), "x".repeat(254).into_bytes());
        assert_eq!(header_text("zwei\nZeilen \u{fc}"), b"zweiZeilen");
    }
}
