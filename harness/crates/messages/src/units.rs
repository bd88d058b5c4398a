//! Durations, sizes and rates as people write them: `5s`, `256B`, `10k/s`.
//!
//! Each is a newtype with one parser, and prints in the format that it parses. A parse error shows valid examples.
//! A plain number is bytes or messages a second. A duration needs its unit, since seconds and milliseconds are equally
//! likely.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use queuebench_model::{duration, spelling};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Why a text is not a valid quantity; the message shows valid examples.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a {}: {reason} (for instance {})", .kind.name, .kind.examples)]
pub struct UnitError {
    text: String,
    kind: Kind,
    reason: &'static str,
}

/// What an error calls a kind of quantity, and valid examples of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Kind {
    name: &'static str,
    examples: &'static str,
}

const DURATION: Kind = Kind { name: "duration", examples: "\"500ms\", \"5s\", \"1m30s\"" };
const SIZE: Kind = Kind { name: "size", examples: "\"256B\", \"4KiB\", \"1MiB\"" };
const RATE: Kind = Kind { name: "rate", examples: "\"500/s\", \"10k/s\", \"2M/s\"" };

impl Kind {
    fn refuse(self, text: &str, reason: &'static str) -> UnitError {
        UnitError { text: text.to_owned(), kind: self, reason }
    }
}

/// A length of time, exact to the nanosecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span(pub Duration);

/// A number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Size(pub u64);

/// Messages per second; positive, unless it is a pause.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct Rate(f64);

impl Rate {
    /// The rate of a pause.
    pub const NONE: Self = Self(0.0);

    /// A rate.
    ///
    /// # Panics
    /// When it is not positive and finite.
    pub fn per_second(value: f64) -> Self {
        assert!(value > 0.0 && value.is_finite(), "a rate is positive and finite");
        Self(value)
    }

    /// As `from_str`, for the rate of a whole phase. That may be zero.
    pub fn of_phase(text: &str) -> Result<Self, UnitError> {
        let is_zero = split(text).is_ok_and(|(number, unit)| number == 0.0 && spelling::rate(unit).is_some());
        if is_zero { Ok(Self::NONE) } else { text.parse() }
    }

    /// Messages per second.
    pub fn get(self) -> f64 {
        self.0
    }
}

/// Splits `12.5kB` into its number and its unit.
fn split(text: &str) -> Result<(f64, &str), &'static str> {
    if text.contains(',') {
        return Err("a comma may mean two things; write 1500 or 1.5");
    }
    let text = text.trim();
    let end = text.find(|c: char| !(c.is_ascii_digit() || c == '.' || c == '_')).unwrap_or(text.len());
    let number: f64 = text[..end].replace('_', "").parse().map_err(|_| "it has no number")?;
    Ok((number, text[end..].trim()))
}

impl FromStr for Span {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        duration::parse(text).map(Self).map_err(|error| DURATION.refuse(text, error.reason()))
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ns = self.0.as_nanos();
        match ns {
            0 => f.write_str("0s"),
            n if n.is_multiple_of(3_600_000_000_000) => write!(f, "{}h", n / 3_600_000_000_000),
            n if n.is_multiple_of(60_000_000_000) => write!(f, "{}m", n / 60_000_000_000),
            n if n.is_multiple_of(1_000_000_000) => write!(f, "{}s", n / 1_000_000_000),
            n if n.is_multiple_of(1_000_000) => write!(f, "{}ms", n / 1_000_000),
            n if n.is_multiple_of(1_000) => write!(f, "{}us", n / 1_000),
            n => write!(f, "{n}ns"),
        }
    }
}

