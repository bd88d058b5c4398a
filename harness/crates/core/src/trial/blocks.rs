//! Preallocated buffers for one part of the messages: ids, keys or payloads.
//!
//! A whole block is split into pieces before any is handed out. So the sender touches the block's reference count once
//! per block, and otherwise only the thread that drops the messages touches it. Contending for that cache line at every
//! message costs a fifth of the sender's time. A part needs no allocation of its own unless it is large.

use bytes::{Bytes, BytesMut};

/// The size of a block: a few hundred messages of usual size.
const BLOCK_BYTES: usize = 64 << 10;
/// More producers than these get smaller blocks.
const PRODUCERS_WITH_FULL_BLOCKS: usize = 32;

/// Longer parts get an allocation each. All pieces are as long as the longest part seen, so short parts between long
/// ones would otherwise waste memory.
const LARGE_BYTES: usize = 2 << 10;

/// The pieces that are left of the current block.
#[derive(Debug)]
pub(super) struct Blocks {
    block_bytes: usize,
    piece_len: usize,
    /// In reverse order: the next piece is the last element.
    pieces: Vec<BytesMut>,
}

impl Blocks {
    /// Creates the buffers of one producer. With many `producers` the blocks get smaller, so that their total memory
    /// stays bounded.
    pub(super) fn for_one_of(producers: u16) -> Self {
        let block_bytes = BLOCK_BYTES * PRODUCERS_WITH_FULL_BLOCKS / usize::from(producers.max(1));
        Self { block_bytes: block_bytes.min(BLOCK_BYTES), piece_len: 0, pieces: Vec::new() }
    }

    /// Returns an empty buffer with room for `len` bytes.
    #[inline]
    pub(super) fn take(&mut self, len: usize) -> BytesMut {
        if len > LARGE_BYTES {
            return BytesMut::with_capacity(len);
        }
        if len > self.piece_len || self.pieces.is_empty() {
            self.refill(len);
        }
        self.pieces.pop().expect("a block holds at least one piece")
    }

    /// Returns a copy of `bytes`, in a piece of the block unless it is large.
    #[inline]
    pub(super) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.is_empty() {
            return Bytes::new();
        }
        let mut piece = self.take(bytes.len());
        piece.extend_from_slice(bytes);
        piece.freeze()
    }

    /// Allocates a new block, and cuts it into pieces with room for at least `len` bytes.
    #[cold]
    fn refill(&mut self, len: usize) {
        self.piece_len = self.piece_len.max(len).max(1);
        let count = (self.block_bytes / self.piece_len.max(64)).max(1);
        // Write the whole block now. The consumer's thread read this memory last, and fetching a cache line from
        // another core for each new message costs a third of the rate.
        let mut block = BytesMut::zeroed(count * self.piece_len);
        block.clear();
        self.pieces.clear();
        for index in (0..count).rev() {
            self.pieces.push(block.split_off(index * self.piece_len));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_of_changing_length_do_not_overlap() {
        let mut blocks = Blocks::for_one_of(1);
        let mut kept = Vec::new();
        for n in 0..3_000_usize {
            let (len, with) = ((n * 131) % 5_000, n.to_le_bytes()[0]);
            let mut piece = blocks.take(len);
            assert!(piece.is_empty() && piece.capacity() >= len, "{piece:?} for {len}");
            piece.resize(len, with);
            kept.push((with, piece.freeze()));
        }
        for (with, piece) in kept {
            assert!(piece.iter().all(|byte| *byte == with));
        }
    }

    #[test]
    fn a_short_message_after_a_long_one_holds_little_memory() {
        let mut blocks = Blocks::for_one_of(1);
        blocks.take(1 << 20);
        assert_eq!(blocks.take(10).capacity(), 10);
    }
}
