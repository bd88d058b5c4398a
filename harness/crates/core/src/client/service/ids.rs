//! The `{{id}}` of each message, and how a result is searched for it.

use queuebench_queue::message::Message;
use serde_json::Value;

use super::Sent;
use crate::description::service::IdPlace;
use crate::profile::{ID_DIGITS, first_id};

/// An error shows so many characters of a key, a header or a body.
const SHOWN_CHARS_MAX: usize = 300;
const SHOWN_HEADERS_MAX: usize = 20;

/// The messages of a trial have the numbers 0, 1, 2 and so on, with the producers in turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ids {
    pub(crate) first: u64,
    producers: u64,
}

impl Ids {
    pub(super) fn new(trial_id: u64, producers: u16) -> Self {
        Self { first: first_id(trial_id), producers: producers.max(1).into() }
    }

    pub(super) fn number(self, sent: Sent) -> u64 {
        self.id_of(sent.producer, sent.sequence) - self.first
    }

    pub(super) fn id(self, sent: Sent) -> u64 {
        self.id_of(sent.producer, sent.sequence)
    }

    pub(crate) fn id_of(self, producer: u16, sequence: u64) -> u64 {
        self.first + sequence * self.producers + u64::from(producer)
    }

    /// The producer and the sequence of a number.
    pub(crate) fn sender(self, number: u64) -> (u16, u64) {
        (u16::try_from(number % self.producers).unwrap_or_default(), number / self.producers)
    }

    /// The number of the message whose id a result has at `place`. All numbers so far are below `end`.
    pub(crate) fn find(self, result: &Message, place: &IdPlace, end: u64) -> Option<u64> {
        match place {
            IdPlace::Key => self.find_in(&result.key, end),
            // Some libraries change the case of a name.
            IdPlace::Header(wanted) => result
                .headers
                .iter()
                .filter(|(name, _)| name.eq_ignore_ascii_case(wanted.as_bytes()))
                .find_map(|(_, value)| self.find_in(value, end)),
            IdPlace::Body(path) if path.is_empty() => self.find_in(&result.payload, end),
            IdPlace::Body(path) => {
                let body: Value = serde_json::from_slice(&result.payload).ok()?;
                let field = path.iter().try_fold(&body, |outer, step| match outer {
                    Value::Array(items) => items.get(step.parse::<usize>().ok()?),
                    _ => outer.get(step),
                })?;
                self.find_in_scalar(field, end)
            }
        }
    }

    /// Where a result has one of our ids, for a user who named another place.
    pub(crate) fn locate(self, result: &Message, end: u64) -> Option<IdPlace> {
        let has_id = |bytes: &[u8]| self.find_in(bytes, end).is_some();
        if has_id(&result.payload)
            && let Ok(body) = serde_json::from_slice::<Value>(&result.payload)
        {
            let path = self.path_within(&body, end).filter(|path| !path.is_empty());
            if let Some(path) = path {
                return Some(IdPlace::Body(path));
            }
        }
        if let Some((name, _)) = result.headers.iter().find(|(_, value)| has_id(value)) {
            return Some(IdPlace::Header(String::from_utf8_lossy(name).into_owned()));
        }
        let of_key = has_id(&result.key).then_some(IdPlace::Key);
        of_key.or_else(|| has_id(&result.payload).then_some(IdPlace::Body(Vec::new())))
    }

    fn path_within(self, value: &Value, end: u64) -> Option<Vec<String>> {
        let below = |step: String, inner| Some([vec![step], self.path_within(inner, end)?].concat());
        match value {
            Value::Object(fields) => fields.iter().find_map(|(name, inner)| below(name.clone(), inner)),
            Value::Array(items) => {
                items.iter().enumerate().find_map(|(at, inner)| below(at.to_string(), inner))
            }
            scalar => self.find_in_scalar(scalar, end).map(|_| Vec::new()),
        }
    }

