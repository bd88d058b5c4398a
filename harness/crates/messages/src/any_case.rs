//! Case-insensitive keywords in a profile: `"OPEN"` is `"open"`.

use serde::de::IntoDeserializer as _;
use serde::{Deserialize, Deserializer};

/// Deserializes a keyword, ignoring case.
pub fn word<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    let word = String::deserialize(deserializer)?;
    T::deserialize(word.to_ascii_lowercase().into_deserializer())
}

/// Like `word`, for an optional field.
pub fn given<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    word(deserializer).map(Some)
}
