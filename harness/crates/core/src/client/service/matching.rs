//! Finds the messages that a result belongs to, and whether it is the result that the user expects.

use std::cell::OnceCell;

use bytes::Bytes;
use queuebench_queue::message::Message;
use serde_json::Value;

use super::fields::{is_name_of_field, is_name_of_header};
use super::{Ids, given_ids};
use crate::description::service::{Expectation, IdPlace};
use crate::profile::json_in;

/// A message of ours that a result names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Match {
    pub(crate) number: u64,
    pub(crate) fit: Fit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fit {
    Expected,
    /// The user has named a field, and we find no JSON in the body. That is our limit, and no fault of the service.
    Unreadable,
    Unexpected,
}

/// What an expectation calls a key, a header or a field that is not there.
const ABSENT: &str = "null";

/// The kind of id that a result has.
#[derive(Clone, Copy)]
pub(crate) enum Sought {
    Own(Ids),
    /// One that the service has made. The *number* of a match is then the fingerprint of what may be such an id.
    Given,
}

impl Sought {
    fn find_all(self, text: &[u8], end: u64, visit: &mut dyn FnMut(u64)) {
        match self {
            Self::Own(ids) => ids.find_all(text, end, visit),
            Self::Given => given_ids::candidates(text, visit),
        }
    }

    fn find_in_json(self, value: &Value, end: u64, visit: &mut dyn FnMut(u64)) {
        match self {
            Self::Own(ids) => ids.find_in_json(value, end, visit),
            Self::Given => given_ids::candidates_in_json(value, visit),
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Matcher<'a> {
    pub(crate) ids: Sought,
    pub(crate) place: &'a IdPlace,
    pub(crate) expect: &'a [Expectation],
}

/// A result whose body is parsed at most once.
struct Parsed<'m> {
    message: &'m Message,
    body: OnceCell<Option<Value>>,
}

impl<'m> Parsed<'m> {
    fn new(message: &'m Message) -> Self {
        Self { message, body: OnceCell::new() }
    }

    fn body(&self) -> Option<&Value> {
        self.body.get_or_init(|| json_in(&self.message.payload).map(|(_, json)| json)).as_ref()
    }

    /// Some libraries change the case of a name.
    fn headers<'a>(&'a self, wanted: &'a str) -> impl Iterator<Item = &'a [u8]> {
        let all = self.message.headers.iter();
        all.filter(|(name, _)| name.eq_ignore_ascii_case(wanted.as_bytes())).map(|(_, value)| &value[..])
    }
}

/// The item of a batch that has an id, and the path to its array.
#[derive(Clone, Copy)]
struct Item<'a> {
    array: &'a [String],
    value: &'a Value,
}

