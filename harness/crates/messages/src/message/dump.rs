//! A dump of `kcat -C -J`, which has a message in each line.

use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::Draft;
use super::lines::{BadLine, Cursor, json_error, lines, narrow};
use super::template::Template;

/// The fields by which a line of `kcat -J` is known.
#[derive(Deserialize)]
#[expect(dead_code, reason = "only their presence counts")]
struct DumpedPlace {
    topic: IgnoredAny,
    partition: u32,
    offset: u64,
    payload: IgnoredAny,
}

/// kcat writes bytes as they are, so its strings need not be UTF-8.
#[derive(Deserialize)]
struct Dumped {
    key: Option<Bytes>,
    payload: Option<Bytes>,
    /// Names and values in turn.
    #[serde(default)]
    headers: Vec<Option<Bytes>>,
}

/// Whether the first line of `content` has the fields that `kcat -J` writes.
pub(super) fn is_dump(content: &[u8]) -> bool {
    lines(content).next().is_some_and(|first| {
        let first = &content[first.place];
        serde_json::from_slice::<DumpedPlace>(first).is_ok()
    })
}

#[derive(Debug)]
pub(super) struct Dump {
    /// The fields of all messages, without their escapes: a body, a key if there is one, then names and values in turn.
    fields: Bytes,
    /// Field `n` lies between the bounds `n` and `n + 1`.
    bounds: Vec<u32>,
    /// For each message, the number of its first field.
    firsts: Vec<u32>,
}

impl Dump {
    /// Parses a dump in place, to save memory: each message's fields overwrite the start of `content`, whose lines have
    /// been read already. The fields always fit, since JSON is longer than the values that it holds.
    pub(super) fn parse(mut content: Vec<u8>) -> Result<Self, BadLine> {
        let mut bounds = vec![0];
        let mut firsts = Vec::new();
        let mut end = 0;
        let mut cursor = Cursor::default();
        while let Some(line) = cursor.next_line(&content) {
            let Dumped { key, payload, headers } =
                serde_json::from_slice(&content[line.place]).map_err(|error| BadLine {
                    number: line.number,
                    reason: format!("{}; want a dump of `kcat -C -J`, without `-s`", json_error(&error)),
                })?;
            let Some(body) = payload else {
                let reason = "a tombstone cannot be sent; take the line out".to_owned();
                return Err(BadLine { number: line.number, reason });
            };
            let (pairs, _) = headers.as_chunks::<2>();
            let headers = pairs.iter().flatten().map(|field| field.as_deref().unwrap_or_default());
            firsts.push(narrow(bounds.len() - 1));
            for field in [&body[..]].into_iter().chain(key.as_deref()).chain(headers) {
                content[end..end + field.len()].copy_from_slice(field);
                end += field.len();
                bounds.push(narrow(end));
            }
        }
        content.truncate(end);
        content.shrink_to_fit();
        Ok(Self { fields: content.into(), bounds, firsts })
    }

    pub(super) fn len(&self) -> usize {
        self.firsts.len()
    }

    /// Returns the dump's message at `index`, with its key and headers. Placeholders in a dump are not filled.
    pub(super) fn get(&self, index: usize) -> Draft {
        let first = self.firsts[index] as usize;
        let end = self.firsts.get(index + 1).map_or(self.bounds.len() - 1, |next| *next as usize);
        // A message has one body, and its headers come in pairs. So only a key makes the number of fields even.
        let has_key = (end - first).is_multiple_of(2);
        let names = (first + 1 + usize::from(has_key)..end).step_by(2);
        Draft {
            body: Template::fixed(self.field(first)),
            key: if has_key { Some(Template::fixed(self.field(first + 1))) } else { None },
            headers: names.map(|name| (self.field(name), Template::fixed(self.field(name + 1)))).collect(),
        }
    }

    fn field(&self, number: usize) -> Bytes {
        self.fields.slice(self.bounds[number] as usize..self.bounds[number + 1] as usize)
    }
}
