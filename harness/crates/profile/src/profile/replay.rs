//! How long a phase plays a trace or a series.
//!
//! Without a `duration`, it plays all of it once. At the trace's own pace, a `duration` must not cut the trace unasked, since
//! its busiest part might never be sent. At any other rate the trace only supplies the messages, and the rate and the
//! `duration` say how many.

use std::time::Duration;

use queuebench_messages::clock;
use queuebench_messages::units::Span;

use super::validate::{self, LONGEST_LOAD, Problem, SHORTEST_PHASE};
use super::{Arrivals, Payload, Phase, Profile, ProfileError, RateShape, Recording, Series};

impl Profile {
    /// Whether the phase has a rate at which one pass through its file has a known length.
    pub(super) fn has_length_from_file(&self, phase: &Phase) -> bool {
        match &phase.rate {
            Some(RateShape::Series(_)) => true,
            Some(RateShape::Trace(pace)) => !pace.repeat && !pace.is_partial,
            Some(RateShape::Constant(_)) => {
                let payload = self.payload_in(phase);
                let is_even = phase.arrivals == Arrivals::Constant && !phase.only_consumes();
                is_even && matches!(payload, Payload::Trace { .. })
            }
            _ => false,
        }
    }

    /// Reads each series, and gives each phase without a `duration` that of one pass through its series or the trace. A
    /// profile that breaks a rule stays as it is, for [`check`](Self::check) to refuse.
    ///
    /// # Errors
    /// When a file cannot be read, or a pass through the trace is too short or too long for a phase.
    pub fn take_lengths_from_files(&mut self) -> Result<(), ProfileError> {
        // The series of several workloads share their time, so they were read before the profile was split.
        if self.among.is_none() {
            self.forget_rates_of_series();
        }
        if validate::first_problem(self).is_some() {
            return Ok(());
        }
        for index in 0..self.phases.len() {
            let mut unread = self.phases[index].all_series_mut();
            unread.retain(|series| series.real_time.is_none());
            Series::read_together(&mut unread)?;
            self.take_length_from_series(index)?;
        }
        self.take_lengths_from_trace()
    }

    fn take_length_from_series(&mut self, index: usize) -> Result<(), ProfileError> {
        let phase = &mut self.phases[index];
        let Some(real_time) = phase.first_series().and_then(|series| series.real_time) else { return Ok(()) };
        if !phase.lacks_duration() {
            return Ok(());
        }
        if real_time.0 > LONGEST_LOAD {
            let message = format!(
                "has a series of {real_time}, and a load lasts at most a week; play its peak with a key like \
                 `busiest = \"1h\"`, or shrink it with the phase's `duration`"
            );
            let key = if phase.rates.is_empty() { "rate" } else { "rates" };
            return Err(self.source.error_of(&self.name, &Problem::in_phase(index, key, message)));
        }
        phase.duration = real_time;
        self.source.as_long_as_file.push(index);
        Ok(())
    }

    fn forget_rates_of_series(&mut self) {
        for series in self.phases.iter_mut().flat_map(Phase::all_series_mut) {
            series.steps.clear();
            series.real_time = None;
        }
    }

    /// Returns the profile without what it has read of a series, as a user would write it.
    #[must_use]
    pub fn with_unread_series(mut self) -> Self {
        for phase in &mut self.phases {
            if phase.first_series().is_some_and(|series| series.real_time == Some(phase.duration)) {
                phase.duration = Span(Duration::ZERO);
            }
        }
        self.forget_rates_of_series();
        self
    }

    fn take_lengths_from_trace(&mut self) -> Result<(), ProfileError> {
        if !self.phases.iter().any(Phase::lacks_duration) {
            return Ok(());
        }
        let Some(trace) = self.read_trace(&mut |_| ())? else { return Ok(()) };
        for index in 0..self.phases.len() {
            if !self.phases[index].lacks_duration() {
                continue;
            }
            let length = length_of_pass(&self.phases[index], &trace);
            if !(SHORTEST_PHASE..=LONGEST_LOAD).contains(&length) {
                let message = format!(
                    "plays the trace in {}, and a phase lasts from 10ms to a week; give it another rate or `speed`",
                    Span(length)
                );
                return Err(self.source.error_of(&self.name, &Problem::in_phase(index, "rate", message)));
            }
            self.phases[index].duration = Span(length);
            self.source.as_long_as_file.push(index);
        }
        Ok(())
    }

    /// Undoes [`take_lengths_from_files`](Self::take_lengths_from_files), before a change that may alter a rate or a file.
    pub fn forget_lengths_from_files(&mut self) {
        for index in std::mem::take(&mut self.source.as_long_as_file) {
            if let Some(phase) = self.phases.get_mut(index) {
                phase.duration = Span(Duration::ZERO);
            }
        }
    }

    /// Refuses a measured phase that ends before the trace whose pace it follows, unless its rate asks for that.
    pub(super) fn refuse_cut_of(&self, trace: &Recording) -> Result<(), ProfileError> {
        for (index, phase) in self.phases.iter().enumerate() {
            let Some(RateShape::Trace(pace)) = &phase.rate else { continue };
            let sent = trace.due_before(clock::nanos(phase.duration.0), pace.speed);
            if sent == trace.len() || pace.repeat || pace.is_partial || !phase.measured {
                continue;
            }
            let message = format!(
                "ends the phase after {sent} of the trace's {} messages, which take {}. Leave it out to play all, or \
                 add `partial = true` to the phase's `rate`",
                trace.len(),
                Span(length_of_pass(phase, trace))
            );
            return Err(self.source.error_of(&self.name, &Problem::in_phase(index, "duration", message)));
        }
        Ok(())
    }
}

/// Returns the length in which `phase` sends each message of the trace once. Zero if its rate has no such length.
fn length_of_pass(phase: &Phase, trace: &Recording) -> Duration {
    match &phase.rate {
        Some(RateShape::Trace(pace)) => {
            let step_ns = clock::nanos(SHORTEST_PHASE);
            Duration::from_nanos(trace.period_ns(pace.speed).div_ceil(step_ns).saturating_mul(step_ns))
        }
        Some(RateShape::Constant(rate)) => {
            let exact = Duration::try_from_secs_f64(trace.len() as f64 / rate.get()).unwrap_or(Duration::MAX);
            // Rounding up would make the first message due again.
            Duration::new(exact.as_secs(), exact.subsec_micros() * 1_000)
        }
        _ => Duration::ZERO,
    }
}
