//! A body, key or header with placeholders like `{{id}}`.

use std::io::{BufRead as _, Write as _};
use std::ops::Range;

use bytes::Bytes;
use jiff::Timestamp;
use serde_json::Value;

use super::json::json_in;
use super::uuid_of;

pub const ID_DIGITS: usize = 16;

/// Until the year 2286.
const MILLISECONDS_DIGITS: usize = 13;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Placeholder {
    Id,
    Uuid,
    Now,
    NowMs,
    /// A field of the body, as a JSON pointer.
    Field(String),
}

impl Placeholder {
    /// Returns the placeholder of this name, among those that may stand in a body, key or header. `None` for any other
    /// name.
    fn named(name: &str) -> Option<Self> {
        match name {
            "id" => Some(Self::Id),
            "uuid" => Some(Self::Uuid),
            "now" => Some(Self::Now),
            "now_ms" => Some(Self::NowMs),
            _ => None,
        }
    }

    /// Parses a name like `body.customer.id` as a field of the body. Returns `None` if it does not begin with `body.`.
    fn field(name: &str) -> Option<Self> {
        Some(Self::Field(format!("/{}", name.strip_prefix("body.")?.replace('.', "/"))))
    }

    /// Returns the length in bytes of the value that replaces the placeholder. That of a field is unknown, and counts
    /// as 0.
    fn len(&self) -> usize {
        match self {
            Self::Id => ID_DIGITS,
            Self::Uuid => uuid::fmt::Hyphenated::LENGTH,
            Self::Now => "2026-01-01T00:00:00.000Z".len(),
            Self::NowMs => MILLISECONDS_DIGITS,
            Self::Field(_) => 0,
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "`{{{{{0}}}}}` is no placeholder; want {{{{id}}}}, {{{{uuid}}}}, {{{{now}}}} or {{{{now_ms}}}}, or in a key, a header or a URL \
     {{{{body.FIELD}}}}"
)]
pub(super) struct UnknownPlaceholder(String);

#[derive(Debug, thiserror::Error)]
#[error(
    "`{{{{{name}}}}}` must be as long as its value, since a binary format has the length of each text. Encode the message \
     with `{{{{{name}{}}}}}`, which has {length} bytes",
    " ".repeat(length.saturating_sub(name.len() + 4))
)]
pub(super) struct OtherLength {
    name: String,
    length: usize,
}

/// The values for the placeholders of one message. A placeholder has the same value in the body, the key and the
/// headers.
#[derive(Debug)]
pub struct Values {
    id: u64,
    now: Option<Timestamp>,
    /// Null unless a key or a header needs it.
    body: Value,
}

impl Values {
    pub fn new(id: u64) -> Self {
        Self { id, now: None, body: Value::Null }
    }

    /// Parses the JSON in the filled `body`, from which placeholders like `{{body.FIELD}}` then take their values.
    pub(super) fn read_body(&mut self, body: &[u8]) {
        self.body = json_in(body).unwrap_or_default().1;
    }

    /// Whether `placeholder` refers to a field for which the body has no text, number or boolean.
    fn lacks(&self, placeholder: &Placeholder) -> bool {
        let Placeholder::Field(pointer) = placeholder else { return false };
        !matches!(self.body.pointer(pointer), Some(Value::String(_) | Value::Number(_) | Value::Bool(_)))
    }

