//! What each server's configuration language implements.

use std::collections::BTreeMap;

use futures_util::future::LocalBoxFuture;
use queuebench_queue::Durability;

use super::rules::{Reason, Rules};
use super::settings::Settings;
use super::values;
use crate::recipe::Endpoint;

/// Not `Debug`, because the value may be a password.
#[derive(Clone)]
pub(crate) struct Setting {
    /// With dots between the names of its blocks.
    pub(crate) key: String,
    /// Without quotes.
    pub(crate) value: String,
    /// The value as the server's file spells it.
    pub(crate) literal: String,
}

pub(crate) enum Item {
    Setting(Setting),
    Include { pattern: String, block: String },
}

impl Item {
    pub(crate) fn setting(key: &str, literal: &str) -> Self {
        Self::Setting(Setting {
            key: key.to_owned(),
            value: unquoted(literal).to_owned(),
            literal: literal.to_owned(),
        })
    }

    pub(crate) fn include(pattern: &str) -> Self {
        Self::Include { pattern: pattern.to_owned(), block: String::new() }
    }
}

/// The server's value of each key that it knows.
pub(crate) type Reported = BTreeMap<String, String>;
pub(crate) type ReadBack<'a> = LocalBoxFuture<'a, Result<Reported, String>>;

pub(crate) trait Dialect: Sync {
    /// What a file should look like, for an error.
    fn syntax(&self) -> &'static str;

    /// Fails with the number of a line.
    fn parse(&self, text: &str) -> Result<Vec<Item>, usize>;

    /// The name of a file that the server reads after the main one, if it lies beside that.
    fn companion(&self) -> Option<&'static str> {
        None
    }

    /// Does what the server does with a whole file, such as filling in variables.
    fn resolve(&self, settings: Vec<Setting>) -> Vec<Setting> {
        settings
    }

    /// Whether a file's key looks like a variable, which may be meant for an include that this machine lacks.
    fn is_variable(&self, _key: &str) -> bool {
        false
    }

    /// The one spelling of a key.
    fn canonical(&self, key: &str) -> String {
        key.to_ascii_lowercase()
    }

    /// What a key sets. Keys with one meaning compete, such as the old and the new name of a setting.
    fn meaning(&self, key: &str) -> String {
        key.to_owned()
    }

    /// Whether the server ranks a file's competing keys itself. Otherwise the last one wins.
    fn ranks_keys(&self) -> bool {
        false
    }

    /// The name that a key shares with those that must be taken or left out with it.
    fn group<'a>(&self, _key: &'a str) -> Option<&'a str> {
        None
    }

    /// Whether this setting makes the server drop acknowledged messages without telling anyone.
    fn drops_silently(&self, _key: &str) -> bool {
        false
    }

    /// Spells a value of `server_settings` for the server's file.
    fn literal(&self, value: &str) -> String {
        value.to_owned()
    }

    fn write(&self, settings: &[Setting]) -> String;

    fn rules(&self) -> &'static Rules;

    fn objection(&self, key: &str, value: &str) -> Option<Reason> {
        self.rules().objection(key, value)
    }

    /// What the list of left-out settings calls a key.
    fn shown<'a>(&self, key: &'a str) -> &'a str {
        key
    }

    /// Our own choices that a team's file replaces even where it is silent, since the team runs the maker's defaults.
    fn our_tuning(&self) -> &'static [&'static str] {
        &[]
    }

    /// The patterns of the keys in our configuration that a stock server lacks, and can run without.
    fn not_stock(&self) -> &'static str {
        ""
    }

    /// The lines that a stock server reads before `settings`, such as an include of the file that its makers' tool writes.
    fn stock_preamble(&self, _settings: &[Setting]) -> String {
        String::new()
    }

    /// The patterns of the keys that only our load relies on, and not the start of the server or its faults.
    fn only_for_load(&self) -> &'static str {
        ""
    }

    /// What an acknowledgement of one server survives, if these settings decide that. `ours` is the class of our own
    /// configuration.
    fn durability(&self, _settings: &Settings, _ours: Durability) -> Option<Durability> {
        None
    }

    /// `None` for a server that does not tell its settings.
    fn read_back<'a>(&self, _server: &'a Endpoint, _keys: &'a [&'a str]) -> Option<ReadBack<'a>> {
        None
    }

    /// Whether the server starts with a key that it does not know. Only `read_back` then finds a misspelt one.
    fn ignores_unknown_keys(&self) -> bool {
        false
    }

    /// Whether `read_back` tells every key that the server knows, also one that it was not given.
    fn reports_every_key(&self) -> bool {
        false
    }

    /// Whether our client sets this key for its sessions, by its class. The server then reports the session's value.
    fn is_set_by_client(&self, _key: &str) -> bool {
        false
    }

    /// Whether later releases have dropped this key, and ignore it.
    fn is_dropped_later(&self, _key: &str) -> bool {
        false
    }

    /// Whether the value that the server reports proves that a setting is not in effect.
    fn differs(&self, asked: &Setting, reported: &str) -> bool {
        values::differ(&asked.value, reported, &[])
    }

    /// Words of the lines in which the server refuses a setting, if other lines would bury those.
    fn complaints(&self) -> &'static [&'static str] {
        &[]
    }

    /// The server's arguments, if it gets its settings that way and not from the file.
    fn arguments(&self, _settings: &[Setting]) -> Option<Vec<String>> {
        None
    }
}

/// Parses each line that is neither blank nor a comment.
pub(crate) fn parse_lines(text: &str, parse: impl Fn(&str) -> Option<Item>) -> Result<Vec<Item>, usize> {
    let lines =
        (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    lines.map(|(number, line)| parse(line).ok_or(number)).collect()
}

pub(crate) fn write_lines(settings: &[Setting], separator: &str) -> String {
    settings.iter().flat_map(|it| [&it.key, separator, &it.literal, "\n"]).collect()
}

/// Cuts a line at the first `#` outside quotes.
pub(crate) fn without_comment(line: &str) -> &str {
    let mut quote = None;
    let begins_comment = |c: char| {
        match quote {
            Some(open) if c == open => quote = None,
            None if c == '\'' || c == '"' => quote = Some(c),
            _ => {}
        }
        c == '#' && quote.is_none()
    };
    line.split(begins_comment).next().unwrap_or_default().trim()
}

pub(crate) fn unquoted(text: &str) -> &str {
    ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(text)
}
