//! The places of a result that `match` and `expect` name.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize};

/// Where a result has the id of its message, or a value that is expected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum IdPlace {
    Key,
    Header(String),
    /// A path into JSON. Without one, the id may be anywhere in the body.
    Body(Vec<String>),
}

#[derive(Debug, thiserror::Error)]
#[error("want `key`, `header.NAME`, `body.FIELD`, or `body` for anywhere in it")]
pub struct UnknownIdPlace;

impl FromStr for IdPlace {
    type Err = UnknownIdPlace;

    fn from_str(text: &str) -> Result<Self, UnknownIdPlace> {
        match text.split_once('.') {
            None if text == "key" => Ok(Self::Key),
            None if text == "body" => Ok(Self::Body(Vec::new())),
            Some(("header", name)) if !name.is_empty() => Ok(Self::Header(name.to_owned())),
            Some(("body", path)) if !path.split('.').any(str::is_empty) => {
                Ok(Self::Body(path.split('.').map(str::to_owned).collect()))
            }
            _ => Err(UnknownIdPlace),
        }
    }
}

impl fmt::Display for IdPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key => f.write_str("key"),
            Self::Header(name) => write!(f, "header.{name}"),
            Self::Body(path) => {
                f.write_str("body")?;
                for step in path {
                    write!(f, ".{step}")?;
                }
                Ok(())
            }
        }
    }
}

impl TryFrom<String> for IdPlace {
    type Error = UnknownIdPlace;

    fn try_from(text: String) -> Result<Self, UnknownIdPlace> {
        text.parse()
    }
}

impl From<IdPlace> for String {
    fn from(place: IdPlace) -> Self {
        place.to_string()
    }
}

/// Like `body.status=SUCCESS`. A result counts only if it has the value there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Expectation {
    pub place: IdPlace,
    pub value: String,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "want PLACE=VALUE, with a fixed value, like body.status=SUCCESS; a place is `key`, `header.NAME`, `body.FIELD` or `body`"
)]
pub struct BadExpectation;

impl FromStr for Expectation {
    type Err = BadExpectation;

    fn from_str(text: &str) -> Result<Self, BadExpectation> {
        let (place, value) = text.split_once('=').ok_or(BadExpectation)?;
        // Who writes `==` or `!=` means an operator, and would wait in vain for such a field or value.
        if place.ends_with(['!', '<', '>']) || value.starts_with('=') {
            return Err(BadExpectation);
        }
        let place = place.trim().parse().map_err(|_| BadExpectation)?;
        // Every body has an empty text in it, and a placeholder is not filled here.
        let matches_any_body = place == IdPlace::Body(Vec::new()) && value.trim().is_empty();
        if matches_any_body || value.contains("{{") {
            return Err(BadExpectation);
        }
        Ok(Self { place, value: value.trim().to_owned() })
    }
}

impl fmt::Display for Expectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.place, self.value)
    }
}

impl TryFrom<String> for Expectation {
    type Error = BadExpectation;

    fn try_from(text: String) -> Result<Self, BadExpectation> {
        text.parse()
    }
}

impl From<Expectation> for String {
    fn from(expectation: Expectation) -> Self {
        expectation.to_string()
    }
}

/// The keys `expect` and `then` are one text or a list of them.
pub(super) fn one_or_many<'de, D, T>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr<Err: fmt::Display>,
{
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "want a text, or a list of texts")]
    enum Texts {
        One(String),
        Many(Vec<String>),
    }
    let texts = match Texts::deserialize(deserializer)? {
        Texts::One(text) => vec![text],
        Texts::Many(texts) => texts,
    };
    texts.iter().map(|text| text.parse().map_err(serde::de::Error::custom)).collect()
}
