//! Reads JSON records, one object per line or all in one array. Extracts only the fields that are needed.

use std::borrow::Cow;
use std::fmt;
use std::io::BufRead;

use indexmap::IndexMap;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::row::{DetectedFormat, Fields, Row, bytes_of};
use crate::spelling::did_you_mean;

/// How each line of `kcat -J` begins. kcat writes the bytes of a key or a body as they are, even if they are not UTF-8.
const KCAT_START: &[u8] = b"{\"topic\":";

/// Reads JSON lines or a JSON array and gives each record to `each`, stopping at the first error. Returns a description
/// of the format.
pub(super) fn read(
    mut text: Box<dyn BufRead>,
    fields: &Fields<'_>,
    each: &mut dyn FnMut(Row<'_>) -> Result<(), String>,
) -> Result<DetectedFormat, String> {
    let mut line = 1;
    // The first byte that is not white space tells an array from JSON lines.
    let first = loop {
        let block = text.fill_buf().map_err(|e| e.to_string())?;
        if block.is_empty() {
            return Err("it has no records".to_owned());
        }
        let blank = block.iter().take_while(|byte| byte.is_ascii_whitespace()).count();
        line += block[..blank].iter().filter(|&&byte| byte == b'\n').count();
        let first = block.get(blank).copied();
        text.consume(blank);
        if let Some(first) = first {
            break first;
        }
    };
    let mut records = Records { fields, each, detected: None, is_binary: false };
    if first == b'[' {
        let mut array = serde_json::Deserializer::from_reader(text);
        let mut failed = None;
        let read = array.deserialize_seq(Elements { records: &mut records, failed: &mut failed });
        if let Some(reason) = failed {
            return Err(reason);
        }
        read.and_then(|()| array.end()).map_err(|e| format!("not a JSON array: {e}"))?;
    } else {
        let mut bytes = Vec::new();
        while text.read_until(b'\n', &mut bytes).map_err(|e| e.to_string())? > 0 {
            records.is_binary =
                bytes.starts_with(KCAT_START) && fields.payload.is_some() && str::from_utf8(&bytes).is_err();
            if records.is_binary {
                // The JSON parser needs UTF-8, so each byte becomes one character here. `to_bytes` turns them back.
                bytes = bytes.iter().copied().map(char::from).collect::<String>().into_bytes();
            }
            let values = serde_json::Deserializer::from_slice(&bytes).into_iter::<&RawValue>();
            for value in values {
                value
                    // The parser counts lines from the start of what it is given, which is one line.
                    .map_err(|e| format!("not JSON: {e}").replace(" at line 1 column ", " in column "))
                    .and_then(|value| records.take(value.get(), "JSON lines"))
                    .map_err(|e| format!("line {line}: {e}"))?;
            }
            line += 1;
            bytes.clear();
        }
    }
    records.detected.ok_or_else(|| "it has no records".to_owned())
}

/// Converts JSON records to rows and passes them to `each`.
struct Records<'a> {
    fields: &'a Fields<'a>,
    each: &'a mut dyn FnMut(Row<'_>) -> Result<(), String>,
    detected: Option<DetectedFormat>,
    /// Whether each character of this record stands for one byte.
    is_binary: bool,
}

impl Records<'_> {
    /// Takes the time, key and body out of the JSON object `text`, and passes them to `each`. `format` describes the
    /// file for the trace's summary.
    fn take(&mut self, text: &str, format: &str) -> Result<(), String> {
        if !text.starts_with('{') {
            return Err("it is not an object with the fields of a record".to_owned());
        }
        let mut record = serde_json::Deserializer::from_str(text);
        let Found { time, key, payload } =
            record.deserialize_map(FieldExtractor(self.fields)).map_err(|e| e.to_string())?;
        let detected = self.detected.get_or_insert_with(|| DetectedFormat {
            format: format.to_owned(),
            has_times: time.is_some(),
            has_only_numbers: false,
        });
        // The first record decides whether the trace has times. If it has none, those of later records are ignored.
        let time = match (self.fields.time, time) {
            (Some(name), None) if self.fields.needs_time || detected.has_times => {
                return Err(missing(name, text));
            }
            (_, time) if detected.has_times => time,
            _ => None,
        };
        if let (Some(name), None) = (self.fields.key, key) {
            return Err(format!("{}; for other keys or none, set `keys` in [workload]", missing(name, text)));
        }
        if let (Some(name), None) = (self.fields.payload, payload) {
            return Err(missing(name, text));
        }
        let body = match payload {
            Some(payload) => as_text(payload).unwrap_or_default(),
            None => serde_json::from_str::<InOrder>(text).map_err(|e| e.to_string())?.to_json().into(),
        };
        (self.each)(Row {
            time: time.map(as_text).map(|text| text.unwrap_or_default()),
            has_decimal_commas: false,
            key: to_bytes(key.and_then(as_text).unwrap_or_default(), self.is_binary),
            body: to_bytes(body, self.is_binary),
        })
    }
}

