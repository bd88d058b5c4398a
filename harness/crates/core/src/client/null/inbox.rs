//! The pending messages of one consumer group of the null subject.
//!
//! Messages are handed over in chunks. A publisher fills the last chunk; a consumer takes full chunks by pointer and
//! empties them outside the lock. The two threads therefore contend once per chunk rather than once per message, and
//! the consumer reads sequentially from memory that it owns.

use std::collections::VecDeque;

use queuebench_queue::message::Message;

use super::NullDelivery;

/// The most messages that an inbox holds.
pub(super) const CAPACITY: usize = 65_536;

/// Messages in a full chunk, about 16 KB.
const CHUNK: usize = 128;

/// Waiting publishers are woken when the inbox has drained to this many messages.
const WAKE_PUBLISHERS_AT: usize = CAPACITY - CAPACITY / 16;

type Chunk = Vec<NullDelivery>;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// No chunk is empty. Every chunk but the last is full or partly consumed.
    chunks: VecDeque<Chunk>,
    /// Empty chunks for reuse. The pool grows to the peak number in use.
    spare: Vec<Chunk>,
    len: usize,
    /// A publisher waits for room.
    publisher_waiting: bool,
    closed: bool,
}

/// The result of offering a message.
pub(super) enum Offered {
    Taken,
    /// The inbox is full. A consumer signals when there is room.
    Full(NullDelivery),
    Closed,
}

/// The inbox is closed and empty.
#[derive(Debug)]
pub(super) struct Closed;

impl Inbox {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn offer(&mut self, message: NullDelivery) -> Offered {
        if self.closed {
            return Offered::Closed;
        }
        if self.len == CAPACITY {
            self.publisher_waiting = true;
            return Offered::Full(message);
        }
        self.len += 1;
        match self.chunks.back_mut() {
            Some(last) if last.len() < CHUNK => last.push(message),
            _ => {
                let mut chunk = self.spare.pop().unwrap_or_else(|| Vec::with_capacity(CHUNK));
                prefetch_for_write(&mut chunk);
                chunk.push(message);
                self.chunks.push_back(chunk);
            }
        }
        Offered::Taken
    }

    /// Returns up to `most` messages of the first chunk, and whether to wake publishers. Recycles `emptied`.
    pub(super) fn take(&mut self, most: usize, emptied: Option<Chunk>) -> (Option<Chunk>, bool) {
        // The vector of a partial take is too small to reuse.
        self.spare.extend(emptied.filter(|chunk| chunk.capacity() >= CHUNK));
        let chunk = match self.chunks.front_mut() {
            None => None,
            Some(_) if most == 0 => None,
            Some(first) if first.len() > most => Some(first.drain(..most).collect()),
            Some(_) => self.chunks.pop_front(),
        };
        self.len -= chunk.as_ref().map_or(0, Vec::len);
        let should_wake = self.publisher_waiting && self.len <= WAKE_PUBLISHERS_AT;
        self.publisher_waiting &= !should_wake;
        (chunk, should_wake)
    }

    /// Whether the caller must wait for a message.
    pub(super) fn must_wait(&self) -> Result<bool, Closed> {
        if self.len > 0 {
            return Ok(false);
        }
        if self.closed {
            return Err(Closed);
        }
        Ok(true)
    }

    /// Rejects all further messages.
    pub(super) fn close(&mut self) {
        self.closed = true;
    }
}

/// Writes to the whole empty chunk, so that the publisher's core acquires all its cache lines at once. Otherwise each
/// message would wait for the consumer's core to release a line, which takes a quarter of a microsecond if the cores
/// share no cache.
fn prefetch_for_write(chunk: &mut Chunk) {
    for place in chunk.spare_capacity_mut() {
        place.write(NullDelivery(Message::default()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(n: usize) -> NullDelivery {
        NullDelivery(Message::new(n.to_le_bytes().to_vec()))
    }

    #[test]
    fn messages_come_out_in_order_for_any_batch_size() {
        let mut inbox = Inbox::default();
        let mut sent = 0_usize;
        let mut received = 0_usize;
        let mut emptied = None;
        for most in (0..400).chain([1, 127, 128, 129, 1_000]) {
            for _ in 0..most {
                assert!(matches!(inbox.offer(numbered(sent)), Offered::Taken));
                sent += 1;
            }
            let Some(mut chunk) = inbox.take(most / 2, emptied.take()).0 else { continue };
            assert!(chunk.len() <= most / 2);
            for NullDelivery(message) in chunk.drain(..) {
                assert_eq!(message.payload, received.to_le_bytes().to_vec());
                received += 1;
            }
            emptied = Some(chunk);
        }
        assert_eq!(inbox.len(), sent - received);
    }

    #[test]
    fn at_the_bound_a_publisher_waits_for_a_sixteenth_to_be_free() {
        let mut inbox = Inbox::default();
        for n in 0..CAPACITY {
            assert!(matches!(inbox.offer(numbered(n)), Offered::Taken));
        }
        assert!(matches!(inbox.offer(numbered(0)), Offered::Full(_)));
        let mut taken = 0;
        loop {
            let (chunk, woken) = inbox.take(CHUNK, None);
            taken += chunk.map_or(0, |chunk| chunk.len());
            assert_eq!(woken, taken == CAPACITY / 16);
            if woken {
                break;
            }
        }
        assert!(matches!(inbox.offer(numbered(0)), Offered::Taken));
    }

    #[test]
    fn a_closed_inbox_delivers_what_it_has_and_takes_no_more() {
        let mut inbox = Inbox::default();
        assert!(inbox.must_wait().unwrap());
        assert!(matches!(inbox.offer(numbered(0)), Offered::Taken));
        assert!(matches!(inbox.offer(numbered(1)), Offered::Taken));
        inbox.close();
        assert!(!inbox.must_wait().unwrap(), "what is there is still delivered");
        assert_eq!(inbox.take(9, None).0.map(|chunk| chunk.len()), Some(2));
        assert!(inbox.must_wait().is_err());
        assert!(matches!(inbox.offer(numbered(2)), Offered::Closed));
    }
}
