//! Lays a user's file and settings over our configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use queuebench_queue::Durability;

use super::dialect::{Dialect, Setting};
use super::file::Contents;
use super::rules::{Reason, is_key, is_listed, is_word};
use crate::request::ServerSetup;

/// Why a setup cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error("server_file: {0}")]
    File(String),
    #[error("server_settings: {key:?} {reason}")]
    Setting { key: String, reason: String },
}

/// What a server gets of a user's file and settings.
pub struct Settings {
    pub(crate) dialect: &'static dyn Dialect,
    pub(crate) taken: BTreeMap<String, Setting>,
    /// The keys that were taken for each meaning, so that a long file is not searched again for every line.
    by_meaning: BTreeMap<String, Vec<String>>,
    /// The keys that came from `server_settings`.
    pub(crate) named: BTreeSet<String>,
    /// The file's keys that the server does not get, each with the reason.
    withheld: BTreeMap<String, Reason>,
    /// Those of them that we do not know, and whose value is a word. They may be misspelt.
    pub(crate) unknown_words: BTreeSet<String>,
    /// Includes that cannot be read.
    unreadable: Vec<String>,
    companion: Option<PathBuf>,
    pub(crate) has_file: bool,
    is_for_service: bool,
    /// The version that was asked for, unless it is that of a fork.
    pub(crate) version: Option<String>,
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_set().entries(self.taken.keys()).finish()
    }
}

impl Settings {
    /// Reads the file of `setup`, and lays its settings over it.
    pub(crate) fn read(dialect: &'static dyn Dialect, setup: &ServerSetup) -> Result<Self, SetupError> {
        let mut all = Self {
            dialect,
            taken: BTreeMap::new(),
            by_meaning: BTreeMap::new(),
            named: BTreeSet::new(),
            withheld: BTreeMap::new(),
            unknown_words: BTreeSet::new(),
            unreadable: Vec::new(),
            companion: None,
            has_file: setup.file.is_some(),
            is_for_service: setup.is_for_service,
            version: setup.version.clone().filter(|_| setup.fork.is_none()),
        };
        if let Some(path) = &setup.file {
            all.take_file(Contents::read(dialect, path).map_err(SetupError::File)?);
        }
        for (key, value) in &setup.settings {
            all.take(key, value).map_err(|reason| SetupError::Setting { key: key.clone(), reason })?;
        }
        all.leave_out_incomplete_groups()?;
        Ok(all)
    }

    fn take_file(&mut self, contents: Contents) {
        self.unreadable = contents.unreadable;
        self.companion = contents.companion;
        for setting in self.dialect.resolve(contents.settings) {
            if self.dialect.is_variable(&setting.key) {
                self.withheld.insert(setting.key, Reason::Variable);
                continue;
            }
            let key = self.dialect.canonical(&setting.key);
            if !self.dialect.ranks_keys() {
                self.remove_rivals(&key);
            }
            self.taken.remove(&key);
            self.withheld.remove(&key);
            match self.dialect.objection(&key, &setting.value) {
                None if is_key(&key) => self.insert(Setting { key, ..setting }),
                None => _ = self.withheld.insert(key, Reason::Text),
                Some(reason) => {
                    if reason == Reason::Text && is_key(&key) && is_word(&setting.value) {
                        self.unknown_words.insert(key.clone());
                    }
                    self.withheld.insert(key, reason);
                }
            }
        }
    }

    fn insert(&mut self, setting: Setting) {
        self.by_meaning.entry(self.dialect.meaning(&setting.key)).or_default().push(setting.key.clone());
        self.taken.insert(setting.key.clone(), setting);
    }

    /// Removes the settings that set the same as `key`, under any name.
    fn remove_rivals(&mut self, key: &str) {
        for rival in self.by_meaning.remove(&self.dialect.meaning(key)).unwrap_or_default() {
            self.taken.remove(&rival);
        }
    }

