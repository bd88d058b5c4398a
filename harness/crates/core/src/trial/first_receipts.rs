//! Tells the first receipt of a message within a consumer group, whichever consumer gets it.
//!
//! A consumer's ledger knows only its own receipts. Without this, a message that reaches two consumers would count
//! twice in rates and latencies. The verdict on duplicates comes from the ledgers, and does not depend on it.
//!
//! Each producer has a ring of pages with one bit for each sequence number. A *round* is one pass through that ring.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// A word has a bit for each of so many messages in its lower half. Its upper half tells which round of the ring they
/// are from.
const MESSAGES_PER_WORD: u64 = 32;
/// A page is allocated when its first message arrives.
const WORDS_PER_PAGE: u64 = 128;
/// So the last 8 million messages of a producer are known, in 2 MiB. An older one passes for a first receipt.
const PAGES_MAX: usize = 2_048;
/// More pairs of producer and group than these have fewer pages each, since each has fewer messages.
const STREAMS_WITH_ALL_PAGES: usize = 64;
const PAGES_MIN: usize = 16;

type Page = OnceLock<Box<[AtomicU64]>>;

/// What the consumers of one group of one topic share within a shard.
pub(super) struct FirstReceipts {
    /// The producers of the topic, in rising order.
    senders: Arc<[u16]>,
    by_sender: Vec<OnceLock<Box<[Page]>>>,
    /// A producer has two to the power of this many pages.
    page_bits: u32,
}

impl FirstReceipts {
    /// Creates an empty set for the producers in `senders`. `streams` counts the pairs of producer and group in the
    /// whole trial: the more there are, the fewer pages each gets.
    pub(super) fn new(senders: Arc<[u16]>, streams: usize) -> Self {
        let pages = (PAGES_MAX * STREAMS_WITH_ALL_PAGES / streams.max(1)).clamp(PAGES_MIN, PAGES_MAX);
        Self {
            by_sender: senders.iter().map(|_| OnceLock::new()).collect(),
            senders,
            page_bits: pages.ilog2(),
        }
    }

    /// Notes a receipt, and returns whether no consumer of the group had the message before. Also returns true if it
    /// cannot tell, because the producer is unknown or the message too old.
    #[inline]
    pub(super) fn note(&self, producer: u16, sequence: u64) -> bool {
        let Ok(sender) = self.senders.binary_search(&producer) else { return true };
        let page_count = 1_u64 << self.page_bits;
        let pages = self.by_sender[sender].get_or_init(|| (0..page_count).map(|_| OnceLock::new()).collect());
        let word_number = sequence / MESSAGES_PER_WORD;
        let page_number = word_number / WORDS_PER_PAGE;
        // The pages are a ring, which a long trial goes round several times.
        let page = pages[(page_number & (page_count - 1)) as usize]
            .get_or_init(|| (0..WORDS_PER_PAGE).map(|_| AtomicU64::new(0)).collect());
        let word = &page[(word_number % WORDS_PER_PAGE) as usize];
        let round = page_number >> self.page_bits;
        let bit = 1 << (sequence % MESSAGES_PER_WORD);

        match word.try_update(Relaxed, Relaxed, |before| with_bit(before, round, bit)) {
            // The message is new if the word held an earlier round, or if its bit was clear.
            Ok(before) => round_of(before) < round || before & bit == 0,
            // The message is too old to be known.
            Err(_) => true,
        }
    }
}

/// Returns the round of the ring that a word's bits are from. The word's upper half holds it.
#[inline]
fn round_of(word: u64) -> u64 {
    word >> MESSAGES_PER_WORD
}

/// Returns `word` with `bit` set for a message of `round`. The bits of an earlier round are cleared first. Returns
/// `None` if the word already holds a later round.
#[inline]
fn with_bit(word: u64, round: u64, bit: u64) -> Option<u64> {
    match round_of(word).cmp(&round) {
        std::cmp::Ordering::Less => Some((round << MESSAGES_PER_WORD) | bit),
        std::cmp::Ordering::Equal => Some(word | bit),
        std::cmp::Ordering::Greater => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_message_has_one_first_receipt_among_several_consumers() {
        let receipts = FirstReceipts::new([0, 1].into(), 2);
        let consume = || (0..100_000).filter(|number| receipts.note((number % 2) as u16, number / 2)).count();
        let firsts = std::thread::scope(|scope| {
            [scope.spawn(consume), scope.spawn(consume)].map(|consumer| consumer.join().unwrap())
        });
        assert_eq!(firsts[0] + firsts[1], 100_000);
    }

    #[test]
    fn a_later_round_of_the_ring_is_new_and_hides_no_message() {
        let receipts = FirstReceipts::new([0].into(), 1);
        let round = MESSAGES_PER_WORD * WORDS_PER_PAGE * PAGES_MAX as u64;
        let found = [7, round + 7, round + 7, round + 8, 8].map(|sequence| receipts.note(0, sequence));
        assert_eq!(found, [true, true, false, true, true]);
    }
}
