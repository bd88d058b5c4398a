//! A message as text, with its values and without credentials. It is for `--dry-run` and for a terminal. A run's files get
//! what `fields` makes of a result.

use queuebench_queue::message::Message;
use serde_json::Value;

use super::secrets::{MASK, without_secrets};
use crate::profile::{is_credential, json_in};

/// So many characters of a key, a header or a body are shown.
const CHARS_MAX: usize = 300;
const FIELDS_MAX: usize = 20;

/// One of our own messages, or a result for one. Bytes that are no printable text are escaped.
pub fn show(message: &Message) -> Vec<String> {
    let mut lines = Vec::new();
    if !message.key.is_empty() {
        lines.push(format!("key: {}", text(&message.key)));
    }
    // Where a message is a list of fields, its body is one of them.
    let is_body = |value: &[u8]| !value.is_empty() && message.payload[..] == *value;
    let mut body = masked(&message.payload);
    for (name, value) in message.headers.iter().take(FIELDS_MAX) {
        let name = text(name);
        match (is_body(value), is_credential(&name)) {
            (true, true) => body = MASK.to_owned(),
            (true, false) => {}
            (false, true) => lines.push(format!("header.{name}: {MASK}")),
            (false, false) => lines.push(format!("header.{name}: {}", masked(value))),
        }
    }
    lines.push(format!("body: {body}"));
    lines
}

/// A result in which the service may quote a credential of `sent`, as in an error.
pub(crate) fn without_credentials_of(sent: &Message, mut result: Message) -> Message {
    let credentials = sent.headers.iter().filter(|(name, _)| is_credential(&String::from_utf8_lossy(name)));
    // The last word leaves out a scheme like `Bearer`.
    let secrets =
        credentials.filter_map(|(_, value)| std::str::from_utf8(value).ok()?.split_whitespace().next_back());
    for secret in secrets {
        let values = result.headers.iter_mut().map(|(_, value)| value);
        for part in values.chain([&mut result.key, &mut result.payload]) {
            let text = String::from_utf8_lossy(part);
            if text.contains(secret) {
                *part = text.replace(secret, MASK).into();
            }
        }
    }
    result
}

/// JSON without a credential stays as it was written.
fn masked(bytes: &[u8]) -> String {
    let Some((start, mut json)) = json_in(bytes) else { return text(bytes) };
    let shown =
        if mask_fields(&mut json) { text(json.to_string().as_bytes()) } else { text(&bytes[start..]) };
    if start == 0 { shown } else { format!("({start} bytes, and then) {shown}") }
}

/// Returns whether it had any.
fn mask_fields(value: &mut Value) -> bool {
    let mut has_masked = false;
    match value {
        Value::Object(fields) => {
            // Headers are often a list of `{"name": …, "value": …}`.
            let is_pair = fields.iter().any(|(name, inner)| names_a_credential(name, inner));
            for (name, inner) in fields {
                if is_credential(name) || is_pair && name.to_lowercase().starts_with("value") {
                    *inner = MASK.into();
                    has_masked = true;
                }
                has_masked |= mask_fields(inner);
            }
        }
        Value::Array(pair) if matches!(&pair[..], [Value::String(name), _] if is_credential(name)) => {
            pair[1] = MASK.into();
            has_masked = true;
        }
        Value::Array(items) => {
            for item in items {
                has_masked |= mask_fields(item);
            }
        }
        _ => {}
    }
    has_masked
}

fn text(bytes: &[u8]) -> String {
    let whole = match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(|c: char| c.is_control() && !c.is_whitespace()) => {
            text.split_whitespace().collect::<Vec<_>>().join(" ")
        }
        _ => bytes.escape_ascii().to_string(),
    };
    let whole = without_secrets(&whole);
    match whole.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}… ({} bytes)", &whole[..end], bytes.len()),
        None => whole,
    }
}

/// Whether a field is the name in a pair of name and value, and that name is a credential's.
fn names_a_credential(field: &str, value: &Value) -> bool {
    ["name", "key"].contains(&field.to_lowercase().as_str()) && value.as_str().is_some_and(is_credential)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result() -> Message {
        let headers = vec![("Authorization".into(), "Bearer hunter2".into()), ("kind".into(), "bill".into())];
        Message {
            headers,
            ..Message::new(r#"{"items":[{"api_key":"hunter2","name":"Ada"}]}"#).with_key("k7")
        }
    }

    #[test]
    fn a_result_of_ours_is_shown_without_its_credentials() {
        let body = r#"body: {"items":[{"api_key":"***","name":"Ada"}]}"#;
        assert_eq!(show(&result()), ["key: k7", "header.Authorization: ***", "header.kind: bill", body]);
    }

    #[test]
    fn a_credential_in_a_list_of_names_and_values_is_masked() {
        for list in [r#"[{"name":"Authorization","value":"§"}]"#, r#"[["Cookie","§"],["kind","bill"]]"#] {
            assert_eq!(
                show(&Message::new(list.replace('§', "hunter2"))),
                [format!("body: {}", list.replace('§', MASK))]
            );
        }
    }

    #[test]
    fn a_credential_that_a_result_quotes_is_masked_too() {
        let quoting = without_credentials_of(&result(), Message::new("401 for Bearer hunter2"));
        assert_eq!(show(&quoting), ["body: 401 for Bearer ***"]);
    }
}
