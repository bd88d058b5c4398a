//! What the server tells of its streams, and the ways that a message takes through them.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::service::matches;

/// Streams that source each other could rename a subject without end.
const STEPS_MAX: usize = 1_024;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Stream {
    pub(super) config: Settings,
    pub(super) state: State,
    pub(super) mirror: Option<MirrorState>,
}

/// A limit below 1 is none.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Settings {
    pub(super) name: String,
    pub(super) subjects: Vec<String>,
    pub(super) discard: String,
    pub(super) discard_new_per_subject: bool,
    pub(super) max_msgs: i64,
    pub(super) max_msgs_per_subject: i64,
    pub(super) max_bytes: i64,
    /// In nanoseconds.
    pub(super) max_age: u64,
    pub(super) max_msg_size: i64,
    pub(super) sealed: bool,
    pub(super) mirror: Option<Source>,
    pub(super) sources: Vec<Source>,
    subject_transform: Option<Transform>,
    republish: Option<Transform>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct State {
    pub(super) messages: u64,
    pub(super) bytes: u64,
    pub(super) last_seq: u64,
}

/// How far a consumer has come in its stream.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Progress {
    pub(super) num_pending: u64,
    pub(super) num_ack_pending: u64,
    /// It has acknowledged all of its messages up to here.
    pub(super) ack_floor: Position,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Position {
    pub(super) stream_seq: u64,
}

#[derive(Debug, Deserialize)]
pub(super) struct MirrorState {
    pub(super) error: Option<ApiError>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ApiError {
    pub(super) description: String,
}

/// A stream that another one copies.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Source {
    pub(super) name: String,
    /// Present if it is in another account or domain.
    pub(super) external: Option<serde::de::IgnoredAny>,
    filter_subject: String,
    subject_transforms: Vec<Transform>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Transform {
    src: String,
    dest: String,
}

/// A stream sends out a copy of a message. Both subjects may be patterns.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Republished {
    pub(super) stream: String,
    pub(super) stored_as: String,
    pub(super) sent_as: String,
}

/// Whether some subject fits both patterns.
pub(super) fn overlap(one: &str, other: &str) -> bool {
    let mut others = other.split('.');
    for word in one.split('.') {
        match (word, others.next()) {
            (_, None) => return false,
            (">", _) | (_, Some(">")) => return true,
            ("*", _) | (_, Some("*")) => {}
            (word, Some(other)) if word == other => {}
            _ => return false,
        }
    }
    others.next().is_none()
}

impl Transform {
    /// What it makes of a subject; `None` unless it takes that. A function that we do not compute becomes a wildcard.
    fn apply(&self, subject: &str) -> Option<String> {
        let source = if self.src.is_empty() { ">" } else { &self.src };
        if !overlap(source, subject) {
            return None;
        }
        if self.dest.is_empty() {
            return Some(subject.to_owned());
        }
        let words: Vec<&str> = subject.split('.').collect();
        // The subject may itself end in `>`, and be shorter than the source.
        let word = |at: usize| words.get(at).copied().filter(|word| *word != ">").unwrap_or("*");
        let stars = source.split('.').enumerate().filter(|(_, part)| *part == "*");
        let stars: Vec<&str> = stars.map(|(at, _)| word(at)).collect();
        let rest = words.get(source.split('.').count() - 1..).filter(|rest| !rest.is_empty());

        let mut result = Vec::new();
        for part in self.dest.split('.') {
            let function = part.replace(' ', "").to_lowercase();
            let star = function.strip_prefix("{{wildcard(").and_then(|call| call.strip_suffix(")}}"));
            if let Some(number) = star.or(part.strip_prefix('$')).and_then(|text| text.parse::<usize>().ok())
            {
                result.push(number.checked_sub(1).and_then(|at| stars.get(at).copied()).unwrap_or("*"));
            } else if part == ">" {
                result.extend(rest.unwrap_or(&[">"]));
            } else if function.starts_with("{{split") || function.starts_with("{{slice") {
                // These make several words of one.
                result.push(">");
                break;
            } else {
                result.push(if function.starts_with("{{") { "*" } else { part });
            }
        }
        Some(result.join("."))
    }
}

