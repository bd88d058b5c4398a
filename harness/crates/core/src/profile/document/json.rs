//! Reads JSON with `json5`, which also takes what people keep of a script: comments, single quotes, bare keys and a last
//! comma.

use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::tree::{self, DEPTH_MAX, Entries, Node, Value};
use crate::profile::ProfileError;

/// Parses the object that the text begins with, and returns its entries. `origin` names the text in errors.
pub(super) fn parse(text: &str, origin: &str) -> Result<Entries, ProfileError> {
    let mut reader = Reader { text, origin, offset: 0, line: 1, depth: 0, refusal: None };
    let root = DeserializeSeed::deserialize(&mut reader, &mut json5::Deserializer::from_str(text));
    match root {
        Ok(Some(Node { value: Value::Table(entries), .. })) => Ok(entries),
        Ok(_) => {
            Err(ProfileError::at(origin, 1, "wants an object like { \"vus\": 1, \"duration\": \"5s\" }"))
        }
        Err(error) => Err(reader.refusal.unwrap_or_else(|| invalid(&error, origin))),
    }
}

/// Converts a syntax error of the parser, whose lines count from 0.
fn invalid(error: &json5::Error, origin: &str) -> ProfileError {
    let message = match error.code() {
        Some(code) => format!("is no JSON: {code}"),
        None => format!("is no JSON: {error}"),
    };
    match error.position() {
        Some(position) => ProfileError::at(origin, position.line + 1, message),
        None => ProfileError::without_line(origin, message),
    }
}

/// Makes nodes of what the parser finds. The parser tells no positions, but it lends each key and string out of the text,
/// so their addresses give their lines. A number, or a string with an escape, gets the line of the last key or string.
struct Reader<'t> {
    text: &'t str,
    origin: &'t str,
    /// Where the last key or string begins, and its line.
    offset: usize,
    line: usize,
    depth: usize,
    /// Why valid JSON is refused. The parser's error would have the line of the enclosing bracket.
    refusal: Option<ProfileError>,
}

impl Reader<'_> {
    /// Moves the current line forward to that of `lent`, a key or string that the parser has borrowed from the text.
    /// The difference of their addresses is its offset in the text.
    fn advance_to(&mut self, lent: &str) {
        let offset = lent.as_ptr().addr().wrapping_sub(self.text.as_ptr().addr());
        if let Some(passed) = self.text.get(self.offset..offset) {
            self.line += passed.matches('\n').count();
            self.offset = offset;
        }
    }

    fn scalar(&self, value: impl fmt::Display) -> Node {
        Node { line: self.line, value: Value::One(value.to_string()) }
    }

    /// Enters a list or an object, and fails if that is nested too deeply.
    fn descend<E: de::Error>(&mut self) -> Result<(), E> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(self.refuse(tree::too_deep(self.origin, self.line)));
        }
        Ok(())
    }

    /// Keeps `refusal` for `parse` to return, and gives back a serde error that only serves to stop the parser.
    fn refuse<E: de::Error>(&mut self, refusal: ProfileError) -> E {
        E::custom(self.refusal.insert(refusal))
    }
}

impl<'de> DeserializeSeed<'de> for &mut Reader<'_> {
    /// `None` for a null.
    type Value = Option<Node>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Option<Node>, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Reader<'_> {
    type Value = Option<Node>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Option<Node>, E> {
        Ok(None)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Option<Node>, E> {
        Ok(Some(self.scalar(value)))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Option<Node>, E> {
        Ok(Some(self.scalar(value)))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Option<Node>, E> {
        Ok(Some(self.scalar(value)))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Option<Node>, E> {
        Ok(Some(self.scalar(value)))
    }

    fn visit_str<E>(self, value: &str) -> Result<Option<Node>, E> {
        Ok(Some(self.scalar(value)))
    }

    fn visit_borrowed_str<E>(self, value: &'de str) -> Result<Option<Node>, E> {
        self.advance_to(value);
        Ok(Some(self.scalar(value)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Option<Node>, A::Error> {
        self.descend::<A::Error>()?;
        let line = self.line;
        let mut nodes = Vec::new();
        while let Some(item) = list.next_element_seed(&mut *self)? {
            if let Some(node) = item {
                nodes.push(node);
            }
        }
        self.depth -= 1;
        Ok(Some(Node { line, value: Value::Many(nodes) }))
    }

    /// Reads an object, leaving out keys whose value is null. The object gets the line of its first key.
    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Option<Node>, A::Error> {
        self.descend::<A::Error>()?;
        let mut entries = Entries::new();
        while let Some(key) = object.next_key_seed(&mut *self)? {
            let Some(Node { line, value: Value::One(key) }) = key else {
                return Err(de::Error::custom("a key is not a string"));
            };
            let Some(Node { value, .. }) = object.next_value_seed(&mut *self)? else { continue };
            if let Err(refusal) = tree::insert(&mut entries, key, Node { line, value }, self.origin) {
                return Err(self.refuse(refusal));
            }
        }
        self.depth -= 1;
        let line = entries.first().map_or(self.line, |(_, first)| first.line);
        Ok(Some(Node { line, value: Value::Table(entries) }))
    }
}
