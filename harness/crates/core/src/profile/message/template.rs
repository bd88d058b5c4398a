//! A body, key or header with the placeholders `{{id}}`, `{{uuid}}` and `{{now}}`.

use std::io::{BufRead as _, Write as _};
use std::ops::Range;

use bytes::Bytes;
use jiff::Timestamp;

use super::uuid_of;

pub(crate) const ID_DIGITS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Placeholder {
    Id,
    Uuid,
    Now,
}

impl Placeholder {
    fn named(name: &str) -> Option<Self> {
        match name {
            "id" => Some(Self::Id),
            "uuid" => Some(Self::Uuid),
            "now" => Some(Self::Now),
            _ => None,
        }
    }

    /// The length of its value.
    fn len(self) -> usize {
        match self {
            Self::Id => ID_DIGITS,
            Self::Uuid => uuid::fmt::Hyphenated::LENGTH,
            Self::Now => "2026-01-01T00:00:00.000Z".len(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("`{{{{{0}}}}}` is no placeholder; want {{{{id}}}}, {{{{uuid}}}} or {{{{now}}}}")]
pub(super) struct UnknownPlaceholder(String);

/// What the placeholders of one message stand for. Each has one value in its body, key and headers.
pub(crate) struct Values {
    id: u64,
    now: Option<Timestamp>,
}

impl Values {
    pub(crate) fn new(id: u64) -> Self {
        Self { id, now: None }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Template {
    text: Bytes,
    /// Each placeholder, with the bytes of the text that it replaces.
    places: Vec<(Range<usize>, Placeholder)>,
}

impl Template {
    /// Bytes that go out as they are, whatever they hold.
    pub(super) fn fixed(bytes: impl Into<Bytes>) -> Self {
        Self { text: bytes.into(), places: Vec::new() }
    }

    /// The text may have any encoding that agrees with ASCII. It is not copied.
    pub(super) fn parse(text: impl Into<Bytes>) -> Result<Self, UnknownPlaceholder> {
        let text = text.into();
        let mut places = Vec::new();
        for (place, name) in names_in_braces(&text) {
            let placeholder = Placeholder::named(name).ok_or_else(|| UnknownPlaceholder(name.to_owned()))?;
            places.push((place, placeholder));
        }
        Ok(Self { text, places })
    }

    /// A copy that does not keep the buffer of a whole file alive.
    pub(super) fn detached(&self) -> Self {
        Self { text: Bytes::copy_from_slice(&self.text), places: self.places.clone() }
    }

    /// With its placeholders as they were written.
    pub(super) fn text(&self) -> &Bytes {
        &self.text
    }

    pub(super) fn has_id(&self) -> bool {
        self.places.iter().any(|(_, placeholder)| *placeholder != Placeholder::Now)
    }

    /// Whether it has anything but placeholders.
    pub(super) fn has_own_text(&self) -> bool {
        self.places.iter().map(|(place, _)| place.len()).sum::<usize>() < self.text.len()
    }

    /// The length once it is filled.
    pub(super) fn len(&self) -> usize {
        let replace = |length: usize, (place, placeholder): &(Range<usize>, Placeholder)| {
            length - place.len() + placeholder.len()
        };
        self.places.iter().fold(self.text.len(), replace)
    }

    /// It allocates once, and not at all without placeholders.
    pub(super) fn fill(&self, values: &mut Values) -> Bytes {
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
                Placeholder::Now => write!(filled, "{:.3}", values.now.get_or_insert_with(Timestamp::now)),
            };
            written.expect("writing to memory cannot fail");
            start = place.end;
        }
        filled.extend_from_slice(&self.text[start..]);
        filled.into()
    }
}

/// The first part of a name that somebody meant as a placeholder, with its braces.
pub(crate) fn placeholder_in(text: &str) -> Option<&str> {
    names_in_braces(text.as_bytes()).next().map(|(place, _)| &text[place])
}

/// Whether the bytes spell one of the three placeholders.
pub(super) fn has_placeholder(bytes: &[u8]) -> bool {
    names_in_braces(bytes).any(|(_, name)| Placeholder::named(name).is_some())
}

/// Each `{{name}}` with its place. A name ends at the next brace, so the time is linear in the text's length.
fn names_in_braces(text: &[u8]) -> impl Iterator<Item = (Range<usize>, &str)> {
    let mut rest = text;
    std::iter::from_fn(move || {
        while !rest.is_empty() {
            // Unlike `position`, it compares many bytes at once.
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

/// Whether somebody meant it as a placeholder, like `ID` or `$randomInt`.
fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.$-".contains(c))
}