impl Source {
    /// The subject that a message has in the copy; `None` if the copy leaves it out.
    pub(super) fn takes(&self, subject: &str) -> Option<String> {
        if self.subject_transforms.is_empty() {
            return Transform { src: self.filter_subject.clone(), dest: String::new() }.apply(subject);
        }
        self.subject_transforms.iter().find_map(|transform| transform.apply(subject))
    }
}

impl Settings {
    pub(super) fn stores(&self, subject: &str) -> bool {
        self.subjects.iter().any(|pattern| overlap(pattern, subject))
    }

    /// Whether all its messages are published to subjects of this pattern.
    pub(super) fn stores_only(&self, pattern: &str) -> bool {
        // To `matches`, a `>` is one word.
        let is_covered = |subject: &String| {
            matches(pattern, subject) && (pattern.ends_with('>') || !subject.ends_with('>'))
        };
        self.sources.is_empty() && self.subjects.iter().all(is_covered)
    }

    /// The subject under which it stores a message.
    pub(super) fn renames(&self, subject: &str) -> String {
        let renamed = self.subject_transform.as_ref().and_then(|transform| transform.apply(subject));
        renamed.unwrap_or_else(|| subject.to_owned())
    }
}

/// All copies that the streams send out of a message to `subject`, also after they have copied it from each other.
pub(super) fn republished(streams: &[Stream], subject: &str) -> Vec<Republished> {
    let all = || streams.iter().map(|stream| &stream.config);
    let takers = |subject: &str| -> Vec<(&Settings, String)> {
        all().filter(|stream| stream.stores(subject)).map(|stream| (stream, subject.to_owned())).collect()
    };
    let mut copies = Vec::new();
    let mut arrivals = takers(subject);
    let mut seen = BTreeSet::new();
    while seen.len() < STEPS_MAX
        && let Some((stream, subject)) = arrivals.pop()
    {
        let stored_as = stream.renames(&subject);
        if !seen.insert((&stream.name, stored_as.clone())) {
            continue;
        }
        for other in all() {
            let sources =
                other.sources.iter().chain(&other.mirror).filter(|source| source.name == stream.name);
            arrivals.extend(sources.filter_map(|source| Some((other, source.takes(&stored_as)?))));
        }
        if let Some(sent_as) = stream.republish.as_ref().and_then(|transform| transform.apply(&stored_as)) {
            arrivals.extend(takers(&sent_as));
            copies.push(Republished { stream: stream.name.clone(), stored_as, sent_as });
        }
    }
    copies
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_transform_renames_a_subject_as_the_server_does() {
        let apply =
            |src: &str, dest: &str| Transform { src: src.into(), dest: dest.into() }.apply("shop.eu.new");
        for (src, dest, renamed) in [
            ("", "events.>", "events.shop.eu.new"),
            ("shop.>", "events.>", "events.eu.new"),
            ("shop.*.*", "$2.{{ Wildcard(1) }}", "new.eu"),
            ("shop.*.>", "p.{{partition(3,1)}}.>", "p.*.new"),
            ("shop.*.new", "s.{{splitfromleft(1,1)}}.x", "s.>"),
            ("shop.eu.new", "", "shop.eu.new"),
        ] {
            assert_eq!(apply(src, dest).as_deref(), Some(renamed), "{src} to {dest}");
        }
        assert_eq!(apply("shop.us.>", "events.>"), None);
    }

    #[test]
    fn copies_are_followed_through_sources_and_through_streams_that_store_them() {
        let streams = [
            json!({ "name": "IN", "subjects": ["orders", "bills"], "republish": { "src": ">", "dest": "a.>" } }),
            json!({ "name": "LOG", "subjects": ["a.>"], "republish": { "src": "a.>", "dest": "b.>" } }),
            json!({ "name": "ALL", "sources": [{ "name": "IN" }, { "name": "ALL" }], "republish": { "dest": "c.>" } }),
            json!({ "name": "BILLS", "mirror": { "name": "IN", "filter_subject": "bills" }, "republish": { "dest": "d.>" } }),
        ];
        let streams = streams.map(|config| serde_json::from_value(json!({ "config": config })).unwrap());
        let mut sent: Vec<_> = republished(&streams, "orders").into_iter().map(|copy| copy.sent_as).collect();
        sent.sort();
        assert_eq!(sent, ["a.orders", "b.orders", "c.orders"]);
    }
}
