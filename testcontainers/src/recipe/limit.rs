//! Finds out whether a server reached a limit of its own: one that a setting decides, and not the machine.

use std::collections::BTreeMap;

/// Further lines repeat the first ones.
const LINES_MAX: usize = 2;
/// Kafka gives the reason at the end of a long line.
const LINE_CHARS: usize = 480;

/// How a server tells that it has reached one of its limits.
pub(crate) struct Limit {
    /// Like `its limit on memory`.
    pub(crate) what: &'static str,
    /// In lower case. A line of its log, an error that it answers or a counter that grew has one of these.
    pub(crate) signs: &'static [&'static str],
    /// The beginnings of the keys that set it, or after a `*` their ends. The first is its usual name.
    pub(crate) keys: &'static [&'static str],
    pub(crate) effect: Effect,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The server refuses or holds back clients.
    Refuses,
    /// The same, and it has no more of something that all its clients share.
    IsFull,
    /// As `Refuses`, but a fault gives the same signs. So they count only without one, and only if a setting gives the limit.
    RefusesWithoutReason {
        /// A key and a value with which the queue reports that this limit is not its own.
        unless: Option<(&'static str, &'static str)>,
    },
    /// The server refuses clients. Without a setting the limit follows from the free space on the disk.
    GuardsDisk,
    /// The server drops messages that it has acknowledged.
    Drops,
}

/// A limit that a server has reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReachedLimit {
    /// Like `its limit on memory`.
    pub what: &'static str,
    /// Like `maxmemory = 4mb`. Only the key, if neither the server's configuration nor the queue has its value.
    pub setting: String,
    /// The server's own words.
    pub lines: Vec<String>,
    /// The server drops acknowledged messages at this limit, and does not refuse new ones.
    pub drops_messages: bool,
    /// No setting gives the limit, so it shows that the disk is nearly full.
    pub is_full_disk: bool,
    /// The server has no more connections or memory for any client.
    pub is_full: bool,
}

/// What is known of a server after a trial.
#[derive(Clone, Debug, Default)]
pub struct LimitEvidence {
    /// Lines of its log, its errors and its counters.
    pub said: String,
    /// The settings that it reported to the trial's client, like `topic.retention.ms`.
    pub reported: BTreeMap<String, String>,
    pub had_fault: bool,
}

impl Limit {
    pub(crate) fn find(
        &self,
        LimitEvidence { said, reported, had_fault }: &LimitEvidence,
        configuration: impl Fn() -> Vec<(String, String)>,
    ) -> Option<ReachedLimit> {
        let lower_case = said.to_ascii_lowercase();
        let shows = |text: &str| self.signs.iter().any(|sign| text.contains(sign));
        if !shows(&lower_case) {
            return None;
        }
        let showing = said.lines().zip(lower_case.lines()).filter(|(_, lower_case)| shows(lower_case));
        let printable =
            |line: &str| line.trim().chars().filter(|c| !c.is_control()).take(LINE_CHARS).collect();
        let lines = showing.take(LINES_MAX).map(|(line, _)| printable(line)).collect();

        let mut settings = configuration();
        settings.retain(|(key, _)| self.is_set_by(key));
        let is_configured = !settings.is_empty();
        if let Effect::RefusesWithoutReason { unless } = self.effect {
            let is_ruled_out =
                unless.is_some_and(|(key, value)| values_of(key, reported).any(|it| it == value));
            if *had_fault || !is_configured || is_ruled_out {
                return None;
            }
        }
        self.add_reported(&mut settings, reported);
        let mut named: Vec<_> = settings.iter().map(|(key, value)| format!("{key} = {value}")).collect();
        if named.is_empty() {
            named.push(self.keys[0].to_owned());
        }
        Some(ReachedLimit {
            what: self.what,
            setting: named.join(", "),
            lines,
            drops_messages: self.effect == Effect::Drops,
            is_full_disk: self.effect == Effect::GuardsDisk && !is_configured,
            is_full: self.effect == Effect::IsFull,
        })
    }

    fn is_set_by(&self, key: &str) -> bool {
        let key = key.to_ascii_lowercase();
        self.keys.iter().any(|pattern| match pattern.strip_prefix('*') {
            Some(end) => key.ends_with(end),
            None => key.starts_with(pattern),
        })
    }

    /// Adds what the configuration does not say: a default, or the value of one topic.
    fn add_reported(&self, settings: &mut Vec<(String, String)>, reported: &BTreeMap<String, String>) {
        for &key in self.keys {
            for value in values_of(key, reported) {
                if !settings.iter().any(|(known_key, known_value)| known_key == key || known_value == value) {
                    settings.push((key.to_owned(), value.clone()));
                }
            }
        }
    }
}

/// What is reported under `key`, or under a path that ends with it.
fn values_of<'a>(key: &'a str, reported: &'a BTreeMap<String, String>) -> impl Iterator<Item = &'a String> {
    let is_its_path = move |path: &str| path == key || path.ends_with(&format!(".{key}"));
    reported.iter().filter(move |(path, _)| is_its_path(path)).map(|(_, value)| value)
}
