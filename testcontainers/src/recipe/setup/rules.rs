//! Decides which of a user's settings a started server may get.
//!
//! No list of dangerous keys can be complete, since every release adds keys. But a host, a path or a command is always
//! text. So a file's text values pass only under keys that are known to be harmless. The lists of keys that stay ours
//! catch what a number or a switch can do, such as opening a port.

/// Why a setting does not reach the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    Address,
    Path,
    Login,
    Peer,
    /// The run or its client relies on its own value.
    Run,
    /// Commands, modules and plugins. Like `Text`, these pass if `server_settings` names them.
    Program,
    Text,
    /// The server's log is a file of the run. These too pass if `server_settings` names them.
    MessagesInLog,
    /// It belongs with a setting that is left out.
    Incomplete,
    Variable,
    Unreadable,
}

impl Reason {
    pub(crate) fn words(self) -> &'static str {
        match self {
            Self::Address => "addresses and names",
            Self::Path => "paths and logs",
            Self::Login => "log-ins and encryption",
            Self::Peer => "peers and replication",
            Self::Run => "settings that the run relies on",
            Self::Program => "commands and plugins",
            Self::Text => "text that may name a host or a path",
            Self::MessagesInLog => "logs that would have the messages",
            Self::Incomplete => "settings that belong with one of those",
            Self::Variable => "names in capitals, taken for variables",
            Self::Unreadable => "includes that cannot be read",
        }
    }
}

/// Words that give a key away on any server, wherever they stand in it.
const WORDS: [(Reason, &str); 4] = [
    (
        Reason::Login,
        "acl auth cert cookie credentials jaas pass passphrase password sasl secret ssl tls token user username users",
    ),
    (Reason::Path, "dir directories directory dirs filename location logfile path pidfile syslog"),
    (
        Reason::Address,
        "addr address addresses advertise advertised bind host hostname interface ip listen listener listeners port \
         uri url urls",
    ),
    (Reason::Program, "command libraries library loadmodule provider"),
];

/// One server's keys. A list has spaces between its patterns, and a pattern may begin or end with `*`.
pub(crate) struct Rules {
    /// These pass with any words as their value, whatever the other lists say.
    pub(crate) harmless: &'static str,
    pub(crate) withheld: &'static [(Reason, &'static str)],
}

impl Rules {
    /// What speaks against a setting, if anything. The key is in lower case.
    pub(crate) fn objection(&self, key: &str, value: &str) -> Option<Reason> {
        if is_listed(self.harmless, key) {
            let is_words = value.chars().all(|c| c.is_ascii_alphanumeric() || " _-.,%".contains(c));
            return (!is_words).then_some(Reason::Text);
        }
        let listed = self.withheld.iter().find(|(_, list)| is_listed(list, key));
        let by_word =
            WORDS.iter().find(|(_, list)| key.split(['.', '-', '_']).any(|word| is_listed(list, word)));
        match (listed, by_word) {
            // A plugin's port or password stays ours too.
            (Some((Reason::Program, _)) | None, Some((reason, _))) | (Some((reason, _)), _) => Some(*reason),
            (None, None) => (!is_plain(value)).then_some(Reason::Text),
        }
    }

    /// Whether a key that is not harmless is a slip of the finger away from one that is.
    pub(crate) fn resembles_harmless(&self, key: &str) -> bool {
        let slips = if key.len() < 12 { 1 } else { 2 };
        self.harmless.split_whitespace().any(|known| (1..=slips).contains(&strsim::osa_distance(key, known)))
    }
}

pub(crate) fn is_listed(list: &str, key: &str) -> bool {
    list.split_whitespace().any(|pattern| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(_), Some(_)) => key.contains(pattern.trim_matches('*')),
        (Some(end), None) => key.ends_with(end),
        (None, Some(start)) => key.starts_with(start),
        (None, None) => key == pattern,
    })
}

/// Whether a key can be written into any server's file as one word.
pub(crate) fn is_key(key: &str) -> bool {
    key.len() <= 200
        && key.starts_with(|c: char| c.is_ascii_alphabetic())
        && key.split('.').all(|part| !part.is_empty())
        && key.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

/// Whether a value is one word, like `always` or `allkeys-lru`.
pub(crate) fn is_word(value: &str) -> bool {
    !value.is_empty() && value.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c))
}

/// Whether a value is a number, a size, a span or a switch.
pub(crate) fn is_plain(value: &str) -> bool {
    const UNITS: &str = "% b k kb ki kib m mb mi mib g gb gi gib t tb ti tib ns us ms s min h d";
    let value = value.to_ascii_lowercase();
    if is_listed("true false yes no on off", &value) {
        return true;
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut rest = value.strip_prefix('-').unwrap_or(&value);
    // A span may have several parts, as `1m30s` does.
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
        let (unit, next) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        if number.parse::<f64>().is_err() || !unit.is_empty() && !is_listed(UNITS, unit.trim_start()) {
            return false;
        }
        if next.is_empty() {
            return true;
        }
        rest = next;
    }
}
