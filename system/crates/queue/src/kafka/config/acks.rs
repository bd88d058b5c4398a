//! The setting `acks`.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// Who must have a message before the broker acknowledges it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// The partition's leader alone, written as `1`.
    Leader,
    /// All replicas that are in sync, written as `"all"`.
    All,
}

impl Acks {
    /// The value of librdkafka's property.
    pub(super) fn property(self) -> &'static str {
        match self {
            Self::Leader => "1",
            Self::All => "all",
        }
    }

    /// Reads a number or a word; `None` if it is neither of the two values.
    pub(in crate::kafka) fn from_json(value: &Value) -> Option<Self> {
        if value == 1 || value == "1" {
            Some(Self::Leader)
        } else if value == "all" {
            Some(Self::All)
        } else {
            None
        }
    }
}

impl Serialize for Acks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Leader => serializer.serialize_u8(1),
            Self::All => serializer.serialize_str("all"),
        }
    }
}

impl<'de> Deserialize<'de> for Acks {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        Self::from_json(&value)
            .ok_or_else(|| D::Error::custom(format!("{value} is not supported; want 1 or \"all\"")))
    }
}
