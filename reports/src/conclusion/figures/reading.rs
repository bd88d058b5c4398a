//! A figure with the range in which the truth lies, and why that is no single value.

use queuebench_model::{Direction, Unit};

use crate::{
    conclusion::statistics::median,
    text::{Scale, range_of_times, significant, whole},
};

/// The range of a figure that nothing bounds.
const ANY: [f64; 2] = [0.0, f64::INFINITY];

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Reading {
    /// The best figure that there is. It is finite, so it lies below the range if that begins at infinity.
    pub(crate) value: Option<f64>,
    /// Where the true figure lies. It begins at infinity if too many messages were never served.
    pub(crate) range: [f64; 2],
    /// Why the range is wide, and what to do about it.
    pub(crate) doubt: Option<String>,
    /// The failed messages or the outage of its trial, like `12 of 360 messages were refused`.
    pub(crate) harm: Option<String>,
    /// Like `in its hold`; `None` for all trials together.
    pub(crate) place: Option<String>,
    /// The failed messages that do not count, since the user planned or allowed their failure.
    pub(crate) left_out: u64,
    /// Whether only a service's broker or its first results tell it. More trials do not narrow such a range.
    pub(crate) is_coarse: bool,
}

impl Reading {
    pub(crate) fn exact(value: f64) -> Self {
        Self { value: Some(value), range: [value; 2], doubt: None, ..Self::unknown("") }
    }

    pub(crate) fn unknown(doubt: &str) -> Self {
        Self {
            value: None,
            range: ANY,
            doubt: Some(doubt.to_owned()),
            harm: None,
            place: None,
            left_out: 0,
            is_coarse: false,
        }
    }

    pub(crate) fn is_known(&self) -> bool {
        self.value.is_some() || self.range != ANY
    }

    /// Whether it is beyond any limit, as a percentile is that reaches the failed messages.
    pub(crate) fn has_failed(&self) -> bool {
        self.range[0].is_infinite()
    }

    /// Moves the whole figure to a higher one, which may be infinite.
    pub(super) fn raise(&mut self, value: f64) {
        if value > self.range[0] {
            self.value = if value.is_finite() { Some(value) } else { self.value };
            self.range = [value, self.range[1].max(value)];
        }
    }

    /// Lets the range reach up to a value. The doubt that widens it last is the one to name.
    pub(in crate::conclusion) fn widen(&mut self, highest: f64, doubt: &str) {
        self.widen_to([self.range[0], self.range[1].max(highest)], doubt);
    }

    /// The same downwards. A figure that is beyond any limit stays there.
    pub(super) fn widen_down(&mut self, lowest: f64, doubt: &str) {
        if self.range[0].is_finite() {
            self.widen_to([self.range[0].min(lowest), self.range[1]], doubt);
        }
    }

    fn widen_to(&mut self, range: [f64; 2], doubt: &str) {
        if range != self.range {
            self.range = range;
            self.doubt = Some(doubt.to_owned());
        }
    }

    /// A trial without the figure might have had the worst one. So it can keep a limit from passing, but fails none.
    pub(in crate::conclusion) fn median(trials: &[Self], better: Direction) -> Self {
        let trials = &Vec::from_iter(trials);
        let known = Vec::from_iter(trials.iter().copied().filter(|trial| trial.is_known()));
        let missing = trials.iter().find(|trial| !trial.is_known());
        let end = |trials: &[&Self], end: usize| {
            median(&Vec::from_iter(trials.iter().map(|trial| trial.range[end])))
        };
        let (Some(lowest), Some(highest)) = (end(&known, 0), end(&known, 1)) else {
            let doubt = missing.and_then(|trial| trial.doubt.as_deref());
            return Self::unknown(doubt.unwrap_or("nothing was measured; the run's log.txt says why"));
        };
        let upper_half = known.iter().filter(|trial| trial.range[1] >= highest);
        let typical = upper_half.min_by(|a, b| a.range[1].total_cmp(&b.range[1]));
        let mut all = Self {
            value: median(&Vec::from_iter(known.iter().filter_map(|trial| trial.value))),
            range: [lowest, highest],
            doubt: typical.into_iter().chain(&known).find_map(|trial| trial.doubt.clone()),
            harm: typical.and_then(|trial| trial.harm.clone()),
            place: None,
            left_out: known.iter().map(|trial| trial.left_out).sum(),
            is_coarse: known.iter().any(|trial| trial.is_coarse),
        };
        if let Some(doubt) = missing.and_then(|trial| trial.doubt.as_deref()) {
            let doubt = format!("only {} of {} trials have it: {doubt}", known.len(), trials.len());
            match better {
                Direction::Lower => all.widen(end(trials, 1).unwrap_or(highest), &doubt),
                Direction::Higher => all.widen_down(end(trials, 0).unwrap_or(lowest), &doubt),
            }
        }
        all
    }

    /// Like `between 1.00 ms and 3.00 ms in trial 2`. A count of the ledger has no unit.
    pub(crate) fn words(&self, unit: Option<Unit>) -> String {
        let figure = match self.range {
            _ if !self.is_known() => "not known".to_owned(),
            [lowest, _] if lowest.is_infinite() => "beyond any limit".to_owned(),
            [lowest, highest] if lowest == highest => number(unit, lowest),
            [lowest, highest] if highest.is_finite() && number(unit, lowest) == number(unit, highest) => {
                format!("about {}", number(unit, lowest))
            }
            range if unit == Some(Unit::Microseconds) => range_of_times(range),
            [lowest, highest] if highest.is_infinite() => format!("at least {}", number(unit, lowest)),
            [lowest, highest] => format!("between {} and {}", number(unit, lowest), number(unit, highest)),
        };
        self.place.iter().fold(figure, |figure, place| format!("{figure} {place}"))
    }
}

pub(crate) fn number(unit: Option<Unit>, value: f64) -> String {
    match unit {
        None | Some(Unit::Messages) if value.fract() == 0.0 => whole(value),
        Some(unit) => Scale::alone(unit, value),
        None => significant(value, 6),
    }
}
