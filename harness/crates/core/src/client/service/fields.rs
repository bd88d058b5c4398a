//! Describes a result for a run's files: the names of its fields, and the type and size of each, without any value.
//!
//! A name can be a value too, as in a JSON object that has an entry for each e-mail address. Such a name becomes `*`.

use queuebench_queue::message::Message;
use serde_json::{Map, Value};

use crate::profile::json_in;

const HEADERS_MAX: usize = 20;
const BODY_FIELDS_MAX: usize = 20;
const NAME_BYTES_MAX: usize = 48;
/// `address2` and `utf16` are names of fields. With more digits, a name is likely an id or a date.
const NAME_DIGITS_MAX: usize = 2;
const HIDDEN_NAME: &str = "*";
/// A text reads like an error if one of its words begins with one of these.
const ERROR_WORDS: [&str; 9] =
    ["declin", "denied", "error", "exception", "fail", "invalid", "refus", "reject", "timeout"];

/// The key, a header or a field of the body.
struct Field {
    /// As `--match` and `--expect` name it.
    place: String,
    /// Like `text of 7 bytes`.
    content: String,
}

/// Lists the fields of a result on one line, like `body.id (number), body.status (text of 2 bytes)`.
pub(crate) fn describe_fields(result: &Message) -> String {
    let mut described = Vec::new();
    for Field { place, content } in fields_of(result) {
        described.push(format!("{place} ({content})"));
    }
    described.join(", ")
}

/// The places that a result has, as `--match` names them.
pub(crate) fn places(result: &Message) -> Vec<String> {
    fields_of(result).into_iter().map(|field| field.place).collect()
}

fn fields_of(result: &Message) -> Vec<Field> {
    let mut fields = Vec::new();
    if !result.key.is_empty() {
        fields.push(Field { place: "key".to_owned(), content: size(&result.key) });
    }
    for (name, value) in result.headers.iter().take(HEADERS_MAX) {
        // Where a message is a list of fields, its body is one of them.
        if !value.is_empty() && *value == result.payload {
            continue;
        }
        let name = String::from_utf8_lossy(name);
        let name = if is_name_of_header(&name) { &*name } else { HIDDEN_NAME };
        fields.push(Field { place: format!("header.{name}"), content: describe_text("text", value) });
    }
    let mut of_body = Vec::new();
    match json_in(&result.payload) {
        Some((_start, json)) => add_fields(&json, "body", &mut of_body),
        None => {
            let content = describe_text("no JSON, but data", &result.payload);
            of_body.push(Field { place: "body".to_owned(), content });
        }
    }
    fields.extend(of_body);
    fields
}

/// Adds the fields at and below `place`. The first item of an array stands for all, and so does that of a map.
fn add_fields(value: &Value, place: &str, fields: &mut Vec<Field>) {
    if fields.len() >= BODY_FIELDS_MAX {
        return;
    }
    let content = match value {
        Value::Object(object) if !object.is_empty() => return add_fields_of_object(object, place, fields),
        Value::Array(items) if !items.is_empty() => return add_fields(&items[0], place, fields),
        Value::Object(_) | Value::Array(_) => "empty".to_owned(),
        Value::String(text) => describe_text("text", text.as_bytes()),
        Value::Number(_) => "number".to_owned(),
        Value::Bool(_) => "true or false".to_owned(),
        Value::Null => "null".to_owned(),
    };
    fields.push(Field { place: place.to_owned(), content });
}

fn add_fields_of_object(object: &Map<String, Value>, place: &str, fields: &mut Vec<Field>) {
    let has_only_values = is_map(object);
    let mut has_hidden_name = false;
    for (name, inner) in object {
        if !has_only_values && is_identifier(name) {
            add_fields(inner, &format!("{place}.{name}"), fields);
        } else if !has_hidden_name {
            has_hidden_name = true;
            add_fields(inner, &format!("{place}.{HIDDEN_NAME}"), fields);
        }
    }
}

