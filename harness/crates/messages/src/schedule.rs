//! Computes when each *slot* of an open phase is due. A slot is the place of one message in its phase, and the slots
//! are dealt out in turn to the *shards*, the processes that send the load.

use std::sync::Arc;
use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64Mcg;

use crate::clock;
use crate::rate::{RateShape, TracePace};
use crate::trace::Recording;
use crate::units::Rate;

/// One part of a plan that is cut into `of` parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Shard {
    /// The shard's index, from 0.
    pub index: u16,
    /// The number of shards.
    pub of: u16,
}

impl Shard {
    /// The whole plan in one part.
    pub const WHOLE: Self = Self { index: 0, of: 1 };

    /// Converts a slot's number within this shard to its number in the whole plan.
    #[inline]
    pub fn slot_in_whole_plan(self, own_slot: u64) -> u64 {
        own_slot * u64::from(self.of) + u64::from(self.index)
    }

    /// Returns how many of `total` slots or messages this shard gets when they are dealt out to the shards in turn.
    pub fn share(self, total: u64) -> u64 {
        let shards = u64::from(self.of);
        let gets_one_more = u64::from(self.index) < total % shards;
        total / shards + u64::from(gets_one_more)
    }
}

/// Due times of one shard's slots, as nanoseconds from the phase's start, ascending.
#[derive(Clone, Debug)]
pub struct Schedule {
    form: Form,
    shard: Shard,
    slots: u64,
    span: Duration,
}

#[derive(Clone, Debug)]
enum Form {
    /// Pieces of linear rate; due times by inverting the cumulative count.
    Pieces(Vec<Piece>),
    /// Precomputed due times of all shards.
    Listed(Vec<u64>),
    /// A trace's own timestamps, scaled by `speed` and repeated pass after pass.
    Recorded { trace: Arc<Recording>, speed: f64 },
}

/// A stretch in which the rate goes linearly from one value to another.
#[derive(Clone, Copy, Debug)]
struct Piece {
    /// Counted from the start of the phase.
    start_s: f64,
    length_s: f64,
    from_per_s: f64,
    to_per_s: f64,
    /// How many messages are due in the pieces before it. This need not be a whole number.
    messages_before: f64,
}

impl Piece {
    /// Returns how many messages are due from the start of the phase to the end of this piece.
    fn messages_until_end(&self) -> f64 {
        let mean_per_s = (self.from_per_s + self.to_per_s) / 2.0;
        self.messages_before + mean_per_s * self.length_s
    }

    /// Returns when a message is due, in seconds from the phase's start. `message` is its number in the whole phase,
    /// and must fall within this piece. With Poisson arrivals, the number has a fraction.
    #[inline]
    fn due_s(&self, message: f64) -> f64 {
        let nth = message - self.messages_before;
        let from = self.from_per_s;
        let within_piece_s = if nth == 0.0 {
            // A ramp from zero would divide zero by zero.
            0.0
        } else if from == self.to_per_s {
            // The same result as below, without a root and a second division for each message.
            nth / from
        } else {
            // By the time t, `from·t + slope·t²/2` messages are due. This solves for t, with the form of the quadratic
            // formula that keeps its precision when the slope is near zero.
            let slope = (self.to_per_s - from) / self.length_s;
            let root = (from * from + 2.0 * slope * nth).max(0.0).sqrt();
            2.0 * nth / (from + root)
        };
        self.start_s + within_piece_s.min(self.length_s)
    }
}

impl Schedule {
    /// Computes the due times of `shard` in a phase that lasts for `span`. With a `poisson_seed` the gaps between
    /// messages are random, and otherwise even. A rate that replays a trace takes the trace's own times.
    ///
    /// # Panics
    /// When the rate refers to a trace that is not given; profiles are validated against that.
    pub fn new(
        rate: &RateShape,
        span: Duration,
        poisson_seed: Option<u64>,
        trace: Option<&Arc<Recording>>,
        shard: Shard,
    ) -> Self {
        if let RateShape::Trace(pace) = rate {
            let trace = Arc::clone(trace.expect("validated: the rate's trace is there"));
            let slots = shard.share(count_replayed(&trace, *pace, span));
            return Self { form: Form::Recorded { trace, speed: pace.speed }, shard, slots, span };
        }
        let pieces = linear_pieces(rate, span);
        match poisson_seed {
            Some(seed) => {
                let due_times = draw_poisson_arrivals(&pieces, span, seed);
                let slots = shard.share(due_times.len() as u64);
                Self { form: Form::Listed(due_times), shard, slots, span }
            }
            None => {
                let slots = shard.share(count_even_arrivals(&pieces));
                Self { form: Form::Pieces(pieces), shard, slots, span }
            }
        }
    }

    /// How many slots this shard has.
    pub fn slots(&self) -> u64 {
        self.slots
    }

