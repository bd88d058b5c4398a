//! Tells the first receipt of a message within a consumer group, whichever consumer gets it.
//!
//! A consumer's ledger knows only its own receipts. Without this, a message that reaches two consumers would count twice
//! in rates and latencies. The verdict on duplicates comes from the ledgers, and does not depend on it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A word has a bit for each of so many messages in its lower half. Its upper half tells which round of the ring they
/// are from.
const MESSAGES_PER_WORD: u64 = 32;
/// A page is allocated when its first message arrives.
const WORDS_PER_PAGE: u64 = 512;
/// So the last 8 million messages of a producer are known, in 2 MiB. An older one passes for a first receipt.
const PAGES: u64 = 512;

type Page = OnceLock<Box<[AtomicU64]>>;

/// What the consumers of one group in one shard share.
pub(super) struct FirstReceipts {
    by_producer: Vec<OnceLock<Box<[Page]>>>,
}

impl FirstReceipts {
    pub(super) fn new(producers: u16) -> Self {
        Self { by_producer: (0..producers).map(|_| OnceLock::new()).collect() }
    }

    /// Notes a receipt, and returns whether no consumer had the message before.
    #[inline]
    pub(super) fn note(&self, producer: u16, sequence: u64) -> bool {
        let Some(pages) = self.by_producer.get(usize::from(producer)) else { return true };
        let pages = pages.get_or_init(|| (0..PAGES).map(|_| OnceLock::new()).collect());
        let word_number = sequence / MESSAGES_PER_WORD;
        let page_number = word_number / WORDS_PER_PAGE;
        let page = pages[(page_number % PAGES) as usize]
            .get_or_init(|| (0..WORDS_PER_PAGE).map(|_| AtomicU64::new(0)).collect());
        let round = page_number / PAGES;
        let bit = 1 << (sequence % MESSAGES_PER_WORD);

        let with_bit = |word: u64| match (word >> MESSAGES_PER_WORD).cmp(&round) {
            std::cmp::Ordering::Less => Some(round << MESSAGES_PER_WORD | bit),
            std::cmp::Ordering::Equal => Some(word | bit),
            std::cmp::Ordering::Greater => None,
        };
        match page[(word_number % WORDS_PER_PAGE) as usize].fetch_update(Relaxed, Relaxed, with_bit) {
            Ok(before) => before >> MESSAGES_PER_WORD < round || before & bit == 0,
            Err(_) => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_message_has_one_first_receipt_among_several_consumers() {
        let receipts = FirstReceipts::new(2);
        let consume = || (0..100_000).filter(|number| receipts.note((number % 2) as u16, number / 2)).count();
        let firsts = std::thread::scope(|scope| {
            [scope.spawn(consume), scope.spawn(consume)].map(|consumer| consumer.join().unwrap())
        });
        assert_eq!(firsts[0] + firsts[1], 100_000);
    }

    #[test]
    fn a_later_round_of_the_ring_is_new_and_hides_no_message() {
        let receipts = FirstReceipts::new(1);
        let round = MESSAGES_PER_WORD * WORDS_PER_PAGE * PAGES;
        let found = [7, round + 7, round + 7, round + 8, 8].map(|sequence| receipts.note(0, sequence));
        assert_eq!(found, [true, true, false, true, true]);
    }
}