    /// Returns the message's time. The clock is read only once, so all its placeholders agree.
    fn now(&mut self) -> Timestamp {
        *self.now.get_or_insert_with(Timestamp::now)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Template {
    text: Bytes,
    /// Each placeholder, with the bytes of the text that it replaces.
    places: Vec<(Range<usize>, Placeholder)>,
}

impl Template {
    /// Makes a template whose bytes go out as they are, even if they spell a placeholder.
    pub(super) fn fixed(bytes: impl Into<Bytes>) -> Self {
        Self { text: bytes.into(), places: Vec::new() }
    }

    /// Finds the placeholders in a body, and fails at an unknown one. The text may have any encoding that agrees with
    /// ASCII.
    pub(super) fn parse(text: impl Into<Bytes>) -> Result<Self, UnknownPlaceholder> {
        Self::parse_with(text.into(), Placeholder::named)
    }

    /// Finds the placeholders in a key or a header. Unlike a body, those may also have `{{body.FIELD}}`.
    pub(super) fn parse_with_fields(text: impl Into<Bytes>) -> Result<Self, UnknownPlaceholder> {
        Self::parse_with(text.into(), |name| Placeholder::named(name).or_else(|| Placeholder::field(name)))
    }

    /// Finds each `{{name}}` in `text` and looks it up with `named`. Fails at the first name for which that returns
    /// `None`.
    fn parse_with(text: Bytes, named: fn(&str) -> Option<Placeholder>) -> Result<Self, UnknownPlaceholder> {
        let mut places = Vec::new();
        for (place, name) in names_in_braces(&text) {
            places.push((place, named(name).ok_or_else(|| UnknownPlaceholder(name.to_owned()))?));
        }
        Ok(Self { text, places })
    }

    /// Finds the placeholders in a binary body. An unknown name in braces is taken as data, and is no error.
    ///
    /// A binary format stores the length of each text, so this fails if a placeholder is not exactly as long as its
    /// value. The lengths may differ only in a body of plain text, or in JSON at the end of the body.
    pub(super) fn parse_binary(bytes: impl Into<Bytes>) -> Result<Self, OtherLength> {
        let text = bytes.into();
        let known =
            names_in_braces(&text).filter_map(|(place, name)| Some((place, Placeholder::named(name)?)));
        let this = Self { places: known.collect(), text: text.clone() };
        // From this offset on, filling a placeholder may change the body's length.
        let free_from = match json_in(&this.fill(&mut Values::new(super::first_id(0)))) {
            Some((start, _)) => start,
            None if !is_plain_text(&text) => text.len(),
            None => 0,
        };
        match this
            .places
            .iter()
            .find(|(place, placeholder)| place.start < free_from && place.len() != placeholder.len())
        {
            Some((place, placeholder)) => {
                let name = String::from_utf8_lossy(&text[place.start + 2..place.end - 2]).trim().to_owned();
                Err(OtherLength { name, length: placeholder.len() })
            }
            None => Ok(this),
        }
    }

    pub(super) fn has_placeholders(&self) -> bool {
        !self.places.is_empty()
    }

    pub(super) fn has_field(&self) -> bool {
        self.places.iter().any(|(_, placeholder)| matches!(placeholder, Placeholder::Field(_)))
    }

    /// The first placeholder, as it was written, whose field is no text, number or boolean in the body.
    pub(super) fn unfilled_field(&self, values: &Values) -> Option<String> {
        let (place, _) = self.places.iter().find(|(_, placeholder)| values.lacks(placeholder))?;
        Some(String::from_utf8_lossy(&self.text[place.clone()]).into_owned())
    }

    /// A copy that does not keep the buffer of a whole file alive.
    pub(super) fn detached(&self) -> Self {
        Self { text: Bytes::copy_from_slice(&self.text), places: self.places.clone() }
    }

    /// Returns the text with its placeholders as they were written.
    pub(super) fn text(&self) -> &Bytes {
        &self.text
    }

    pub(super) fn has_id(&self) -> bool {
        self.places.iter().any(|(_, placeholder)| matches!(placeholder, Placeholder::Id | Placeholder::Uuid))
    }

    /// Whether the template has any text beside its placeholders.
    pub(super) fn has_own_text(&self) -> bool {
        self.places.iter().map(|(place, _)| place.len()).sum::<usize>() < self.text.len()
    }

    /// Returns the length in bytes once the placeholders are filled, not counting the values of fields of the body.
    pub(super) fn len(&self) -> usize {
        let mut length = self.text.len();
        for (place, placeholder) in &self.places {
            length = length - place.len() + placeholder.len();
        }
        length
    }

    /// Returns the text with each placeholder replaced by its value from `values`. A field that the body lacks becomes
    /// empty. A template without placeholders is returned without a copy.
    pub(super) fn fill(&self, values: &mut Values) -> Bytes {
        self.fill_with(values, |filled, text| filled.extend_from_slice(text.as_bytes()))
    }

    /// The same, but `write_text` appends each text that comes from the body.
    pub(super) fn fill_with(&self, values: &mut Values, write_text: fn(&mut Vec<u8>, &str)) -> Bytes {
        if self.places.is_empty() {
            return self.text.clone();
        }
        let mut filled = Vec::with_capacity(self.len());
        let mut start = 0;
        for (place, placeholder) in &self.places {
            filled.extend_from_slice(&self.text[start..place.start]);
            let written = match placeholder {
                Placeholder::Id => write!(filled, "{}", values.id),
                Placeholder::Uuid => write!(filled, "{}", uuid_of(values.id)),
                Placeholder::Now => write!(filled, "{:.3}", values.now()),
                Placeholder::NowMs => write!(filled, "{}", values.now().as_millisecond()),
                Placeholder::Field(pointer) => match values.body.pointer(pointer) {
                    Some(Value::String(text)) => {
                        write_text(&mut filled, text);
                        Ok(())
                    }
                    Some(other) => write!(filled, "{other}"),
                    None => Ok(()),
                },
            };
            written.expect("writing to memory cannot fail");
            start = place.end;
        }
        filled.extend_from_slice(&self.text[start..]);
        filled.into()
    }
}

/// Returns the first `{{name}}` in `text` with its braces, whether or not the name is that of a known placeholder.
pub fn placeholder_in(text: &str) -> Option<&str> {
    names_in_braces(text.as_bytes()).next().map(|(place, _)| &text[place])
}

/// Whether the bytes are UTF-8 without control characters other than white space.
pub(super) fn is_plain_text(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes)
        .is_ok_and(|text| !text.contains(|c: char| c.is_control() && !c.is_ascii_whitespace()))
}

/// Whether the bytes spell a placeholder.
pub(super) fn has_placeholder(bytes: &[u8]) -> bool {
    names_in_braces(bytes).any(|(_, name)| Placeholder::named(name).is_some())
}

/// Yields each `{{name}}` in `text`, as its byte range with the braces and its bare name. A name ends at the next
/// brace, so the search takes time linear in the text's length.
fn names_in_braces(text: &[u8]) -> impl Iterator<Item = (Range<usize>, &str)> {
    let mut rest = text;
    std::iter::from_fn(move || {
        while !rest.is_empty() {
            // `skip_until` compares many bytes at once, so it is faster than `position`.
            rest.skip_until(b'{').ok()?;
            let Some(inner) = rest.strip_prefix(b"{") else { continue };
            let length = inner.iter().position(|byte| matches!(byte, b'{' | b'}'))?;
            let name = std::str::from_utf8(&inner[..length]).unwrap_or_default().trim();
            if inner[length..].starts_with(b"}}") && is_name(name) {
                let start = text.len() - rest.len() - 1;
                rest = &inner[length + 2..];
                return Some((start..text.len() - rest.len(), name));
            }
        }
        None
    })
}

/// Whether text between double braces looks like the name of a placeholder, even an unknown one like `ID` or
/// `$randomInt`.
fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.$-".contains(c))
}