    /// Returns how many of this shard's slots are due within `length` of the phase's start.
    pub fn slots_within(&self, length: Duration) -> u64 {
        if length >= self.span {
            return self.slots;
        }
        let length_ns = clock::nanos(length);
        // Due times ascend, so a binary search finds the first slot that is due later.
        let mut low = 0;
        let mut high = self.slots;
        while low < high {
            let middle = low + (high - low) / 2;
            if self.due_ns(middle) < length_ns {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// How long the phase lasts.
    pub fn span(&self) -> Duration {
        self.span
    }

    /// When the shard's slot `n` is due, in nanoseconds from the phase's start.
    #[inline]
    pub fn due_ns(&self, n: u64) -> u64 {
        let slot = self.shard.slot_in_whole_plan(n);
        match &self.form {
            Form::Listed(due_times) => {
                let index = usize::try_from(slot).unwrap_or(usize::MAX);
                // A slot beyond the list is never due.
                due_times.get(index).copied().unwrap_or(u64::MAX)
            }
            Form::Recorded { trace, speed } => {
                let whole_passes = slot / trace.len() as u64;
                let start_of_pass_ns = whole_passes.saturating_mul(trace.period_ns(*speed));
                start_of_pass_ns.saturating_add(trace.due_ns(trace.place_of(slot), *speed))
            }
            Form::Pieces(pieces) => {
                let message = slot as f64;
                // The message belongs to the last piece that begins at or before it.
                let pieces_begun = pieces.partition_point(|piece| piece.messages_before <= message);
                let piece = &pieces[pieces_begun.saturating_sub(1)];
                // Adding a half rounds to the nearest. `round` would be a call into the C library.
                truncate(piece.due_s(message) * 1e9 + 0.5)
            }
        }
    }
}

/// Drops the fraction of a count or a time that is not negative.
#[inline]
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "counts and times are positive, and a week in nanoseconds is below 2^50"
)]
fn truncate(number: f64) -> u64 {
    number as u64
}

/// Cuts a phase of length `span` into pieces in each of which the rate is constant or changes linearly, in time order.
/// Returns no pieces for a trace, which has its own due times.
fn linear_pieces(shape: &RateShape, span: Duration) -> Vec<Piece> {
    let span_s = span.as_secs_f64();
    let mut pieces = Vec::new();
    match shape {
        RateShape::Constant(rate) => append_piece(&mut pieces, span_s, *rate, *rate),
        RateShape::Ramp { from, to } => append_piece(&mut pieces, span_s, *from, *to),
        RateShape::Steps(_) | RateShape::Series(_) => {
            let steps = shape.steps().unwrap_or_default();
            let step_s = span_s / steps.len() as f64;
            for rate in steps {
                append_piece(&mut pieces, step_s, *rate, *rate);
            }
        }
        RateShape::Spike { base, peak, at, lasts } => {
            let before_s = at.0.as_secs_f64();
            let spike_s = lasts.0.as_secs_f64();
            append_piece(&mut pieces, before_s, *base, *base);
            append_piece(&mut pieces, spike_s, *peak, *peak);
            append_piece(&mut pieces, span_s - before_s - spike_s, *base, *base);
        }
        RateShape::Trace(_) => {}
    }
    pieces
}

/// Adds a piece that begins where the last one ends, unless it would take no time.
fn append_piece(pieces: &mut Vec<Piece>, length_s: f64, from: Rate, to: Rate) {
    if length_s <= 0.0 {
        return;
    }
    let start_s = pieces.last().map_or(0.0, |last| last.start_s + last.length_s);
    let messages_before = expected_messages(pieces);
    pieces.push(Piece { start_s, length_s, from_per_s: from.get(), to_per_s: to.get(), messages_before });
}

/// Returns how many messages are due in all pieces together: the integral of the rate, which may have a fraction.
fn expected_messages(pieces: &[Piece]) -> f64 {
    pieces.last().map_or(0.0, Piece::messages_until_end)
}

/// Counts the messages that are due in the pieces, if the first is due at the very start and the gaps are even.
fn count_even_arrivals(pieces: &[Piece]) -> u64 {
    let expected = expected_messages(pieces);
    if expected == 0.0 {
        return 0;
    }
    // A message that is due exactly at the end belongs to the next phase. The small margins keep it out even if a
    // rounding error has made `expected` slightly too large.
    let just_below = expected * (1.0 - 1e-14) - 1e-6;
    truncate(just_below.ceil()).max(1)
}

/// Draws the due times of a Poisson process that follows the pieces' rate, in nanoseconds from the phase's start.
///
/// An even schedule looks up the due times of the message numbers 0, 1, 2, and so on. This looks up numbers that grow
/// by a random, exponentially distributed step with a mean of 1.
///
/// With even gaps, the messages number 0, 1, 2, … are due. Here the number grows by a random step whose mean is 1.
fn draw_poisson_arrivals(pieces: &[Piece], span: Duration, seed: u64) -> Vec<u64> {
    let mut random = Pcg64Mcg::seed_from_u64(seed);
    let expected = expected_messages(pieces);
    let mut due_times = Vec::new();
    let mut message = 0.0;
    let mut current = 0;
    loop {
        // 1 - u is in (0, 1], so the logarithm is finite.
        let exponential_step = -(1.0 - random.random::<f64>()).ln();
        message += exponential_step;
        if message >= expected {
            return due_times;
        }
        while pieces.get(current + 1).is_some_and(|next| next.messages_before <= message) {
            current += 1;
        }
        let due_s = pieces[current].due_s(message).min(span.as_secs_f64());
        due_times.push(truncate(due_s * 1e9));
    }
}

/// Counts the messages that are due within `span` when a trace is replayed at `pace`, over and over if the pace
/// repeats.
fn count_replayed(trace: &Recording, pace: TracePace, span: Duration) -> u64 {
    let span_ns = clock::nanos(span);
    let pass_ns = trace.period_ns(pace.speed);
    let whole_passes = if pace.repeat { span_ns / pass_ns } else { 0 };
    let in_last_pass = trace.due_before(span_ns - whole_passes * pass_ns, pace.speed);
    whole_passes * trace.len() as u64 + in_last_pass as u64
}
