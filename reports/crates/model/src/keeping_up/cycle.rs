//! A backlog that rises and falls in turns, as with a commit every few seconds.
//!
//! Its size at the end of a phase tells only where the turn was. What each turn leaves behind tells whether it grows: the
//! shortest wait of a turn is that of the youngest message that made it into the commit.

use super::flow::{CALM_LOAD_S, FEW_MESSAGES, Flow};

/// Two turns differ by up to this factor in their backlog, their waits and their length. Within a turn, the backlog rises
/// and falls by at least this factor.
const TURN_FACTOR: f64 = 1.5;
/// The shortest waits rise if they gain so much from the first turn to the last, and from one turn to a later one in this
/// share of all pairs.
const RISE_MIN_S: f64 = 0.25;
const RISING_PAIRS_SHARE: f64 = 0.9;
/// Fewer turns rise by chance too often.
const RISING_TURNS_MIN: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cycle {
    /// No earlier turn is like the backlog at the end.
    None,
    /// The backlog at the end is one more turn, and the earlier ones left no more and more behind.
    Level,
    /// Only one earlier turn is like it, which may have been a stall.
    Possible,
    /// Each turn left more behind, but they are too few to be sure.
    MayGrow,
    Grows,
}

#[derive(Clone, Copy)]
struct Turn {
    /// The backlog at its start, and the largest one.
    low: f64,
    peak: f64,
    shortest_wait_s: f64,
    longest_wait_s: f64,
    length_s: f64,
}

impl Turn {
    fn from(low: f64) -> Self {
        Self { low, peak: low, shortest_wait_s: f64::INFINITY, longest_wait_s: 0.0, length_s: 0.0 }
    }
}

impl Cycle {
    pub(super) fn in_flow(flow: &Flow) -> Self {
        if flow.is_estimate || flow.steps.iter().any(|step| step.left_over > 0.0) {
            return Self::None;
        }
        let per_s = flow.offered_per_s(&flow.whole());
        let mut turns = Vec::new();
        let mut last = Turn::from(flow.inherited);
        for step in &flow.steps {
            last.peak = last.peak.max(step.peak);
            last.length_s += step.end_s - step.start_s;
            if step.waits.count > 0 {
                last.shortest_wait_s = last.shortest_wait_s.min(step.waits.min_us / 1e6);
            }
            let low = last.low.max(step.backlog);
            if last.peak >= TURN_FACTOR * low && last.peak - low > FEW_MESSAGES + CALM_LOAD_S * per_s {
                turns.push(std::mem::replace(&mut last, Turn::from(step.backlog)));
            }
            // A backlog that goes on falling has not begun a turn yet.
            if step.backlog < last.low {
                last.low = step.backlog;
                last.peak = step.backlog;
            }
            // The messages that still wait belong to the next turn.
            last.longest_wait_s = last.longest_wait_s.max(step.waits.p95_us / 1e6);
        }

        let floors_s =
            Vec::from_iter(turns.iter().map(|turn| turn.shortest_wait_s).filter(|wait_s| wait_s.is_finite()));
        if rises(&floors_s, RISE_MIN_S.max(FEW_MESSAGES / per_s)) {
            return if floors_s.len() >= RISING_TURNS_MIN { Self::Grows } else { Self::MayGrow };
        }
        let is_due = turns.iter().any(|turn| last.length_s <= TURN_FACTOR * turn.length_s);
        let is_alike = |turn: &&Turn| {
            is_due
                && last.peak <= TURN_FACTOR * turn.peak
                && last.longest_wait_s <= TURN_FACTOR * turn.longest_wait_s
        };
        match turns.iter().filter(is_alike).count() {
            0 => Self::None,
            1 => Self::Possible,
            _ => Self::Level,
        }
    }
}

fn rises(waits_s: &[f64], least_s: f64) -> bool {
    let [first_s, .., last_s] = waits_s else { return false };
    let rising = |at: usize| waits_s[at + 1..].iter().filter(|later_s| **later_s > waits_s[at]).count();
    let pairs = waits_s.len() * (waits_s.len() - 1) / 2;
    last_s - first_s >= least_s
        && (0..waits_s.len()).map(rising).sum::<usize>() as f64 >= RISING_PAIRS_SHARE * pairs as f64
}

/// The rate of a subject that finishes its messages in steps, up to its last step in the phase. The time after that has
/// work that nobody has seen yet. `None` unless most slices have nothing done, and the next step is not overdue.
pub(super) fn rate_in_steps(flow: &Flow) -> Option<f64> {
    let steps_s = Vec::from_iter(flow.steps.iter().filter(|step| step.done > 0.0).map(|step| step.end_s));
    let last_s = *steps_s.last()?;
    let longest_s = steps_s.windows(2).map(|pair| pair[1] - pair[0]).reduce(f64::max)?;
    let is_in_steps =
        2 * steps_s.len() < flow.steps.len() && flow.length_s(&flow.whole()) - last_s <= longest_s;
    let done: f64 = flow.steps.iter().map(|step| step.done).sum();
    is_in_steps.then(|| (done - flow.inherited).max(0.0) / last_s)
}