impl Matcher<'_> {
    /// Replaces `found` with the messages that the result names, each once. All numbers so far are below `end`.
    pub(crate) fn find(self, result: &Message, end: u64, found: &mut Vec<Match>) {
        found.clear();
        let result = Parsed::new(result);
        let mut add = |number, item: Option<Item<'_>>| {
            found.push(Match { number, fit: self.fit(&result, item) });
        };
        match self.place {
            IdPlace::Key => self.ids.find_all(&result.message.key, end, &mut |number| add(number, None)),
            IdPlace::Header(name) => {
                for value in result.headers(name) {
                    self.ids.find_all(value, end, &mut |number| add(number, None));
                }
            }
            IdPlace::Body(path) if path.is_empty() => {
                self.ids.find_all(&result.message.payload, end, &mut |number| add(number, None))
            }
            IdPlace::Body(path) if let Some(body) = result.body() => {
                self.find_in_body(body, path, end, &mut add)
            }
            IdPlace::Body(_) => self.ids.find_all(&result.message.payload, end, &mut |number| {
                found.push(Match { number, fit: Fit::Unreadable });
            }),
        }
        found.sort_unstable();
        found.dedup_by_key(|one| one.number);
    }

    fn find_in_body(
        self,
        body: &Value,
        path: &[String],
        end: u64,
        add: &mut dyn FnMut(u64, Option<Item<'_>>),
    ) {
        walk(body, path, 0, None, &mut |field, item| match field {
            Value::Array(items) if item.is_none() => {
                for value in items {
                    self.ids.find_in_json(value, end, &mut |number| {
                        add(number, Some(Item { array: path, value }))
                    });
                }
            }
            _ => self.ids.find_in_json(field, end, &mut |number| add(number, item)),
        });
    }

    /// The places of `expect` at which the result for the message `number` has another value.
    pub(crate) fn unmet_places(self, number: u64, result: &Message) -> Vec<String> {
        let mut unmet = Vec::new();
        let mut found = Vec::new();
        for Expectation { place, .. } in self.expect {
            let mut of_place = self.expect.to_vec();
            of_place.retain(|other| other.place == *place);
            Matcher { ids: self.ids, place: self.place, expect: &of_place }.find(
                result,
                number + 1,
                &mut found,
            );
            let name = place.to_string();
            if found.contains(&Match { number, fit: Fit::Unexpected }) && !unmet.contains(&name) {
                unmet.push(name);
            }
        }
        unmet
    }

    /// The result without the other items of its batch, which may be those of others.
    pub(crate) fn part_for(self, number: u64, result: &Message) -> Message {
        let mut own = None;
        if let IdPlace::Body(path) = self.place
            && let Some((_, body)) = json_in(&result.payload)
        {
            self.find_in_body(&body, path, number + 1, &mut |found, item| {
                if let Some(item) = item.filter(|item| found == number && item.value.is_object()) {
                    own = Some(item.value.to_string());
                }
            });
        }
        own.map_or_else(|| result.clone(), Message::new)
    }

    /// The same, but each array of the body keeps only the items with the message's id, if it has any.
    pub(crate) fn without_others(self, number: u64, result: &Message) -> Message {
        let mut own = result.clone();
        if let Some((_, mut body)) = json_in(&result.payload)
            && self.keep_own_items(&mut body, number)
        {
            // Where a message is a list of fields, one of them is the body.
            own.headers.retain(|(_, value)| *value != result.payload);
            own.payload = body.to_string().into();
        }
        own
    }

    /// Whether the id of the message with this `number` is anywhere in `item`.
    fn names(self, item: &Value, number: u64) -> bool {
        let mut is_named = false;
        self.ids.find_in_json(item, number + 1, &mut |found| is_named |= found == number);
        is_named
    }

    /// Takes the items of other messages out of each list that has one of this message. Returns whether it has taken out any.
    fn keep_own_items(self, value: &mut Value, number: u64) -> bool {
        let mut has_changed = false;
        match value {
            Value::Array(items) if items.iter().any(|item| self.names(item, number)) => {
                let before = items.len();
                items.retain(|item| self.names(item, number));
                has_changed = items.len() < before;
                for item in items {
                    has_changed |= self.keep_own_items(item, number);
                }
            }
            Value::Object(fields) => {
                for inner in fields.values_mut() {
                    has_changed |= self.keep_own_items(inner, number);
                }
            }
            _ => {}
        }
        has_changed
    }

    /// Each place must have its value.
    fn fit(self, result: &Parsed<'_>, item: Option<Item<'_>>) -> Fit {
        let fits = self.expect.iter().map(|one| match self.has_value(&one.place, result, item) {
            Some(true) => Fit::Expected,
            Some(false) => Fit::Unexpected,
            None => Fit::Unreadable,
        });
        fits.max().unwrap_or(Fit::Expected)
    }

    /// Where several values are given for one place, any of them will do. `None` if we cannot read the place.
    fn has_value(self, place: &IdPlace, result: &Parsed<'_>, item: Option<Item<'_>>) -> Option<bool> {
        let expected = self.expect.iter().filter(|one| one.place == *place);
        let mut values = expected.map(|one| one.value.as_str());
        let key = &result.message.key;
        Some(match place {
            IdPlace::Key => values.any(|value| key == value || key.is_empty() && value == ABSENT),
            IdPlace::Header(name) if result.headers(name).next().is_none() => {
                values.any(|value| value == ABSENT)
            }
            IdPlace::Header(name) => {
                values.any(|value| result.headers(name).any(|text| text == value.as_bytes()))
            }
            IdPlace::Body(path) if path.is_empty() => {
                let body = String::from_utf8_lossy(&result.message.payload);
                values.any(|value| body.contains(value))
            }
            IdPlace::Body(path) => {
                // In a batch, an item speaks only for its own id.
                let (start, depth) = match item {
                    Some(item) if path.starts_with(item.array) => (item.value, item.array.len()),
                    _ => (result.body()?, 0),
                };
                let mut all_fit = None;
                walk(start, path, depth, None, &mut |field, _| {
                    let fits = values.clone().any(|value| is_equal(field, value));
                    all_fit = Some(all_fit.unwrap_or(true) && fits);
                });
                all_fit == Some(true)
            }
        })
    }

    /// Whether the id should be in a field, and the body has no JSON.
    pub(crate) fn cannot_reach_id(self, result: &Message) -> bool {
        matches!(self.place, IdPlace::Body(path) if !path.is_empty()) && json_in(&result.payload).is_none()
    }
}

