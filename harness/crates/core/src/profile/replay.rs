//! How long a phase plays a trace or a series.
//!
//! Without a `duration`, it plays all of it once. At the trace's own pace, a `duration` must not cut the trace unasked, since
//! its busiest part might never be sent. At any other rate the trace only supplies the messages, and the rate and the
//! `duration` say how many.

use std::time::Duration;

use super::validate::{self, LONGEST_LOAD, Problem, SHORTEST_PHASE};
use super::{Arrivals, Payload, Phase, Profile, ProfileError, RateShape, Recording};
use crate::clock;
use crate::units::Span;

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
        self.forget_rates_of_series();
        if validate::first_problem(self).is_some() {
            return Ok(());
        }
        for (index, phase) in self.phases.iter_mut().enumerate() {
            let Some(RateShape::Series(series)) = &mut phase.rate else { continue };
            series.read()?;
            if let Some(real_time) = series.real_time
                && phase.lacks_duration()
            {
                phase.duration = real_time;
                self.source.as_long_as_file.push(index);
            }
        }
        self.take_lengths_from_trace()
    }

    fn forget_rates_of_series(&mut self) {
        for phase in &mut self.phases {
            if let Some(RateShape::Series(series)) = &mut phase.rate {
                series.steps.clear();
                series.real_time = None;
            }
        }
    }

    /// Returns the profile without what it has read of a series, as a user would write it.
    #[must_use]
    pub fn with_unread_series(mut self) -> Self {
        for phase in &mut self.phases {
            if phase.series().is_some_and(|series| series.real_time == Some(phase.duration)) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Plan, Shard};

    const OWN_PACE: &str = "rate = { trace = 'own-pace' }";

    /// Plans one phase with these `keys` on a trace with these times. Returns its length and its due times in milliseconds.
    fn planned(times: &[&str], keys: &str) -> Result<(String, Vec<u64>), String> {
        let folder = tempfile::tempdir().unwrap();
        let rows: String = times.iter().map(|time| format!("{time},a\n")).collect();
        std::fs::write(folder.path().join("t.csv"), format!("timestamp,payload\n{rows}")).unwrap();
        let path = folder.path().join("p.toml");
        let text = format!(
            "name = 'p'\nworkload.payload = {{ kind = 'trace', path = 't.csv' }}\n\
             [[phase]]\nname = 'a'\nmodel = 'open'\n{keys}"
        );
        std::fs::write(&path, text).unwrap();
        let profile = Profile::load(path.to_str().unwrap(), |_| ()).map_err(|error| error.to_string())?;
        profile.check_files().map_err(|error| error.to_string())?;
        let plan = Plan::new(&profile, 1, Shard::WHOLE).unwrap();
        let schedule = plan.phases[0].schedule.as_ref().unwrap();
        let due_ms = (0..schedule.slots()).map(|slot| schedule.due_ns(slot) / 1_000_000).collect();
        Ok((profile.phases[0].duration.to_string(), due_ms))
    }

    #[test]
    fn a_phase_without_a_duration_plays_the_whole_trace_once() {
        let times = ["10", "10.5", "13"];
        for (keys, length, due_ms) in [
            (OWN_PACE, "4s", [0, 500, 3_000]),
            ("rate = { trace = 'own-pace', speed = 10.0 }", "400ms", [0, 50, 300]),
            ("rate = '7/s'", "428571us", [0, 142, 285]),
        ] {
            assert_eq!(planned(&times, keys), Ok((length.to_owned(), due_ms.to_vec())), "{keys}");
        }
        for (keys, wants) in [
            ("rate = { trace = 'own-pace', loop = true }", "line 3: `phase[0].duration` is missing"),
            ("rate = '7/s'\narrivals = 'poisson'", "`phase[0].duration` is missing"),
            ("rate = '7/s'\npayload = '64B'", "`phase[0].duration` is missing"),
            ("rate = '1k/s'", "line 6: `phase[0].rate` plays the trace in 3ms"),
            ("rate = { trace = 'own-pace', speed = 1e-30 }", "a phase lasts from 10ms to a week"),
            (
                "rate = '1/s'\n[[fault]]\nkind = 'restart'\nat = '3s'",
                "line 9: `fault[0].at` and duration must end",
            ),
        ] {
            let error = planned(&times, keys).unwrap_err();
            assert!(error.contains(wants), "{keys}: {error}");
        }
        planned(&times, "rate = '1/s'\n[[fault]]\nkind = 'restart'\nat = '2s'").unwrap();
    }

    #[test]
    fn a_duration_cuts_a_trace_only_if_the_rate_asks_for_it() {
        let times = ["10", "10.5", "13"];
        let error = planned(&times, &format!("{OWN_PACE}\nduration = '3s'")).unwrap_err();
        let wants =
            "line 7: `phase[0].duration` ends the phase after 2 of the trace's 3 messages, which take 4s";
        assert!(error.contains(wants), "{error}");
        for (keys, count) in [
            ("rate = { trace = 'own-pace' }\nduration = '3001ms'", 3),
            ("rate = { trace = 'own-pace', partial = true }\nduration = '3s'", 2),
            ("rate = { trace = 'own-pace', loop = true }\nduration = '3s'", 2),
            ("rate = '1/s'\nduration = '2s'", 2),
        ] {
            assert_eq!(planned(&times, keys).unwrap().1.len(), count, "{keys}");
        }
    }

    #[test]
    fn messages_that_share_a_coarse_timestamp_are_spread_over_it() {
        let due_ms = |times: &[&str]| planned(times, OWN_PACE).unwrap().1;
        assert_eq!(due_ms(&["7", "7", "7", "7", "9", "9"]), [0, 250, 500, 750, 2_000, 2_500]);
        assert_eq!(due_ms(&["7", "7", "7.5", "7.5"]), [0, 0, 500, 500], "the trace has finer times");
        assert_eq!(
            due_ms(&["2024-05-01 10:00", "2024-05-01 10:00", "2024-05-01 10:01"]),
            [0, 30_000, 60_000]
        );
        assert_eq!(
            due_ms(&["2024-05-01 10:00:00", "2024-05-01 10:00:00", "2024-05-01 10:01:00"]),
            [0, 500, 60_000]
        );
    }

    #[test]
    fn a_stray_timestamp_is_refused_with_its_line() {
        let looped = "rate = { trace = 'own-pace', loop = true }\nduration = '3s'";
        for stray in ["-1", "0", "4102444800"] {
            let times = ["1700000000", stray, "1700000001", "1700000002"];
            let error = planned(&times, looped).unwrap_err();
            assert!(
                error.contains("line 3: its time lies more than a year from those of 3 other"),
                "{error}"
            );
            planned(&times, "rate = '1/s'").unwrap();
        }
        planned(&["-1", "0", "1"], looped).unwrap();
        planned(&["2001-01-01", "2003-01-01", "2004-01-01"], looped).unwrap();
    }
}