/// Writes the error for a `record` that lacks the field `name`, with a hint at a similar field.
fn missing(name: &str, record: &str) -> String {
    let fields = serde_json::from_str::<serde_json::Map<String, Value>>(record).unwrap_or_default();
    format!("the field `{name}` is missing{}", did_you_mean(name, fields.keys().map(String::as_str)))
}

/// Converts a key or a body to bytes. With `is_binary`, each character stands for one byte of a kcat dump. kcat escapes
/// only control characters, so every character fits into a byte.
fn to_bytes(text: Cow<'_, str>, is_binary: bool) -> Cow<'_, [u8]> {
    if is_binary { text.chars().map(|c| u8::try_from(c).unwrap_or(b'?')).collect() } else { bytes_of(text) }
}

/// JSON whose keys keep their order. A `Value` sorts them in a build without serde_json's `preserve_order`.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum InOrder {
    Object(IndexMap<String, Self>),
    Array(Vec<Self>),
    Plain(Value),
}

impl InOrder {
    fn to_json(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }
}

/// A string's content, or any other value as compact JSON. `None` for `null`.
fn as_text(value: &RawValue) -> Option<Cow<'_, str>> {
    let raw = value.get();
    match raw.as_bytes() {
        b"null" => None,
        // This arm and the next spare the parser for the usual cases: a string without escapes, and a whole number.
        [b'"', inner @ .., b'"'] if !inner.contains(&b'\\') => Some(raw[1..raw.len() - 1].into()),
        [b'0'..=b'9', rest @ ..] if rest.iter().all(u8::is_ascii_digit) => Some(raw.into()),
        _ => match serde_json::from_str(raw) {
            Ok(InOrder::Plain(Value::String(text))) => Some(text.into()),
            Ok(value) => Some(value.to_json().into()),
            Err(_) => Some(raw.into()),
        },
    }
}

/// Streams the elements of an array.
struct Elements<'a, 'r> {
    records: &'a mut Records<'r>,
    /// The error of a bad record, kept apart from the array's syntax errors.
    failed: &'a mut Option<String>,
}

impl<'de> Visitor<'de> for Elements<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of records")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        let mut number = 0_u64;
        while let Some(element) = array.next_element::<Box<RawValue>>()? {
            number += 1;
            if let Err(reason) = self.records.take(element.get(), "a JSON array") {
                *self.failed = Some(format!("record {number}: {reason}"));
                return Err(serde::de::Error::custom("see the record"));
            }
        }
        Ok(())
    }
}

/// The fields extracted from one record.
#[derive(Default)]
struct Found<'de> {
    time: Option<&'de RawValue>,
    key: Option<&'de RawValue>,
    payload: Option<&'de RawValue>,
}

struct FieldExtractor<'a>(&'a Fields<'a>);

impl<'de> Visitor<'de> for FieldExtractor<'_> {
    type Value = Found<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a record")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Found<'de>, A::Error> {
        let mut found = Found::default();
        while let Some([is_time, is_key, is_payload]) = map.next_key_seed(Name(self.0))? {
            if !(is_time || is_key || is_payload) {
                map.next_value::<IgnoredAny>()?;
                continue;
            }
            let value = Some(map.next_value::<&RawValue>()?);
            if is_time {
                found.time = value;
            }
            if is_key {
                found.key = value;
            }
            if is_payload {
                found.payload = value;
            }
        }
        Ok(found)
    }
}

/// Matches a field name against the time, key and payload fields. One field may serve as several.
struct Name<'a>(&'a Fields<'a>);

impl<'de> DeserializeSeed<'de> for Name<'_> {
    type Value = [bool; 3];

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<[bool; 3], D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for Name<'_> {
    type Value = [bool; 3];

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: serde::de::Error>(self, name: &str) -> Result<[bool; 3], E> {
        Ok([self.0.time, self.0.key, self.0.payload].map(|wanted| wanted == Some(name)))
    }
}
