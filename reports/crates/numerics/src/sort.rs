//! A stable sort that is compiled once.
//!
//! The standard library compiles about 10 KB of sorting code for every element type and comparison. Reports sort
//! many short lists, so they sort their indices through one function instead.

use std::cmp::Ordering;

/// Sorts like [`slice::sort_by`].
pub fn sort_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    // The item at `sources[at]` belongs at `at`.
    let mut sources = sorted_indices(items.len(), &|a, b| compare(&items[a], &items[b]));
    // Rotate each cycle of the permutation. A position that has its item becomes its own source.
    for start in 0..sources.len() {
        let mut at = start;
        while sources[at] != start {
            items.swap(at, sources[at]);
            at = std::mem::replace(&mut sources[at], at);
        }
        sources[at] = at;
    }
}

fn sorted_indices(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indices: Vec<usize> = (0..count).collect();
    indices.sort_by(|a, b| compare(*a, *b));
    indices
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_order_is_that_of_the_standard_stable_sort(mut items in prop::collection::vec((0..8, 0..1_000), 0..60)) {
            let mut expected = items.clone();
            expected.sort_by_key(|(key, _)| *key);
            super::sort_by(&mut items, |a: &(i32, i32), b| a.0.cmp(&b.0));
            prop_assert_eq!(items, expected);
        }
    }
}
