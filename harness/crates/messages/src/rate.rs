//! Messages per second over a phase.

use std::fmt;
use std::path::PathBuf;

use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::series::{Series, SeriesValues};
use crate::units::{Rate, RateOrPause, Span, numbers_as_text};

/// How the rate changes over a phase.
#[derive(Clone, Debug, PartialEq)]
pub enum RateShape {
    /// The same all the time: `"10k/s"`. A profile may have `"0/s"`, for a phase that only consumes.
    Constant(Rate),
    /// Linear: `{ from = "1k/s", to = "10k/s" }`.
    Ramp {
        /// At the start.
        from: Rate,
        /// At the end.
        to: Rate,
    },
    /// Equally long steps: `{ steps = ["1k/s", "2k/s"] }`.
    Steps(Vec<Rate>),
    /// A burst on a base: `{ base = "1k/s", peak = "10k/s", at = "2s", lasts = "1s" }`.
    Spike {
        /// The rate before and after the spike.
        base: Rate,
        /// The rate during the spike.
        peak: Rate,
        /// When it begins, from the phase's start.
        at: Span,
        /// How long it lasts.
        lasts: Span,
    },
    /// The trace's own timestamps: `{ trace = "own-pace", speed = 10.0, loop = true }`.
    Trace(TracePace),
    /// The rates of a dashboard's export: `{ series = "friday.csv" }`.
    Series(Box<Series>),
}

impl RateShape {
    /// The rates of its equally long steps, if it has such.
    pub fn steps(&self) -> Option<&[Rate]> {
        match self {
            Self::Steps(steps) => Some(steps),
            Self::Series(series) => Some(&series.steps),
            _ => None,
        }
    }

    /// The highest rate per second. `None` for a trace.
    pub fn peak_per_s(&self) -> Option<f64> {
        match self {
            Self::Constant(rate) => Some(rate.get()),
            Self::Ramp { from, to } => Some(from.get().max(to.get())),
            Self::Spike { base, peak, .. } => Some(base.get().max(peak.get())),
            _ => self.steps()?.iter().map(|rate| rate.get()).reduce(f64::max),
        }
    }
}

/// How a recorded trace is replayed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TracePace {
    /// The speed-up: replayed time is recorded time divided by this.
    pub speed: f64,
    /// Whether to loop the trace until the phase ends.
    pub repeat: bool,
    /// Whether the phase may end before the trace does.
    pub is_partial: bool,
}

/// The TOML table of a rate. Its keys must make exactly one of the forms.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RateTable {
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<RateOrPause>,
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<RateOrPause>,
    #[serde(skip_serializing_if = "Option::is_none")]
    steps: Option<Vec<RateOrPause>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base: Option<Rate>,
    #[serde(skip_serializing_if = "Option::is_none")]
    peak: Option<Rate>,
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lasts: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<OwnPace>,
    #[serde(skip_serializing_if = "Option::is_none")]
    speed: Option<f64>,
    #[serde(rename = "loop", skip_serializing_if = "Option::is_none")]
    repeat: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partial: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    series: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    column: Option<ColumnName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<SeriesValues>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_format: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    busiest: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    scale: Option<f64>,
    /// With `steps`, it is what was read of the series. Reading a profile fills both in anew.
    #[serde(skip_serializing_if = "Option::is_none")]
    real_time: Option<Span>,
}

/// A column may be named like a status code, which `--set rate.column=200` gives as a number.
#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "a `column` is a name in quotes")]
enum ColumnName {
    Text(String),
    Number(i64),
}

impl fmt::Display for ColumnName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => text.fmt(f),
            Self::Number(number) => number.fmt(f),
        }
    }
}

