//! How long a worker takes for a message.

use std::f64::consts::TAU;
use std::fmt;
use std::time::Duration;

use queuebench_messages::units::{Span, numbers_as_text};
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserializer, Error, MapAccess, Visitor};
use serde::{Deserialize, Serialize, Serializer};

/// The 99th percentile of the standard normal distribution.
const Z_P99: f64 = 2.326_348;
/// The tail ends here, so that one message in 30,000 cannot outlast the trial.
const Z_MAX: f64 = 4.0;

/// A fixed time like `"5ms"`, or a log-normal distribution like `{ median = "5ms", p99 = "50ms" }`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Work(Percentiles);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Percentiles {
    median: Span,
    p99: Span,
}

impl Work {
    /// The same time for every attempt.
    pub fn fixed(time: Span) -> Self {
        Self(Percentiles { median: time, p99: time })
    }

    /// Returns the mean time of an attempt. For a log-normal distribution, that is above the median.
    pub fn mean(self) -> Duration {
        let Some(sigma) = self.sigma() else { return self.0.median.0 };
        self.0.median.0.mul_f64((sigma * sigma / 2.0).exp())
    }

    pub(super) fn p99(self) -> Span {
        self.0.p99
    }

    /// Turns two uniform random numbers between 0 and 1 into the time of one attempt. The Box-Muller transform makes a
    /// normally distributed number of them, which is then scaled to this log-normal distribution.
    #[inline]
    pub fn draw(self, [radius, angle]: [f64; 2]) -> Duration {
        let Some(sigma) = self.sigma() else { return self.0.median.0 };
        let standard_normal = (-2.0 * radius.ln()).sqrt() * (TAU * angle).cos();
        self.0.median.0.mul_f64((sigma * standard_normal.min(Z_MAX)).exp())
    }

    /// The standard deviation of the time's logarithm; `None` if every attempt takes the same time.
    #[inline]
    fn sigma(self) -> Option<f64> {
        let Percentiles { median: Span(median), p99: Span(p99) } = self.0;
        if median == p99 { None } else { Some(p99.div_duration_f64(median).ln() / Z_P99) }
    }
}

impl Serialize for Work {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.median == self.0.p99 {
            self.0.median.serialize(serializer)
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Work {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(WorkVisitor)
    }
}

struct WorkVisitor;

impl<'de> Visitor<'de> for WorkVisitor {
    type Value = Work;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"work like "5ms" or { median = "5ms", p99 = "50ms" }"#)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Work, E> {
        text.parse().map(Work::fixed).map_err(E::custom)
    }

    numbers_as_text!();

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Work, A::Error> {
        let given = Percentiles::deserialize(MapAccessDeserializer::new(map))?;
        if !(given.median.0..=given.median.0 * 100).contains(&given.p99.0) {
            return Err(Error::custom("the `p99` of `work` must be 1 to 100 times its `median`"));
        }
        Ok(Work(given))
    }
}
