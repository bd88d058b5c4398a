//! Shrinks a history without a legal order to a small counterexample.
//!
//! Only operations whose presence cannot make an order legal are removed: those that change nothing, and writes that no
//! operation observed, provided that no compare-and-set failed. So if the rest has no legal order, the whole history
//! has none.

use std::collections::HashSet;

use super::register::{Effect, Op, Value};
use super::search;

/// The most operations that all attempts together may examine.
const WORK_MAX: usize = 20_000_000;

/// The indices of other operations with which the one at `stuck` has no legal order, as few as bisection finds.
pub(super) fn minimal_context(ops: &[Op], stuck: usize) -> Vec<usize> {
    let end = ops[stuck].end;
    let can_matter = |op: &Op| op.end <= end || op.start <= end && op.effect.written().is_some();
    let kept = (0..ops.len()).filter(|place| can_matter(&ops[*place])).collect();
    let mut proof = Proof { ops, stuck, kept, work: WORK_MAX };
    loop {
        let before = proof.kept.len();
        proof.leave_out(|op, _| op.effect.written().is_none());
        let was_refused = |&place: &usize| match ops[place].effect {
            Effect::Kept { .. } => true,
            Effect::MaySwap { .. } => ops[place].end != u64::MAX,
            _ => false,
        };
        if !proof.kept.iter().any(was_refused) {
            proof.leave_out(|op, mentioned| op.effect.written().is_some_and(|new| !mentioned.contains(&new)));
        }
        if proof.kept.len() == before {
            proof.kept.retain(|place| *place != stuck);
            return proof.kept;
        }
    }
}

struct Proof<'a> {
    ops: &'a [Op],
    /// This one stays.
    stuck: usize,
    kept: Vec<usize>,
    work: usize,
}

impl Proof<'_> {
    /// Removes as many removable operations as possible: all at once, or else by halves, quarters and so on.
    fn leave_out(&mut self, may_go: impl Fn(&Op, &HashSet<Value>) -> bool) {
        let Self { ops, stuck, .. } = *self;
        let candidates = |kept: &[usize]| -> Vec<usize> {
            let mentioned = kept.iter().filter_map(|&place| ops[place].effect.mentions()).collect();
            kept.iter().copied().filter(|&place| place != stuck && may_go(&ops[place], &mentioned)).collect()
        };
        let mut size = candidates(&self.kept).len();
        while size > 0 {
            for part in candidates(&self.kept).chunks(size) {
                let out: HashSet<usize> = part.iter().copied().collect();
                let rest: Vec<usize> = self.kept.iter().copied().filter(|at| !out.contains(at)).collect();
                let Some(left) = self.work.checked_sub(rest.len() + 1) else { return };
                self.work = left;
                let less: Vec<Op> = rest.iter().map(|&place| ops[place]).collect();
                if search::linearizable(&less, 20 * less.len() as u64 + 1_000) == Some(false) {
                    self.kept = rest;
                }
            }
            size /= 2;
        }
    }
}