    /// A service whose numbers are all floats writes `1.234e15`.
    fn find_in_scalar(self, value: &Value, end: u64) -> Option<u64> {
        match value {
            Value::String(text) => self.find_in(text.as_bytes(), end),
            Value::Number(number) => self.find_in(format!("{:.0}", number.as_f64()?).as_bytes(), end),
            _ => None,
        }
    }

    /// The id may stand within other text, as in `INV-{{id}}`.
    fn find_in(self, text: &[u8], end: u64) -> Option<u64> {
        let runs = text.split(|byte| !byte.is_ascii_digit());
        runs.flat_map(|digits| digits.windows(ID_DIGITS)).find_map(|digits| {
            let id = digits.iter().fold(0, |id, digit| id * 10 + u64::from(digit - b'0'));
            id.checked_sub(self.first).filter(|number| *number < end)
        })
    }
}

/// A message as text, for a preview or an error. Bytes that are no printable text are escaped.
#[doc(hidden)]
pub fn show(message: &Message) -> Vec<String> {
    let text = |bytes: &[u8]| {
        let whole = match std::str::from_utf8(bytes) {
            Ok(text) if !text.contains(|c: char| c.is_control() && !c.is_whitespace()) => {
                text.split_whitespace().collect::<Vec<_>>().join(" ")
            }
            _ => bytes.escape_ascii().to_string(),
        };
        match whole.char_indices().nth(SHOWN_CHARS_MAX) {
            Some((end, _)) => format!("{}… ({} bytes)", &whole[..end], bytes.len()),
            None => whole,
        }
    };
    let mut lines = Vec::new();
    if !message.key.is_empty() {
        lines.push(format!("key: {}", text(&message.key)));
    }
    for (name, value) in message.headers.iter().take(SHOWN_HEADERS_MAX) {
        lines.push(format!("header.{}: {}", text(name), text(value)));
    }
    lines.push(format!("body: {}", text(&message.payload)));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: Ids = Ids { first: 1_234_567_890_123_450, producers: 2 };

    fn find(body: &str, place: &str) -> Option<u64> {
        IDS.find(&Message::new(body.to_owned()), &place.parse().unwrap(), 10)
    }

    #[test]
    fn an_id_is_found_as_text_as_a_number_and_within_other_text() {
        for field in [
            "\"1234567890123457\"",
            "1234567890123457",
            "1.234567890123457e15",
            "\"INV-2026-001234567890123457\"",
        ] {
            assert_eq!(find(&format!("{{\"a\":[{{\"b\":{field}}}]}}"), "body.a.0.b"), Some(7), "{field}");
        }
        assert_eq!(IDS.sender(7), (1, 3));
        assert_eq!(IDS.id_of(1, 3), 1_234_567_890_123_457);
    }

    #[test]
    fn an_id_of_another_run_or_in_another_place_is_no_match() {
        assert_eq!(find("{\"a\":1234567890123460}", "body.a"), None);
        assert_eq!(find("{\"a\":1234567890123449}", "body.a"), None);
        assert_eq!(find("{\"a\":1,\"b\":1234567890123457}", "body.a"), None);
        assert_eq!(find("\u{8}1234567890123457", "body.a"), None);
        assert_eq!(find("\u{8}1234567890123457", "body"), Some(7));
    }

    #[test]
    fn the_place_of_an_id_is_named_as_the_flag_wants_it() {
        let locate = |result: Message| IDS.locate(&result, 10).map(|place| place.to_string());
        let id = "1234567890123457";
        assert_eq!(locate(Message::new(format!("{{\"order\":{{\"id\":{id}}}}}"))).unwrap(), "body.order.id");
        assert_eq!(locate(Message::new("{}").with_key(id)).unwrap(), "key");
        let with_header = Message { headers: vec![("Order".into(), id.into())], ..Message::new("{}") };
        assert_eq!(IDS.find(&with_header, &"header.order".parse().unwrap(), 10), Some(7));
        assert_eq!(locate(with_header).unwrap(), "header.Order");
        assert_eq!(locate(Message::new("{}")), None);
    }
}