/// Whether `name`, which is one of the names in `object`, is that of a field and not a value.
pub(super) fn is_name_of_field(object: &Map<String, Value>, name: &str) -> bool {
    is_identifier(name) && !is_map(object)
}

/// Unlike a field, a header often has dots in its name, as `spring.json.header.types` does.
pub(super) fn is_name_of_header(name: &str) -> bool {
    name.split('.').all(is_identifier)
}

/// Whether a programmer may have chosen this name. An address, an id, a date or a person's full name is none.
fn is_identifier(name: &str) -> bool {
    let bare = name.trim_start_matches(['_', '$', '@']);
    let begins_with_letter = bare.starts_with(|first: char| first.is_ascii_alphabetic());
    let is_one_word = bare.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-');
    let digits = bare.bytes().filter(u8::is_ascii_digit).count();
    begins_with_letter && is_one_word && digits <= NAME_DIGITS_MAX && name.len() <= NAME_BYTES_MAX
}

/// Whether all names in `object` are taken for values: most are no identifiers, or all lead to objects of one kind.
fn is_map(object: &Map<String, Value>) -> bool {
    let identifiers = object.keys().filter(|name| is_identifier(name)).count();
    if identifiers * 2 <= object.len() {
        return true;
    }
    let Some(Value::Object(first)) = object.values().next() else { return false };
    object.len() > 1 && object.values().all(|other| has_names_of(first, other))
}

fn has_names_of(object: &Map<String, Value>, other: &Value) -> bool {
    let Value::Object(other) = other else { return false };
    object.len() == other.len() && object.keys().all(|name| other.contains_key(name))
}

/// Gives the size of `bytes`, and says so if they read like an error. `kind` is what they are called.
fn describe_text(kind: &str, bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes).to_lowercase();
    let mut words = text.split(|character: char| !character.is_ascii_alphabetic());
    let is_like_error = words.any(is_error_word);
    let remark = if is_like_error { " that reads like an error" } else { "" };
    format!("{kind} of {}{remark}", size(bytes))
}

fn size(bytes: &[u8]) -> String {
    if bytes.len() == 1 { "1 byte".to_owned() } else { format!("{} bytes", bytes.len()) }
}

fn is_error_word(word: &str) -> bool {
    // Names of classes, like `ValueError`, have the word at their end.
    ERROR_WORDS.iter().any(|known| word.starts_with(known) || word.ends_with(known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_described_without_any_value() {
        let result = Message {
            headers: vec![("kind".into(), "bill".into()), ("ada@example.org".into(), "1".into())],
            ..Message::new(r#"{"items":[{"amount":7,"note":null,"paid":true,"status":"FAILED"}]}"#)
                .with_key("k7")
        };
        let wanted = "key (2 bytes), header.kind (text of 4 bytes), header.* (text of 1 byte), body.items.amount (number), \
                      body.items.note (null), body.items.paid (true or false), \
                      body.items.status (text of 6 bytes that reads like an error)";
        assert_eq!(describe_fields(&result), wanted);
        let exception = describe_fields(&Message::new("KeyError: Ada"));
        assert_eq!(exception, "body (no JSON, but data of 13 bytes that reads like an error)");
    }

    #[test]
    fn a_name_that_may_be_a_value_is_hidden() {
        for (body, wanted) in [
            (r#"{"ada@example.org":{"due":1},"root":2}"#, "body.*.due"),
            (r#"{"ada":{"due":1},"bob":{"due":2}}"#, "body.*.due"),
            (r#"{"Ada Byron":1,"due":1,"id":2}"#, "body.* body.due body.id"),
            (r#"{"DE89370400440532013000":1}"#, "body.*"),
            (
                r#"{"@type":1,"address2":{"city":1},"user":{"name":1}}"#,
                "body.@type body.address2.city body.user.name",
            ),
        ] {
            assert_eq!(places(&Message::new(body)).join(" "), wanted);
        }
    }
}
