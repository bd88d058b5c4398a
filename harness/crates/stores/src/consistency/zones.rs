//! Decides a register without a search, if each of its values is written only once (Gibbons and Korach, 1997).
//!
//! A read then names its write. In a legal order a write and its reads stand together, and so does a *chain*: a write,
//! the compare-and-sets that follow from it, and all their reads. One chain must precede another if one of its
//! operations ended before one of the other began. So only its earliest end and its latest start matter, and the time
//! between them is its *zone*. An order exists unless two chains must each precede the other. One sort finds that out.
//!
//! A compare-and-set that failed names no write, so it is left out here.

use super::register::{Effect, Op, Value};

/// What the zones show. All numbers are indices of operations.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// The values in a legal order, without those that may never have been written.
    Ordered(Vec<Value>),
    Violated(Conflict),
    /// A value is written twice or by nobody, or the key is deleted.
    NeedsSearch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conflict {
    /// Two compare-and-sets replaced the same value.
    Fork([usize; 2]),
    /// `late` must come first, although it began after `early` had ended.
    Reversed(RealTime),
    /// Real time puts one chain before another, and also after it.
    Cycle(RealTime, RealTime),
}

/// `early` ended before `late` began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RealTime {
    pub(super) early: usize,
    pub(super) late: usize,
}

/// The operations on one value.
#[derive(Clone, Default)]
struct Uses {
    write: Option<usize>,
    reads: Vec<usize>,
    /// The compare-and-set that replaced it, with the value that it wrote.
    swap: Option<(usize, Value)>,
}

struct Chain {
    values: Vec<Value>,
    ops: Vec<usize>,
    first_to_end: usize,
    last_to_start: usize,
}

pub(super) fn decide(ops: &[Op]) -> Decision {
    match ordered_values(ops) {
        Ok(values) => Decision::Ordered(values),
        Err(decision) => decision,
    }
}

fn ordered_values(ops: &[Op]) -> Result<Vec<Value>, Decision> {
    let mut uses = uses_by_value(ops)?;
    let linked = link_swaps(ops, &mut uses)?;
    let initial = Chain::from(0, &uses, ops)?;
    let mut chains = Vec::new();
    for op in ops {
        if let Effect::Write(value) = op.effect {
            chains.extend(Chain::from(value, &uses, ops)?);
        }
    }
    let writes = chains.len();
    let reads: usize = uses.iter().map(|of_value| of_value.reads.len()).sum();
    let placed: usize = initial.iter().chain(&chains).map(|chain| chain.ops.len()).sum();
    if placed < writes + linked + reads {
        return Err(Decision::NeedsSearch);
    }

    // At equal times, a chain whose operations all overlap fits in before one that has to last.
    chains.sort_by_cached_key(|chain| {
        let end = ops[chain.first_to_end].end;
        let start = ops[chain.last_to_start].start;
        (end.min(start), end < start)
    });
    // Of the chains so far, the one that lasts longest.
    let mut lasting = initial.as_ref();
    for chain in &chains {
        if let Some(earlier) = lasting {
            if let Some(back) = chain.before(earlier, ops) {
                // A key is absent from the beginning, so its first chain needs no reason to come first.
                let forth = earlier.before(chain, ops).filter(|_| earlier.values[0] != 0);
                let conflict = forth.map_or(Conflict::Reversed(back), |forth| Conflict::Cycle(forth, back));
                return Err(Decision::Violated(conflict));
            }
            if ops[earlier.last_to_start].start >= ops[chain.last_to_start].start {
                continue;
            }
        }
        lasting = Some(chain);
    }
    Ok(initial.iter().chain(&chains).flat_map(|chain| chain.values.iter().copied()).collect())
}

fn uses_by_value(ops: &[Op]) -> Result<Vec<Uses>, Decision> {
    let highest = ops.iter().filter_map(|op| op.effect.written().max(op.effect.mentions())).max();
    let mut uses = vec![Uses::default(); highest.unwrap_or(0) as usize + 1];
    for (index, op) in ops.iter().enumerate() {
        if let Effect::Read(value) = op.effect {
            uses[value as usize].reads.push(index);
        }
        if let Some(value) = op.effect.written()
            && (value == 0 || uses[value as usize].write.replace(index).is_some())
        {
            return Err(Decision::NeedsSearch);
        }
    }
    Ok(uses)
}

/// Links each value to the compare-and-set that replaced it, and counts those. One without a response has taken effect
/// if another operation found its value. Otherwise it need not have.
fn link_swaps(ops: &[Op], uses: &mut [Uses]) -> Result<usize, Decision> {
    let is_done = |op: &Op| match op.effect {
        Effect::Swapped { .. } => true,
        Effect::MaySwap { new, .. } => !uses[new as usize].reads.is_empty(),
        _ => false,
    };
    let mut done: Vec<usize> = (0..ops.len()).filter(|&index| is_done(&ops[index])).collect();
    let mut linked = 0;
    while let Some(index) = done.pop() {
        let (Effect::Swapped { expected, new } | Effect::MaySwap { expected, new }) = ops[index].effect
        else {
            continue;
        };
        let replaced = &mut uses[expected as usize];
        match replaced.swap {
            Some((other, _)) if other == index => continue,
            Some((other, _)) => return Err(Decision::Violated(Conflict::Fork([index, other]))),
            None => replaced.swap = Some((index, new)),
        }
        linked += 1;
        done.extend(replaced.write);
    }
    Ok(linked)
}

impl Chain {
    /// The chain that begins with `first`; `None` if it has no operation.
    fn from(first: Value, uses: &[Uses], ops: &[Op]) -> Result<Option<Self>, Decision> {
        let mut values = Vec::new();
        let mut members: Vec<usize> = Vec::new();
        let mut last_to_start: Option<usize> = None;
        let mut next = Some(first);
        while let Some(value) = next {
            let Uses { write, reads, swap } = &uses[value as usize];
            for step in [write.as_slice(), reads] {
                if let Some(late) = last_to_start
                    && let Some(&early) = step.iter().find(|&&index| ops[index].end < ops[late].start)
                {
                    return Err(Decision::Violated(Conflict::Reversed(RealTime { early, late })));
                }
                last_to_start =
                    step.iter().copied().chain(last_to_start).max_by_key(|&index| ops[index].start);
                members.extend(step);
            }
            values.push(value);
            next = swap.map(|(_, new)| new);
        }
        let first_to_end = members.iter().copied().min_by_key(|&index| ops[index].end);
        let chain =
            |(first_to_end, last_to_start)| Self { values, ops: members, first_to_end, last_to_start };
        Ok(first_to_end.zip(last_to_start).map(chain))
    }

    /// The two operations closest in time that put this chain before `other`, if any do.
    fn before(&self, other: &Self, ops: &[Op]) -> Option<RealTime> {
        let end = ops[self.first_to_end].end;
        if ops[other.last_to_start].start <= end {
            return None;
        }
        let later = other.ops.iter().copied().filter(|&index| ops[index].start > end);
        Some(RealTime { early: self.first_to_end, late: later.min_by_key(|&index| ops[index].start)? })
    }
}

/// Gives each operation the place of its value in `order` as its revision.
pub(super) fn with_revisions(ops: &[Op], order: &[Value]) -> Vec<Op> {
    let places: std::collections::HashMap<Value, i64> =
        order.iter().copied().filter(|value| *value != 0).zip(1..).collect();
    let revision = |effect: Effect| match effect {
        Effect::Read(value) => places.get(&value).copied(),
        other => places.get(&other.written()?).copied(),
    };
    ops.iter().map(|op| Op { revision: revision(op.effect), ..*op }).collect()
}