impl FromStr for Size {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        let (number, unit) = split(text).map_err(|reason| SIZE.refuse(text, reason))?;
        let scale = spelling::bytes(unit)
            .ok_or_else(|| SIZE.refuse(text, "its unit is none of B, kB, MB, GB, KiB, MiB, GiB"))?;
        // Allow for the floating-point error of the product: `2.01kB` is exactly 2010.
        let bytes = (number * scale).round();
        if (number * scale - bytes).abs() > bytes * f64::EPSILON {
            return Err(SIZE.refuse(text, "it is not a whole number of bytes"));
        }
        if bytes > 1e15 {
            return Err(SIZE.refuse(text, "it is larger than any disk"));
        }
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "whole and bounded, and digits carry no sign"
        )]
        Ok(Self(bytes as u64))
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            n if n >= 1 << 30 && n.is_multiple_of(1 << 30) => write!(f, "{}GiB", n >> 30),
            n if n >= 1 << 20 && n.is_multiple_of(1 << 20) => write!(f, "{}MiB", n >> 20),
            n if n >= 1 << 10 && n.is_multiple_of(1 << 10) => write!(f, "{}KiB", n >> 10),
            n => write!(f, "{n}B"),
        }
    }
}

impl FromStr for Rate {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        let (number, unit) = split(text).map_err(|reason| RATE.refuse(text, reason))?;
        let (scale, seconds) = spelling::rate(unit).ok_or_else(|| {
            RATE.refuse(text, "its unit is not k, M or nothing, followed by /s, /m, /h or /d")
        })?;
        // Round away the floating-point error of the product: `128.55k` is exactly 128550.
        let count = if scale == 1.0 { number } else { (number * scale * 1e6).round() / 1e6 };
        let rate = count / seconds;
        if rate <= 0.0 {
            return Err(RATE.refuse(text, "it must be more than zero"));
        }
        if rate > 1e9 {
            return Err(RATE.refuse(text, "it is more than a message per nanosecond"));
        }
        Ok(Self(rate))
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            r if r >= 1e6 && is_whole(r / 1e4) => write!(f, "{}M/s", r / 1e6),
            r if r >= 1e3 && is_whole(r / 10.0) => write!(f, "{}k/s", r / 1e3),
            r if r > 0.5 && is_whole(r) => write!(f, "{r}/s"),
            r if r * 60.0 > 0.5 && is_whole(r * 60.0) => write!(f, "{}/m", (r * 60.0).round()),
            r if r * 3_600.0 > 0.5 && is_whole(r * 3_600.0) => write!(f, "{}/h", (r * 3_600.0).round()),
            r => write!(f, "{r}/s"),
        }
    }
}

/// Allows for the error of floating-point arithmetic.
fn is_whole(number: f64) -> bool {
    (number - number.round()).abs() < 1e-9
}

/// The methods of a serde visitor that pass a bare number on to its `visit_str`.
#[macro_export]
macro_rules! numbers_as_text {
    () => {
        $crate::numbers_as_text!(visit_i64: i64, visit_u64: u64, visit_f64: f64);
    };
    ($($method:ident: $number:ty),+) => {$(
        fn $method<E: ::serde::de::Error>(self, number: $number) -> Result<Self::Value, E> {
            self.visit_str(&number.to_string())
        }
    )+};
}
pub use numbers_as_text;

/// Reads a quantity as text, also where a profile has a bare number.
struct Text;

impl Visitor<'_> for Text {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a quantity like \"5s\", \"256B\" or \"500/s\"")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }

    numbers_as_text!();
}

macro_rules! serde_as_text {
    ($($unit:ty),+) => {$(
        impl Serialize for $unit {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $unit {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.deserialize_any(Text)?.parse().map_err(de::Error::custom)
            }
        }
    )+};
}

serde_as_text!(Span, Size, Rate);

/// A rate that may be zero, as a step or the end of a ramp.
#[derive(Clone, Copy, Serialize)]
#[serde(transparent)]
pub(crate) struct RateOrPause(pub(crate) Rate);

impl<'de> Deserialize<'de> for RateOrPause {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Rate::of_phase(&deserializer.deserialize_any(Text)?).map(Self).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_parse_with_their_units() {
        for (text, ns) in [
            ("500ms", 500_000_000),
            ("5s", 5_000_000_000),
            ("1m30s", 90_000_000_000),
            ("1.5s", 1_500_000_000),
            ("2h", 7_200_000_000_000),
            ("1d2h", 93_600_000_000_000),
            ("10us", 10_000),
            ("10µs", 10_000),
            ("7ns", 7),
        ] {
            assert_eq!(text.parse::<Span>().unwrap().0.as_nanos(), ns, "{text}");
        }
    }