impl RateTable {
    /// Converts the table to the form of rate that its keys describe. Returns `None` if the table mixes forms, or lacks
    /// a key that its form requires.
    fn into_shape(self) -> Option<RateShape> {
        let Self { from, to, steps, base, peak, at, lasts, trace, speed, repeat, partial, .. } = self;
        let Self { series, column, values, time_format, busiest, scale, real_time, .. } = self;
        let steps = steps.map(|steps| Vec::from_iter(steps.into_iter().map(|RateOrPause(rate)| rate)));
        let is_series = series.is_some()
            || column.is_some()
            || values.is_some()
            || time_format.is_some()
            || busiest.is_some()
            || scale.is_some()
            || real_time.is_some();
        let is_ramp = from.is_some() || to.is_some();
        let is_spike = base.is_some() || peak.is_some() || at.is_some() || lasts.is_some();
        let is_trace = trace.is_some() || speed.is_some() || repeat.is_some() || partial.is_some();
        let forms = [is_ramp, steps.is_some() && real_time.is_none(), is_spike, is_trace, is_series];
        if forms.into_iter().filter(|&is_used| is_used).count() != 1 {
            return None;
        }
        if is_series {
            let steps = steps.unwrap_or_default();
            let column = column.map(|name| name.to_string());
            let series =
                Series { path: series?, column, values, time_format, busiest, scale, steps, real_time };
            Some(RateShape::Series(Box::new(series)))
        } else if is_ramp {
            Some(RateShape::Ramp { from: from?.0, to: to?.0 })
        } else if is_spike {
            Some(RateShape::Spike { base: base?, peak: peak?, at: at?, lasts: lasts? })
        } else if trace.is_some() {
            Some(RateShape::Trace(TracePace {
                speed: speed.unwrap_or(1.0),
                repeat: repeat.unwrap_or(false),
                is_partial: partial.unwrap_or(false),
            }))
        } else {
            steps.map(RateShape::Steps)
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum OwnPace {
    OwnPace,
}

const FORMS: &str = "a rate is \"10k/s\", { from, to }, { steps = [..] }, { base, peak, at, lasts }, { series, column, values, busiest, scale } or { trace = \"own-pace\", speed, loop, partial }";

impl<'de> Deserialize<'de> for RateShape {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct RateOrTable;

        impl<'de> Visitor<'de> for RateOrTable {
            type Value = RateShape;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(FORMS)
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<RateShape, E> {
                Rate::of_phase(text).map(RateShape::Constant).map_err(E::custom)
            }

            numbers_as_text!();

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<RateShape, A::Error> {
                let table = RateTable::deserialize(MapAccessDeserializer::new(map))?;
                table.into_shape().ok_or_else(|| serde::de::Error::custom(FORMS))
            }
        }

        deserializer.deserialize_any(RateOrTable)
    }
}

impl Serialize for RateShape {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let written = |steps: Vec<Rate>| Some(steps.into_iter().map(RateOrPause).collect());
        let table = match self.clone() {
            Self::Constant(rate) => return rate.serialize(serializer),
            Self::Ramp { from, to } => {
                RateTable { from: Some(RateOrPause(from)), to: Some(RateOrPause(to)), ..RateTable::default() }
            }
            Self::Steps(steps) => RateTable { steps: written(steps), ..RateTable::default() },
            Self::Series(series) => RateTable {
                series: Some(series.path),
                column: series.column.map(ColumnName::Text),
                values: series.values,
                time_format: series.time_format,
                busiest: series.busiest,
                scale: series.scale,
                steps: if series.real_time.is_some() { written(series.steps) } else { None },
                real_time: series.real_time,
                ..RateTable::default()
            },
            Self::Spike { base, peak, at, lasts } => RateTable {
                base: Some(base),
                peak: Some(peak),
                at: Some(at),
                lasts: Some(lasts),
                ..RateTable::default()
            },
            Self::Trace(pace) => RateTable {
                trace: Some(OwnPace::OwnPace),
                speed: Some(pace.speed),
                repeat: Some(pace.repeat),
                // Without the key, the load equals that of a baseline from before it existed.
                partial: if pace.is_partial { Some(true) } else { None },
                ..RateTable::default()
            },
        };
        table.serialize(serializer)
    }
}