/// Where a message has one of our ids. All numbers so far are below `end`.
pub(crate) fn locate(ids: Ids, message: &Message, end: u64) -> Option<IdPlace> {
    let is_in_body = has_id(ids, &message.payload, end);
    if is_in_body
        && let Some((_, body)) = json_in(&message.payload)
        && let Some(path) = path_within(ids, &body, end).filter(|path| !path.is_empty())
    {
        return Some(IdPlace::Body(path));
    }
    for (name, value) in &message.headers {
        let name = String::from_utf8_lossy(name);
        if has_id(ids, value, end) && is_name_of_header(&name) {
            return Some(IdPlace::Header(name.into_owned()));
        }
    }
    if has_id(ids, &message.key, end) {
        return Some(IdPlace::Key);
    }
    if is_in_body { Some(IdPlace::Body(Vec::new())) } else { None }
}

/// Whether `text` has the id of a message whose number is below `end`.
fn has_id(ids: Ids, text: &[u8], end: u64) -> bool {
    let mut has_id = false;
    ids.find_all(text, end, &mut |_| has_id = true);
    has_id
}

/// It names no index, so that it fits every item of a batch. It ends before a name that may be a value, since it goes into
/// the record.
fn path_within(ids: Ids, value: &Value, end: u64) -> Option<Vec<String>> {
    match value {
        Value::Object(fields) => {
            for (name, inner) in fields {
                let Some(mut path) = path_within(ids, inner, end) else { continue };
                if is_name_of_field(fields, name) {
                    path.insert(0, name.clone());
                } else {
                    path.clear();
                }
                return Some(path);
            }
            None
        }
        Value::Array(items) => items.iter().find_map(|inner| path_within(ids, inner, end)),
        scalar => {
            let mut path = None;
            ids.find_in_json(scalar, end, &mut |_| path = Some(Vec::new()));
            path
        }
    }
}

/// Whether a message has this header or field. A key or a whole body may hold anything, so those prove nothing.
pub(super) fn has_value_at(message: &Message, place: &IdPlace) -> bool {
    let parsed = Parsed::new(message);
    match place {
        IdPlace::Header(name) => parsed.headers(name).next().is_some(),
        IdPlace::Body(path) if let (Some(body), false) = (parsed.body(), path.is_empty()) => {
            let mut has_value = false;
            walk(body, path, 0, None, &mut |field, _| has_value |= !field.is_null());
            has_value
        }
        IdPlace::Key | IdPlace::Body(_) => false,
    }
}

/// Returns the first text or number at a `path` into the JSON of `body`, or without a path the whole body.
pub(super) fn text_at(body: Bytes, path: &[String]) -> Option<Bytes> {
    if path.is_empty() {
        // A body may be one text of JSON.
        return Some(serde_json::from_slice::<String>(&body).map_or(body, Bytes::from));
    }
    let (_, json) = json_in(&body)?;
    let mut found = None;
    walk(&json, path, 0, None, &mut |field, _| match field {
        Value::String(text) if found.is_none() => found = Some(text.clone().into()),
        Value::Number(number) if found.is_none() => found = Some(number.to_string().into()),
        _ => {}
    });
    found
}