    #[test]
    fn sizes_and_rates_parse_with_their_units() {
        assert_eq!("256B".parse::<Size>().unwrap(), Size(256));
        assert_eq!("1MiB".parse::<Size>().unwrap(), Size(1 << 20));
        assert_eq!("4kB".parse::<Size>().unwrap(), Size(4_000));
        assert_eq!("10k/s".parse::<Rate>().unwrap().get().to_string(), "10000");
        assert_eq!("1.5M/s".parse::<Rate>().unwrap().get().to_string(), "1500000");
        assert_eq!("30/m".parse::<Rate>().unwrap().get().to_string(), "0.5");
        for text in ["1/h", "90/h", "1/m", "0.001/h"] {
            let rate: Rate = text.parse().unwrap();
            assert_eq!(rate.to_string().parse::<Rate>().unwrap(), rate, "{text}");
        }
        assert_eq!("1/h".parse::<Rate>().unwrap().to_string(), "1/h");
        assert_eq!("1/h".parse::<Rate>().unwrap().get() * 3_600.0, 1.0);
    }

    #[test]
    fn a_spelling_with_one_meaning_is_accepted() {
        for text in
            ["500", "500/sec", "0.5k", "500 msg/s", "500rps", "30K per minute", "1.8M/hour", "43.2M jobs/day"]
        {
            assert_eq!(text.parse(), Ok(Rate(500.0)), "{text}");
        }
        for (text, bytes) in
            [("2kb", 2_000), ("2 kib", 2_048), ("1Mi", 1 << 20), ("256", 256), ("2.01kB", 2_010)]
        {
            assert_eq!(text.parse(), Ok(Size(bytes)), "{text}");
        }
        for (text, seconds) in [("30sec", 30), ("5S", 5), ("1 hour 2 mins", 3_720), ("0", 0)] {
            assert_eq!(text.parse(), Ok(Span(Duration::from_secs(seconds))), "{text}");
        }
    }

    #[test]
    fn a_wrong_unit_is_refused_with_the_valid_ones() {
        for (error, wants) in [
            ("5".parse::<Span>().unwrap_err(), "unit is missing"),
            ("5 parsecs".parse::<Span>().unwrap_err(), "none of ns, us, ms, s, m, h"),
            ("".parse::<Span>().unwrap_err(), "empty"),
            ("1M".parse::<Span>().unwrap_err(), "none of ns"),
            ("2k".parse::<Size>().unwrap_err(), "none of B, kB"),
            ("0.5B".parse::<Size>().unwrap_err(), "whole number of bytes"),
            ("2m/s".parse::<Rate>().unwrap_err(), "not k, M"),
            ("1,500".parse::<Rate>().unwrap_err(), "write 1500 or 1.5"),
            ("1MB/s".parse::<Rate>().unwrap_err(), "/s, /m, /h"),
            ("0/s".parse::<Rate>().unwrap_err(), "more than zero"),
            ("-5/s".parse::<Rate>().unwrap_err(), "no number"),
        ] {
            let text = error.to_string();
            assert!(text.contains(wants) && text.contains("for instance"), "{text}");
        }
    }

    proptest! {
        /// What is printed parses back to the same quantity.
        #[test]
        fn printing_and_parsing_are_inverse(ns in 0u64..10_000_000_000_000, bytes in 0u64..1 << 40, rate in 1u32..2_000_000) {
            let span = Span(Duration::from_nanos(ns));
            prop_assert_eq!(span.to_string().parse::<Span>().unwrap(), span);
            prop_assert_eq!(Size(bytes).to_string().parse::<Size>().unwrap(), Size(bytes));
            let rate = Rate::per_second(f64::from(rate));
            prop_assert_eq!(rate.to_string().parse::<Rate>().unwrap(), rate);
        }
    }
}
