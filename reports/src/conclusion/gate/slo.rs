//! A service level objective (SLO): a condition on one metric.

use std::{fmt, str::FromStr};

use queuebench_model::{
    Metric, Unit,
    condition::{self, Operator, ParseGateError},
};

use crate::conclusion::limit::Measure;

/// `METRIC OP VALUE` in gate syntax: `response_p99_us < 5ms`.
#[derive(Clone, Debug)]
pub struct Slo {
    text: String,
    metric: Metric,
    operator: Operator,
    limit: f64,
    /// Whether the text, as it was typed, names a figure of consumers.
    needs_consumers: bool,
}

/// A condition is the same however it was typed.
impl PartialEq for Slo {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Slo {
    fn new(text: &str, metric: Metric, operator: Operator, limit: f64) -> Self {
        let needs_consumers = super::names_consumers(text, metric);
        // The text has the metric's full key however it was typed, so that every output says what is judged.
        let name = text.split(condition::SIGNS).next().unwrap_or_default().trim_end();
        Self { text: text.replacen(name, &metric.key(), 1), metric, operator, limit, needs_consumers }
    }

    /// The metric that the objective limits.
    pub fn metric(&self) -> Metric {
        self.metric
    }

    /// The same condition for a store or a cluster, where `p99` means the response time.
    #[must_use]
    pub fn for_operations(&self) -> Self {
        Self::new(&self.text, self.metric.for_operations(), self.operator, self.limit)
    }

    /// Whether it asks for a figure of consumers by name. A bare `p95` also fits a load that only publishes.
    pub fn needs_consumers(&self) -> bool {
        self.needs_consumers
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

    /// A warning if it points the wrong way.
    pub fn wrong_way(&self) -> Option<String> {
        super::advice::wrong_way(&self.words(), Measure::Metric(self.metric), self.operator, self.limit)
    }

    pub(in crate::conclusion) fn operator(&self) -> Operator {
        self.operator
    }

    /// In words: `response p99 < 5ms`.
    pub fn words(&self) -> String {
        self.text.replacen(&*self.metric.key(), &self.metric.title(), 1)
    }
}

impl FromStr for Slo {
    type Err = ParseGateError;

    fn from_str(text: &str) -> Result<Self, ParseGateError> {
        let (metric, operator, limit) = condition::slo(text)?;
        // The metric's key takes the place of k6's `p(95)`, and would turn its bare milliseconds into microseconds.
        let is_of_k6 = text.contains(')') && !text.trim().ends_with(char::is_alphabetic);
        Ok(Self::new(
            &format!("{}{}", text.trim(), if is_of_k6 { "ms" } else { "" }),
            metric,
            operator,
            limit,
        ))
    }
}

impl fmt::Display for Slo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
