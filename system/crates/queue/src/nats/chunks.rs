//! A table with a row for each slot, whose rows are built when they are first needed.
//!
//! A connection may have 20,000 messages in flight, and most have a handful. Building all rows takes tens of milliseconds.

use std::sync::OnceLock;

const CHUNK_ROWS: usize = 64;

#[derive(Debug)]
pub(super) struct Chunks<T>(Box<[OnceLock<Box<[T]>>]>);

impl<T> Chunks<T> {
    pub(super) fn new(rows: usize) -> Self {
        Self((0..rows.div_ceil(CHUNK_ROWS)).map(|_| OnceLock::new()).collect())
    }

    /// `None` if the row has not been built, or lies beyond the table.
    pub(super) fn get(&self, index: usize) -> Option<&T> {
        Some(&self.0.get(index / CHUNK_ROWS)?.get()?[index % CHUNK_ROWS])
    }

    /// `build` makes the row with an index. It is also called for the neighbours of this one.
    #[inline]
    pub(super) fn get_or_build(&self, index: usize, build: impl Fn(usize) -> T) -> &T {
        let first = index - index % CHUNK_ROWS;
        let chunk =
            self.0[index / CHUNK_ROWS].get_or_init(|| (first..first + CHUNK_ROWS).map(build).collect());
        &chunk[index - first]
    }

    /// The rows that have been built, each with its index.
    pub(super) fn built(&self) -> impl Iterator<Item = (usize, &T)> {
        let chunks = self.0.iter().enumerate().filter_map(|(number, chunk)| Some((number, chunk.get()?)));
        chunks.flat_map(|(number, chunk)| (number * CHUNK_ROWS..).zip(chunk))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_neighbours_of_a_needed_row_are_built() {
        let table = Chunks::new(20_000);
        assert_eq!(*table.get_or_build(19_999, |index| 2 * index), 39_998);
        assert_eq!([0, 19_998, 30_000].map(|index| table.get(index).copied()), [None, Some(39_996), None]);
        assert_eq!(table.built().filter(|(index, row)| **row == 2 * index).count(), CHUNK_ROWS);
    }
}
