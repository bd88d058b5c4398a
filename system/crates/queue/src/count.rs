//! A setting that counts something, and has an upper bound.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

/// A whole number from 1 to `MOST`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Count<const MOST: u32>(u32);

impl<const MOST: u32> Count<MOST> {
    pub const ONE: Self = Self(1);

    pub fn get(self) -> u32 {
        self.0
    }
}

impl<'de, const MOST: u32> Deserialize<'de> for Count<MOST> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match u32::deserialize(deserializer) {
            Ok(count) if (1..=MOST).contains(&count) => Ok(Self(count)),
            _ => Err(D::Error::custom(format!("must be a whole number from 1 to {MOST}"))),
        }
    }
}
