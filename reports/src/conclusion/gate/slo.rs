//! A service level objective (SLO): a condition on one metric.

use std::{fmt, str::FromStr};

use queuebench_model::{
    Metric, Provisioner, Unit,
    condition::{self, Operator, ParseGateError},
};

use crate::{record, text::Scale};

/// `METRIC OP VALUE` in gate syntax: `response_p99_us < 5ms`.
#[derive(Clone, Debug, PartialEq)]
pub struct Slo {
    text: String,
    metric: Metric,
    operator: Operator,
    limit: f64,
}

impl Slo {
    fn new(text: &str, metric: Metric, operator: Operator, limit: f64) -> Self {
        // The text has the metric's full key however it was typed, so that every output says what is judged.
        let name = text.split(condition::SIGNS).next().unwrap_or_default().trim_end();
        Self { text: text.replacen(name, metric.key(), 1), metric, operator, limit }
    }

    /// The metric that the objective limits.
    pub fn metric(&self) -> Metric {
        self.metric
    }

    /// The same condition for a store or a cluster, where `p99` means the response time.
    #[doc(hidden)]
    #[must_use]
    pub fn for_operations(&self) -> Self {
        Self::new(&self.text, self.metric.for_operations(), self.operator, self.limit)
    }

    /// The limit, in the record's unit.
    pub fn limit(&self) -> f64 {
        self.limit
    }

    /// The unit in which the limit was read, if the metric has one and the text names none.
    pub fn assumed_unit(&self) -> Option<&'static str> {
        let unit = match self.metric.unit() {
            Unit::Microseconds => "us",
            Unit::PerSecond => "/s",
            Unit::Bytes => "B",
            Unit::Messages | Unit::Share => return None,
        };
        (!self.text.ends_with(char::is_alphabetic)).then_some(unit)
    }

    /// Checks one phase of a trial against the objective.
    ///
    /// # Errors
    /// Why it does not hold, with the figure.
    pub fn judge(
        &self,
        provisioner: Provisioner,
        trial: &record::Trial,
        phase: &record::Phase,
    ) -> Result<(), String> {
        match self.metric.of(provisioner, trial, phase) {
            Some(value) if self.holds(value) => Ok(()),
            Some(value) => {
                Err(format!("{} is {}", self.metric.title(), Scale::alone(self.metric.unit(), value)))
            }
            None => Err(format!("{} was not measured", self.metric.title())),
        }
    }

    /// Whether it needs a fault or paused consumers, which probes and holds do not have.
    #[doc(hidden)]
    pub fn needs_event(&self) -> bool {
        matches!(self.metric, Metric::Unavailable | Metric::Recovery | Metric::FaultP95 | Metric::DrainTime)
    }

    /// Whether it holds in one part of the range, and fails in another.
    pub(in crate::conclusion) fn is_open(&self, range: [f64; 2]) -> bool {
        self.operator.may_hold(range, self.limit) && !self.operator.must_hold(range, self.limit)
    }

    pub(in crate::conclusion) fn holds(&self, value: f64) -> bool {
        self.operator.holds(value, self.limit)
    }

    /// In words: `response p99 < 5ms`.
    pub fn words(&self) -> String {
        self.text.replacen(self.metric.key(), self.metric.title(), 1)
    }
}

impl FromStr for Slo {
    type Err = ParseGateError;

    fn from_str(text: &str) -> Result<Self, ParseGateError> {
        let (metric, operator, limit) = condition::slo(text)?;
        Ok(Self::new(text.trim(), metric, operator, limit))
    }
}

impl fmt::Display for Slo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