    /// A part of a group means something else without the rest, as a policy's limit does without its pattern.
    fn leave_out_incomplete_groups(&mut self) -> Result<(), SetupError> {
        let dialect = self.dialect;
        let missing: BTreeMap<_, _> = self
            .withheld
            .keys()
            .filter_map(|key| Some((dialect.group(key)?.to_owned(), key.clone())))
            .collect();
        for key in Vec::from_iter(self.taken.keys().cloned()) {
            let Some(other) = dialect.group(&key).and_then(|group| missing.get(group)) else { continue };
            if self.named.contains(&key) {
                let reason = format!(
                    "depends on {other:?}, which queuebench does not take from the file; set that here too"
                );
                return Err(SetupError::Setting { key, reason });
            }
            self.taken.remove(&key);
            self.withheld.insert(key, Reason::Incomplete);
        }
        Ok(())
    }

    /// Refuses what a file's setting is only left out for: a comparison of a setting without effect would mislead.
    fn take(&mut self, key: &str, value: &str) -> Result<(), String> {
        if !is_key(key) {
            return Err("is no name of a setting; want letters, digits, `.`, `-` and `_`".to_owned());
        }
        if value.contains(char::is_control) {
            return Err("must be one line, without control characters".to_owned());
        }
        let key = self.dialect.canonical(key);
        match self.dialect.objection(&key, value) {
            None | Some(Reason::Text | Reason::Program | Reason::MessagesInLog) => {}
            Some(Reason::Run) if self.is_for_service && is_listed(self.dialect.only_for_load(), &key) => {}
            Some(Reason::Run) => {
                return Err("cannot be set, because the run relies on its own value".to_owned());
            }
            Some(reason) => return Err(format!("cannot be set, because the run chooses {}", reason.words())),
        }
        let meaning = self.dialect.meaning(&key);
        if let Some(other) = self.named.iter().find(|other| self.dialect.meaning(other) == meaning) {
            return Err(format!("sets the same as {other:?}; keep one of them"));
        }
        self.remove_rivals(&key);
        self.withheld.remove(&key);
        self.unknown_words.remove(&key);
        self.named.insert(key.clone());
        let literal = self.dialect.literal(value);
        self.insert(Setting { key, value: value.to_owned(), literal });
        Ok(())
    }

    /// A value in lower case.
    pub(crate) fn get(&self, key: &str) -> Option<String> {
        Some(self.taken.get(key)?.value.to_ascii_lowercase())
    }

    pub(crate) fn is_on(&self, key: &str) -> Option<bool> {
        Some(!["off", "no", "false", "0"].contains(&self.get(key)?.as_str()))
    }

    /// The file's keys that the server does not get, in one line for each reason. It has no values.
    pub fn left_out(&self) -> Vec<String> {
        let mut by_reason = BTreeMap::<Reason, BTreeSet<String>>::new();
        let keys = self.withheld.iter().map(|(key, reason)| (*reason, self.dialect.shown(key)));
        let includes = self.unreadable.iter().map(|path| (Reason::Unreadable, path.as_str()));
        for (reason, name) in keys.chain(includes) {
            by_reason.entry(reason).or_default().insert(name.escape_debug().to_string());
        }
        let line = |(reason, names): (Reason, BTreeSet<String>)| {
            format!("{}: {}", reason.words(), Vec::from_iter(names).join(", "))
        };
        by_reason.into_iter().map(line).collect()
    }

    /// The settings that the server gets, as a file in its own language.
    pub fn to_file(&self) -> String {
        self.dialect.write(&Vec::from_iter(self.taken.values().cloned()))
    }

    /// A key of `server_settings` that a client of the class `volatile` would switch off again.
    pub fn undone_by_volatile_client(&self) -> Option<&str> {
        let is_undone = |key: &&str| self.dialect.is_set_by_client(key) && self.is_on(key) == Some(true);
        self.named.iter().map(String::as_str).find(is_undone)
    }

    /// The settings that make the server drop messages without telling anyone, each like `key = value`.
    pub fn dropping_silently(&self) -> Vec<String> {
        let dropping = self.taken.values().filter(|setting| self.dialect.drops_silently(&setting.key));
        dropping.map(|Setting { key, value, .. }| format!("{key} = {value}")).collect()
    }

    /// A file beside the user's that was read too, because the server would read it.
    pub fn companion(&self) -> Option<&Path> {
        self.companion.as_deref()
    }

    /// What an acknowledgement of one server survives, if these settings decide that. `ours` is the class that the
    /// server would have without them.
    pub fn durability(&self, ours: Durability) -> Option<Durability> {
        self.dialect.durability(self, ours)
    }
}
