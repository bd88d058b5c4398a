//! The key `then`: where a service hands its messages on to.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::NONE;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Then {
    /// A message is done when the group has passed it.
    Nothing,
    Stage(Stage),
}

/// Like `orders-retry@billing-retry`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    pub name: String,
    /// `None` if it is the service's own.
    pub group: Option<String>,
}

#[derive(Debug, thiserror::Error)]
#[error("want NAME, NAME@GROUP or `none`, like orders-retry@billing-retry")]
pub struct BadStage;

impl FromStr for Then {
    type Err = BadStage;

    fn from_str(text: &str) -> Result<Self, BadStage> {
        let (name, group) = match text.rsplit_once('@') {
            None if text == NONE => return Ok(Self::Nothing),
            None => (text, None),
            Some((name, group)) => (name, Some(group)),
        };
        if name.is_empty() || group == Some("") {
            return Err(BadStage);
        }
        Ok(Self::Stage(Stage { name: name.to_owned(), group: group.map(str::to_owned) }))
    }
}

impl fmt::Display for Then {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => f.write_str(NONE),
            Self::Stage(Stage { name, group: None }) => f.write_str(name),
            Self::Stage(Stage { name, group: Some(group) }) => write!(f, "{name}@{group}"),
        }
    }
}

impl TryFrom<String> for Then {
    type Error = BadStage;

    fn try_from(text: String) -> Result<Self, BadStage> {
        text.parse()
    }
}

impl From<Then> for String {
    fn from(then: Then) -> Self {
        then.to_string()
    }
}