/// Visits the fields at `path`, of which `depth` steps are taken. A name that meets an array goes into each of its items.
/// A field that is not there is `null`.
fn walk<'a>(
    value: &'a Value,
    path: &'a [String],
    depth: usize,
    item: Option<Item<'a>>,
    visit: &mut dyn FnMut(&'a Value, Option<Item<'a>>),
) {
    let Some(step) = path.get(depth) else { return visit(value, item) };
    let inner = match (value, step.parse::<usize>()) {
        (Value::Array(items), Ok(index)) => items.get(index),
        (Value::Array(items), Err(_)) => {
            for value in items {
                walk(value, path, depth, Some(Item { array: &path[..depth], value }), visit);
            }
            return;
        }
        _ => value.get(step),
    };
    walk(inner.unwrap_or(&Value::Null), path, depth + 1, item, visit);
}

/// A text is given without its quotes, and any other value as JSON.
fn is_equal(field: &Value, wanted: &str) -> bool {
    match field {
        Value::String(text) => text == wanted,
        Value::Number(number) => number.as_f64() == wanted.parse().ok(),
        other => serde_json::from_str::<Value>(wanted).is_ok_and(|wanted| wanted == *other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: Ids = Ids::starting_at(1_234_567_890_123_450, 2);

    /// `#7` in the body stands for the id of message 7. An unexpected result gives the number plus 100, and an unreadable
    /// one plus 200.
    fn find(body: &str, place: &str, expect: &[&str]) -> Vec<u64> {
        find_in(&Message::new(body.replace('#', "123456789012345")), place, expect)
    }

    fn find_in(result: &Message, place: &str, expect: &[&str]) -> Vec<u64> {
        let expect = Vec::from_iter(expect.iter().map(|text| text.parse().unwrap()));
        let mut found = Vec::new();
        Matcher { ids: Sought::Own(IDS), place: &place.parse().unwrap(), expect: &expect }
            .find(result, 10, &mut found);
        let mark = |fit| match fit {
            Fit::Expected => 0,
            Fit::Unexpected => 100,
            Fit::Unreadable => 200,
        };
        found.iter().map(|one| one.number + mark(one.fit)).collect()
    }

    #[test]
    fn an_id_is_found_as_text_as_a_number_as_a_uuid_and_within_other_text() {
        let uuid = crate::profile::uuid_of(1_234_567_890_123_457);
        let uuids = [format!("\"task-{uuid}\""), format!("\"{:X}\"", uuid.simple())];
        let fields = ["\"#7\"", "#7", "1.234567890123457e15", "\"INV-2026-00#7\"", &uuids[0], &uuids[1]];
        for field in fields {
            assert_eq!(find(&format!("{{\"a\":[{{\"b\":{field}}}]}}"), "body.a.0.b", &[]), [7], "{field}");
        }
    }

    #[test]
    fn an_id_of_another_run_or_in_another_place_is_no_match() {
        for body in [r#"{"a":1234567890123460}"#, r#"{"a":1234567890123449}"#, r#"{"a":1,"b":#7}"#] {
            assert!(find(body, "body.a", &[]).is_empty(), "{body}");
        }
        assert_eq!(find("\u{8}#7", "body", &[]), [7]);
    }

    #[test]
    fn json_is_read_behind_a_binary_prefix_and_a_body_without_any_is_our_limit() {
        for prefix in ["\0\0\0\0\x07", "\0\0\0\0{", "\u{feff}"] {
            let body = format!(r#"{prefix}{{"id":#1,"status":"ok"}}"#);
            assert_eq!(find(&body, "body.id", &["body.status=ok"]), [1], "{prefix:?}");
            assert_eq!(find(&body, "body", &["body.status=failed"]), [101], "{prefix:?}");
        }
        assert_eq!(find("\u{8}#7", "body.id", &[]), [207]);
        assert_eq!(find("\u{8}#7", "body", &["body.status=ok"]), [207]);
        assert_eq!(find("\u{8}#7", "body", &["body.status=ok", "header.kind=bill"]), [107]);
    }

    #[test]
    fn null_expects_a_header_to_be_absent() {
        let mut result = Message::new("1234567890123457");
        assert_eq!(find_in(&result, "body", &["header.error=null"]), [7]);
        result.headers.push(("Error".into(), "timeout".into()));
        assert_eq!(find_in(&result, "body", &["header.error=null"]), [107]);
    }

    #[test]
    fn a_batch_is_shown_without_the_items_of_others() {
        let matcher = Matcher { ids: Sought::Own(IDS), place: &IdPlace::Body(Vec::new()), expect: &[] };
        let batch = Message::new(r#"{"items":[{"id":7,"name":"Ada"},{"id":1234567890123452}],"tags":[1,2]}"#);
        assert_eq!(
            matcher.without_others(2, &batch).payload,
            r#"{"items":[{"id":1234567890123452}],"tags":[1,2]}"#
        );
    }

    #[test]
    fn every_id_of_a_batch_counts_once() {
        for place in ["body", "body.orders"] {
            assert_eq!(find(r##"{"orders":[#2,"#1",#2]}"##, place, &[]), [1, 2]);
        }
        assert_eq!(find(r##"{"orders":{"#3":1,"#4":2}}"##, "body.orders", &[]), [3, 4]);
        assert_eq!(find(r#"[{"id":#1,"parent":#5},{"id":#2}]"#, "body.id", &[]), [1, 2]);
    }

    #[test]
    fn only_a_result_with_the_expected_values_counts() {
        let body = r#"{"id":#1,"status":"SUCCESS","code":200.0,"ok":true}"#;
        for expect in [
            &["body.status=SUCCESS", "body.code=200", "body.ok=true"][..],
            &["body.status=SKIPPED", "body.status=SUCCESS"],
            &["body=SUCC"],
        ] {
            assert_eq!(find(body, "body.id", expect), [1], "{expect:?}");
        }
        for expect in
            [&["body.status=SUCC"][..], &["body.state=SUCCESS"], &["body.ok=true", "header.ok=true"]]
        {
            assert_eq!(find(body, "body.id", expect), [101], "{expect:?}");
        }
    }

    #[test]
    fn an_item_of_a_batch_speaks_only_for_its_own_id() {
        let body = r#"{"kind":"bill","items":[{"id":#1,"ok":true},{"id":#2,"ok":false},{"id":#3}]}"#;
        let parts = r#"{"id":#1,"parts":[{"ok":true},{"error":1}]}"#;
        assert_eq!(find(parts, "body.id", &["body.parts.ok=true"]), [101]);
        for place in ["body.items.id", "body.items"] {
            assert_eq!(find(body, place, &["body.items.ok=true", "body.kind=bill"]), [1, 102, 103]);
            let matcher = Matcher { ids: Sought::Own(IDS), place: &place.parse().unwrap(), expect: &[] };
            let part = matcher.part_for(2, &Message::new(body.replace('#', "123456789012345")));
            assert_eq!(part.payload, r#"{"id":1234567890123452,"ok":false}"#);
        }
    }

    #[test]
    fn only_the_places_with_another_value_are_unmet() {
        let expect: [Expectation; 3] =
            ["body.kind=bill", "body.status=OK", "body.status=SKIPPED"].map(|text| text.parse().unwrap());
        let matcher = Matcher { ids: Sought::Own(IDS), place: &IdPlace::Body(Vec::new()), expect: &expect };
        let result = Message::new(r#"{"id":1234567890123452,"kind":"bill","status":"FAILED"}"#);
        assert_eq!(matcher.unmet_places(2, &result), ["body.status"]);
    }

    #[test]
    fn the_place_of_an_id_is_named_as_the_flag_wants_it() {
        let locate = |result: Message| locate(IDS, &result, 10).map(|place| place.to_string());
        let id = "1234567890123457";
        assert_eq!(
            locate(Message::new(format!("{{\"orders\":[{{\"id\":{id}}}]}}"))).unwrap(),
            "body.orders.id"
        );
        let by_customer = format!(r#"{{"bills":{{"ada@example.org":{{"id":{id}}}}}}}"#);
        assert_eq!(locate(Message::new(by_customer)).unwrap(), "body.bills");
        assert_eq!(locate(Message::new("{}").with_key(id)).unwrap(), "key");
        let with_header = Message { headers: vec![("Order".into(), id.into())], ..Message::new("{}") };
        assert_eq!(find_in(&with_header, "header.order", &[]), [7]);
        assert_eq!(locate(with_header).unwrap(), "header.Order");
        assert_eq!(locate(Message::new("{}")), None);
    }
}
