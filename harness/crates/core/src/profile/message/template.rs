//! A body, key or header with the placeholders `{{id}}`, `{{uuid}}` and `{{now}}`.

use std::io::Write as _;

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

#[derive(Debug, Default)]
pub(super) struct Template {
    /// Each placeholder, with the bytes before it.
    parts: Vec<(Bytes, Placeholder)>,
    end: Bytes,
}

impl Template {
    /// Bytes that go out as they are, whatever they hold.
    pub(super) fn fixed(bytes: impl Into<Bytes>) -> Self {
        Self { parts: Vec::new(), end: bytes.into() }
    }

    pub(super) fn parse(text: &str) -> Result<Self, UnknownPlaceholder> {
        let mut parts = Vec::new();
        let mut start = 0;
        for (close, _) in text.match_indices("}}") {
            let Some(open) = text[start..close].rfind("{{").map(|at| start + at) else { continue };
            let name = text[open + 2..close].trim();
            let placeholder = match name {
                "id" => Placeholder::Id,
                "uuid" => Placeholder::Uuid,
                "now" => Placeholder::Now,
                _ if is_name(name) => return Err(UnknownPlaceholder(name.to_owned())),
                _ => continue,
            };
            parts.push((Bytes::copy_from_slice(&text.as_bytes()[start..open]), placeholder));
            start = close + 2;
        }
        Ok(Self { parts, end: Bytes::copy_from_slice(&text.as_bytes()[start..]) })
    }

    pub(super) fn has_id(&self) -> bool {
        self.parts.iter().any(|(_, placeholder)| *placeholder != Placeholder::Now)
    }

    /// The length once it is filled.
    pub(super) fn len(&self) -> usize {
        let filled = |(before, placeholder): &(Bytes, Placeholder)| {
            before.len()
                + match placeholder {
                    Placeholder::Id => ID_DIGITS,
                    Placeholder::Uuid => uuid::fmt::Hyphenated::LENGTH,
                    Placeholder::Now => "2026-01-01T00:00:00.000Z".len(),
                }
        };
        self.parts.iter().map(filled).sum::<usize>() + self.end.len()
    }

    /// It allocates once, and not at all without placeholders.
    pub(super) fn fill(&self, values: &mut Values) -> Bytes {
        if self.parts.is_empty() {
            return self.end.clone();
        }
        let mut filled = Vec::with_capacity(self.len());
        for (before, placeholder) in &self.parts {
            filled.extend_from_slice(before);
            let written = match placeholder {
                Placeholder::Id => write!(filled, "{}", values.id),
                Placeholder::Uuid => write!(filled, "{}", uuid_of(values.id)),
                Placeholder::Now => write!(filled, "{:.3}", values.now.get_or_insert_with(Timestamp::now)),
            };
            written.expect("writing to memory cannot fail");
        }
        filled.extend_from_slice(&self.end);
        filled.into()
    }
}

/// Whether somebody meant it as a placeholder, like `ID` or `$randomInt`.
fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.$-".contains(c))
}
