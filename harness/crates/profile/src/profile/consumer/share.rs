//! A share, written like `10%`.

use std::str::FromStr;

use serde::de::{Deserializer, Error as _};
use serde::{Deserialize, Serialize, Serializer};

/// A share from 0 to 100 %.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Share {
    percent: f64,
}

impl Share {
    /// The share that `part` is of `whole`.
    pub(in crate::profile) fn of(part: u64, whole: u64) -> Self {
        Self { percent: 100.0 * part as f64 / whole as f64 }
    }

    /// Returns the share as a fraction from 0 to 1.
    #[inline]
    pub fn get(self) -> f64 {
        self.percent / 100.0
    }
}

impl FromStr for Share {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = text.strip_suffix('%').and_then(|number| number.trim().parse().ok());
        match number {
            Some(percent) if (0.0..=100.0).contains(&percent) => Ok(Self { percent }),
            _ => Err(format!("`{text}` is not a share from \"0%\" to \"100%\"")),
        }
    }
}

impl Serialize for Share {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{}%", self.percent))
    }
}

impl<'de> Deserialize<'de> for Share {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text =
            String::deserialize(deserializer).map_err(|_| D::Error::custom("want a share like \"10%\""))?;
        text.parse().map_err(D::Error::custom)
    }
}
