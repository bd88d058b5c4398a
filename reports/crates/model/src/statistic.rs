//! The mean and the percentiles that a limit can name, beyond those that every run has.

use std::{fmt, str::FromStr};

const MILLION: f64 = 1e6;
/// With more, a percentile would be no whole number of millionths.
pub(crate) const DECIMALS_MAX: usize = 4;

/// One figure of a distribution of latencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Statistic {
    Mean,
    /// In millionths of the messages.
    Percentile(u32),
}

impl Statistic {
    /// The share of the messages that are at most as slow; `None` for the mean.
    pub fn quantile(self) -> Option<f64> {
        match self {
            Self::Mean => None,
            Self::Percentile(millionths) => Some(f64::from(millionths) / MILLION),
        }
    }
}

/// Reads `mean`, or a percentile from `p0` to `p100`.
impl FromStr for Statistic {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        if text == "mean" {
            return Ok(Self::Mean);
        }
        let number = text.strip_prefix('p').ok_or(())?;
        let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
        if !whole.starts_with(|c: char| c.is_ascii_digit()) || decimals.len() > DECIMALS_MAX {
            return Err(());
        }
        match format!("{whole}{decimals:0<DECIMALS_MAX$}").parse() {
            Ok(millionths) if f64::from(millionths) <= MILLION => Ok(Self::Percentile(millionths)),
            _ => Err(()),
        }
    }
}

impl fmt::Display for Statistic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mean => f.write_str("mean"),
            Self::Percentile(millionths) => write!(f, "p{}", f64::from(*millionths) / (MILLION / 100.0)),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Metric, spelling::metric};

    #[test]
    fn each_figure_has_one_key_that_reads_back() {
        let cases = [
            ("p99.5", "end_to_end_p99.5_us"),
            ("p(99.99)", "end_to_end_p99.99_us"),
            ("response p75", "response_p75_us"),
            ("p99.90", "end_to_end_p999_us"),
            ("response_p99.9_us", "response_p999_us"),
            ("p95.0", "end_to_end_p95_us"),
            ("p100", "end_to_end_max_us"),
            ("mean", "end_to_end_mean_us"),
            ("response-avg", "response_mean_us"),
        ];
        for (name, key) in cases {
            let found = metric(name).unwrap();
            assert_eq!(found.key(), key);
            assert_eq!(key.parse::<Metric>(), Ok(found));
        }
        for name in ["p9999", "p100.1", "p99.99999", "p.5", "p+5", "p9.9.9", "meanest"] {
            assert!(metric(name).unwrap_err().contains("like p99.5"), "{name}");
        }
    }
}
