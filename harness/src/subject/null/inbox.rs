//! What waits for one group of the null subject.
//!
//! Messages change hands in chunks: a publisher fills the last one, a consumer takes whole ones by their
//! pointers and empties them outside the lock. So the two threads meet once per chunk rather than once per
//! message, and the consumer reads messages one after another from memory that is its own.

use std::collections::VecDeque;

use queuebench_system::message::Message;

use super::NullDelivery;

/// The most messages that wait.
pub(super) const CAPACITY: usize = 65_536;

/// Messages of a full chunk: some 16 KB.
const CHUNK: usize = 128;

/// Waiting publishers are told of room when this many messages are left.
const ROOM_AT: usize = CAPACITY - CAPACITY / 16;

type Chunk = Vec<NullDelivery>;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// None is empty; all but the last are full, or were taken from.
    chunks: VecDeque<Chunk>,
    /// Emptied, to be filled again; as many as were ever needed at once.
    spare: Vec<Chunk>,
    len: usize,
    /// A consumer waits for a message.
    hungry: bool,
    /// A publisher waits for room.
    wanted: bool,
    closed: bool,
}

/// What became of an offered message.
pub(super) enum Offered {
    /// It is in.
    Taken {
        /// Consumers are to be told.
        somebody_waits: bool,
        /// It made a chunk whole.
        whole: bool,
    },
    /// No room; a consumer signals when it has made some.
    Full(NullDelivery),
    Closed,
}

/// Nothing is left, and nothing will come.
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
            self.wanted = true;
            return Offered::Full(message);
        }
        self.len += 1;
        let whole = match self.chunks.back_mut() {
            Some(last) if last.len() < CHUNK => {
                last.push(message);
                last.len() == CHUNK
            }
            _ => {
                let mut chunk = self.spare.pop().unwrap_or_else(|| Vec::with_capacity(CHUNK));
                claim(&mut chunk);
                chunk.push(message);
                self.chunks.push_back(chunk);
                false
            }
        };
        Offered::Taken { somebody_waits: std::mem::take(&mut self.hungry), whole }
    }

    /// Whether there is a chunk that no publisher writes to any more.
    pub(super) fn has_whole(&self) -> bool {
        self.chunks.len() > 1 || self.chunks.front().is_some_and(|only| only.len() == CHUNK)
    }

    /// The first chunk, or as much of it as is wanted, and whether publishers are to be told of room. Takes
    /// an emptied one back on the way; after that, only a whole one is given out: the next is being written to.
    pub(super) fn take(&mut self, most: usize, emptied: Option<Chunk>) -> (Option<Chunk>, bool) {
        let being_written = emptied.is_some() && !self.has_whole();
        // What a part of a chunk was taken with is too short to be worth keeping.
        self.spare.extend(emptied.filter(|chunk| chunk.capacity() >= CHUNK));
        let chunk = match self.chunks.front_mut() {
            None => None,
            Some(_) if most == 0 || being_written => None,
            Some(first) if first.len() > most => Some(first.drain(..most).collect()),
            Some(_) => self.chunks.pop_front(),
        };
        self.len -= chunk.as_ref().map_or(0, Vec::len);
        let somebody_waits = self.wanted && self.len <= ROOM_AT;
        self.wanted &= !somebody_waits;
        (chunk, somebody_waits)
    }

    /// Whether the caller has to wait for a message; it will be told.
    pub(super) fn wait(&mut self) -> Result<bool, Closed> {
        if self.len > 0 {
            return Ok(false);
        }
        if self.closed {
            return Err(Closed);
        }
        self.hungry = true;
        Ok(true)
    }

    /// Lets nothing more in.
    pub(super) fn close(&mut self) {
        self.closed = true;
    }
}

/// Writes to all of an empty chunk, so that the core that goes on to fill it has its cache lines at once: one by
/// one, each message would wait until the core that emptied it has given them up, a quarter of a microsecond where
/// the two share no cache.
fn claim(chunk: &mut Chunk) {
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
    fn messages_come_out_in_order_whatever_is_asked_for() {
        let mut inbox = Inbox::default();
        let (mut sent, mut received, mut emptied) = (0_usize, 0_usize, None);
        for most in (0..400).chain([1, 127, 128, 129, 1_000]) {
            for _ in 0..most {
                assert!(matches!(inbox.offer(numbered(sent)), Offered::Taken { .. }));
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
            assert!(matches!(inbox.offer(numbered(n)), Offered::Taken { somebody_waits: false, .. }));
        }
        assert!(matches!(inbox.offer(numbered(0)), Offered::Full(_)));
        let mut taken = 0;
        loop {
            let (chunk, told) = inbox.take(CHUNK, None);
            taken += chunk.map_or(0, |chunk| chunk.len());
            assert_eq!(told, taken == CAPACITY / 16);
            if told {
                break;
            }
        }
        assert!(matches!(inbox.offer(numbered(0)), Offered::Taken { .. }));
    }

    #[test]
    fn who_waits_is_told_of_the_first_message_or_of_the_end() {
        let mut inbox = Inbox::default();
        assert!(inbox.wait().unwrap());
        assert!(matches!(inbox.offer(numbered(0)), Offered::Taken { somebody_waits: true, .. }));
        assert!(matches!(inbox.offer(numbered(1)), Offered::Taken { somebody_waits: false, .. }));
        inbox.close();
        assert!(!inbox.wait().unwrap(), "what is there is still delivered");
        assert_eq!(inbox.take(9, None).0.map(|chunk| chunk.len()), Some(2));
        assert!(inbox.wait().is_err());
        assert!(matches!(inbox.offer(numbered(2)), Offered::Closed));
    }
}
