//! Another tool's load description, in YAML or JSON. Its errors and remarks name the line and the key.

use std::cell::RefCell;

use self::tree::{Entries, Node, Value};
use queuebench_messages::spelling::did_you_mean;

use super::import::Import;
use super::{Profile, ProfileError};

mod json;
mod tree;
mod yaml;

/// A key that begins so is skipped. It may hold a comment, or the anchor of an alias.
const USERS_OWN: &str = "x-";
const WHOLE: &str = "must be a whole number from 0 to 4294967295";

/// A parsed root table, with the remarks collected about its keys.
pub(super) struct Document<'a> {
    origin: &'a str,
    root: Entries,
    remarks: RefCell<Vec<String>>,
}

/// A table of the document. Its messages name keys by their full path.
#[derive(Clone)]
pub(super) struct Mapping<'a> {
    document: &'a Document<'a>,
    /// Empty for the root, which also has no line.
    path: String,
    line: Option<usize>,
    entries: &'a Entries,
}

/// A value in a list.
pub(super) enum Item<'a> {
    One(&'a str),
    Table(Mapping<'a>),
}

impl<'a> Document<'a> {
    pub(super) fn from_yaml(text: &str, origin: &'a str) -> Result<Self, ProfileError> {
        Ok(Self::new(origin, yaml::parse(text, origin, &yaml::YAML)?))
    }

    pub(super) fn from_json(text: &str, origin: &'a str) -> Result<Self, ProfileError> {
        Ok(Self::new(origin, yaml::parse(&json::to_yaml(text), origin, &yaml::JSON)?))
    }

    fn new(origin: &'a str, root: Entries) -> Self {
        Self { origin, root, remarks: RefCell::default() }
    }

    pub(super) fn root(&self) -> Mapping<'_> {
        Mapping { document: self, path: String::new(), line: None, entries: &self.root }
    }

    /// Ends the import with the `profile` that was read from the document.
    pub(super) fn finish(self, profile: Profile) -> Import {
        Import { profile, remarks: self.remarks.into_inner() }
    }
}

impl<'a> Mapping<'a> {
    pub(super) fn keys(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.entries.keys().map(String::as_str)
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.entries.contains_key(key)
    }

    /// Builds an error about `key` that names the key's line, or the table's line if the key is missing. `message`
    /// continues a sentence that begins with the key.
    pub(super) fn about(&self, key: &str, message: &str) -> ProfileError {
        let message = format!("`{}` {message}", self.path_of(key));
        match self.entries.get(key).map(|node| node.line).or(self.line) {
            Some(line) => ProfileError::at(self.document.origin, line, message),
            None => ProfileError::without_line(self.document.origin, message),
        }
    }

    /// Records a remark about a key. What would change the load or its verdict is an error instead.
    pub(super) fn remark(&self, key: &str, message: &str) {
        self.document.remarks.borrow_mut().push(self.about(key, message).to_string());
    }

    /// Refuses a key that is not in `known`, since a misspelt one would leave another load or fewer gates.
    pub(super) fn refuse_unknown(&self, known: &[&str]) -> Result<(), ProfileError> {
        let Some(key) = self.keys().find(|key| !known.contains(key) && !key.starts_with(USERS_OWN)) else {
            return Ok(());
        };
        let hint = did_you_mean(key, known.iter().copied());
        Err(self
            .about(key, &format!("is unknown{hint}; take it out, or put `{USERS_OWN}` before it to skip it")))
    }

    /// Records one remark that lists which of the keys in `idle` this table has, and says that they have no effect.
    pub(super) fn remark_no_effect(&self, idle: &[&str]) {
        let mut given = self.keys().filter(|key| idle.contains(key));
        let Some(first) = given.next() else { return };
        let others: Vec<_> = given.map(|key| format!("`{key}`")).collect();
        let others = match &others[..] {
            [] => String::new(),
            others => format!("; the same goes for {}", others.join(", ")),
        };
        self.remark(first, &format!("has no effect here{others}"));
    }

    /// Returns the single value under `key`, or `None` if the key is missing. A list or a table there is an error.
    pub(super) fn text(&self, key: &str) -> Result<Option<&'a str>, ProfileError> {
        match self.entries.get(key).map(|node| &node.value) {
            None => Ok(None),
            Some(Value::One(text)) => Ok(Some(text)),
            Some(Value::Many(_) | Value::Table(_)) => Err(self.about(key, "must be a single value")),
        }
    }

    /// Returns the table under `key`, or `None` if the key is missing. Any other value there is an error.
    pub(super) fn table(&self, key: &str) -> Result<Option<Mapping<'a>>, ProfileError> {
        match self.entries.get(key) {
            None => Ok(None),
            Some(Node { line, value: Value::Table(entries) }) => {
                Ok(Some(self.inner(self.path_of(key), *line, entries)))
            }
            Some(_) => Err(self.about(key, "must be a table of keys and values")),
        }
    }

    /// The items of a list. A missing key is an empty list, and a single value is a list of one.
    pub(super) fn items(&self, key: &str) -> Result<Vec<Item<'a>>, ProfileError> {
        let Some(node) = self.entries.get(key) else { return Ok(Vec::new()) };
        let nodes = if let Value::Many(nodes) = &node.value { nodes } else { std::slice::from_ref(node) };
        let mut items = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            items.push(match &node.value {
                Value::One(text) => Item::One(text),
                Value::Table(entries) => {
                    Item::Table(self.inner(format!("{}[{index}]", self.path_of(key)), node.line, entries))
                }
                Value::Many(_) => return Err(self.about(key, "must not contain lists")),
            });
        }
        Ok(items)
    }

    /// Reads a whole number, or returns `None` if the key is missing. As in the other tools, `100.0` and `1e3` are
    /// whole.
    pub(super) fn number(&self, key: &str) -> Result<Option<u32>, ProfileError> {
        let Some(number) = self.float(key, WHOLE)? else { return Ok(None) };
        if number.fract() != 0.0 || !(0.0..=f64::from(u32::MAX)).contains(&number) {
            return Err(self.about(key, WHOLE));
        }
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "whole and in range")]
        let whole = number as u32;
        Ok(Some(whole))
    }

    /// Reads a number from 0 to 1, or returns `None` if the key is missing.
    pub(super) fn share(&self, key: &str) -> Result<Option<f64>, ProfileError> {
        let wants = "must be a number from 0 to 1";
        match self.float(key, wants)? {
            Some(share) if !(0.0..=1.0).contains(&share) => Err(self.about(key, wants)),
            share => Ok(share),
        }
    }

    /// Reads a boolean. A missing key is false.
    pub(super) fn flag(&self, key: &str) -> Result<bool, ProfileError> {
        // Accept any case, and the yes/no and on/off of older YAML.
        match self.text(key)?.map(str::to_ascii_lowercase).as_deref() {
            None | Some("false" | "no" | "off") => Ok(false),
            Some("true" | "yes" | "on") => Ok(true),
            Some(_) => Err(self.about(key, "must be true or false")),
        }
    }

    /// Reads any number, or returns `None` if the key is missing. `wants` is the error's text if the value is no
    /// number.
    fn float(&self, key: &str, wants: &str) -> Result<Option<f64>, ProfileError> {
        let Some(text) = self.text(key)? else { return Ok(None) };
        // YAML lets digits be grouped: 1_000_000.
        text.replace('_', "").parse().map(Some).map_err(|_| self.about(key, wants))
    }

    fn path_of(&self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }

    fn inner(&self, path: String, line: usize, entries: &'a Entries) -> Self {
        Self { document: self.document, path, line: Some(line), entries }
    }
}
