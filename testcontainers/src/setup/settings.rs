//! Lays a user's file and settings over our configuration, and reads them back from the server.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use queuebench_queue::Durability;

use super::ServerSetup;
use super::dialect::{self, Dialect, Item, Setting};
use super::file::Contents;
use super::rules::{Reason, is_key, is_plain};
use crate::{Running, Server, StartError};

const READ_BACK_LIMIT: Duration = Duration::from_secs(30);

/// Why a setup cannot be used.
#[derive(Debug, thiserror::Error)]
#[doc(hidden)]
pub enum SetupError {
    #[error("server_file: {0}")]
    File(String),
    #[error("server_settings: {key:?} {reason}")]
    Setting { key: String, reason: String },
}

/// What a server gets of a user's file and settings.
#[doc(hidden)]
pub struct Settings {
    dialect: &'static dyn Dialect,
    taken: BTreeMap<String, Setting>,
    left_out: BTreeMap<Reason, BTreeSet<String>>,
    pub(super) has_file: bool,
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_set().entries(self.taken.keys()).finish()
    }
}

impl ServerSetup {
    /// Whether it has a file or settings.
    pub fn configures(&self) -> bool {
        self.file.is_some() || !self.settings.is_empty()
    }

    /// Reads the file, and lays the settings over it. `None` if there are neither.
    pub fn settings_for(&self, server: Server) -> Result<Option<Settings>, SetupError> {
        let Some(dialect) = dialect::of(server).filter(|_| self.configures()) else { return Ok(None) };
        let mut all = Settings {
            dialect,
            taken: BTreeMap::new(),
            left_out: BTreeMap::new(),
            has_file: self.file.is_some(),
        };
        if let Some(path) = &self.file {
            all.take_file(Contents::read(dialect, path).map_err(SetupError::File)?);
        }
        for (key, value) in &self.settings {
            all.take(key, value).map_err(|reason| SetupError::Setting { key: key.clone(), reason })?;
        }
        Ok(Some(all))
    }

    /// The settings that could make a server run something.
    pub fn settings_that_need_consent(&self, server: Server) -> impl Iterator<Item = (&String, &String)> {
        // `yes` and `true` are commands too.
        let is_command = move |key: &str| {
            dialect::of(server)
                .is_some_and(|it| it.objection(&it.canonical(key), "yes") == Some(Reason::Program))
        };
        self.settings.iter().filter(move |(key, value)| !is_plain(value) || is_command(key))
    }

    /// Rewrites `text`, which is our own main configuration file.
    pub(crate) fn apply(&self, server: Server, text: &mut String) -> Result<(), StartError> {
        let invalid = |reason| StartError::Option { option: "setup", reason };
        let Some(users) = self.settings_for(server).map_err(|error| invalid(error.to_string()))? else {
            return Ok(());
        };
        let mut all = parse(users.dialect, text).ok_or_else(|| {
            invalid("the data folder's path does not fit into the server's file".to_owned())
        })?;
        let replaced = if users.has_file { users.dialect.our_tuning() } else { &[] };
        all.retain(|ours| !users.taken.contains_key(&ours.key) && !replaced.contains(&ours.key.as_str()));
        all.extend(users.taken.into_values());
        *text = users.dialect.write(&all);
        Ok(())
    }

    /// Replaces the arguments of a server that checks its flags, but not its file.
    pub(crate) fn fit_arguments(
        &self,
        server: Server,
        files: &[(String, String)],
        arguments: &mut Vec<String>,
    ) {
        let dialect = dialect::of(server).filter(|_| self.configures());
        if let Some(flags) = dialect.and_then(|it| it.arguments(&parse(it, &files.first()?.1)?)) {
            *arguments = flags;
        }
    }
}

/// Reads a file that we wrote, which includes no other.
fn parse(dialect: &dyn Dialect, text: &str) -> Option<Vec<Setting>> {
    let setting = |item| if let Item::Setting(setting) = item { Some(setting) } else { None };
    dialect.parse(text).ok()?.into_iter().map(setting).collect()
}

impl Settings {
    fn take_file(&mut self, contents: Contents) {
        for path in &contents.unreadable {
            self.leave_out(Reason::Unreadable, path);
        }
        for setting in self.dialect.resolve(contents.settings) {
            if self.dialect.is_variable(&setting.key) {
                self.leave_out(Reason::Variable, self.dialect.shown(&setting.key));
                continue;
            }
            let key = self.dialect.canonical(&setting.key);
            match self.dialect.objection(&key, &setting.value).or((!is_key(&key)).then_some(Reason::Text)) {
                Some(reason) => {
                    self.taken.remove(&key);
                    self.leave_out(reason, self.dialect.shown(&key));
                }
                None => drop(self.taken.insert(key.clone(), Setting { key, ..setting })),
            }
        }
    }

    fn leave_out(&mut self, reason: Reason, name: &str) {
        self.left_out.entry(reason).or_default().insert(name.escape_debug().to_string());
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
            None | Some(Reason::Text | Reason::Program) => {}
            Some(Reason::Run) => {
                return Err("cannot be set, because the run relies on its own value".to_owned());
            }
            Some(reason) => return Err(format!("cannot be set, because the run chooses {}", reason.words())),
        }
        let literal = self.dialect.literal(value);
        self.taken.insert(key.clone(), Setting { key, value: value.to_owned(), literal });
        Ok(())
    }

    /// A value in lower case.
    pub(super) fn get(&self, key: &str) -> Option<String> {
        Some(self.taken.get(key)?.value.to_ascii_lowercase())
    }

    pub(super) fn is_on(&self, key: &str) -> Option<bool> {
        Some(!["off", "no", "false", "0"].contains(&self.get(key)?.as_str()))
    }

    /// The file's keys that the server does not get, in one line for each reason. It has no values.
    pub fn left_out(&self) -> Vec<String> {
        let line = |(reason, keys): (&Reason, &BTreeSet<String>)| {
            format!("{}: {}", reason.words(), Vec::from_iter(keys.iter().map(String::as_str)).join(", "))
        };
        self.left_out.iter().map(line).collect()
    }

    /// The settings that the server gets, as a file in its own language.
    pub fn to_file(&self) -> String {
        self.dialect.write(&Vec::from_iter(self.taken.values().cloned()))
    }

    /// What an acknowledgement of one server survives, if these settings decide that.
    pub fn durability(&self) -> Option<Durability> {
        self.dialect.durability(self)
    }

    /// Each setting with the value that `server` reports, or else with the one that it accepted. Fails for a key that
    /// the server ignored. `server` is the first of its cluster.
    pub fn read_back<'a>(
        &'a self,
        server: &'a Running,
    ) -> LocalBoxFuture<'a, Result<BTreeMap<String, String>, String>> {
        Box::pin(async move {
            let mut values: BTreeMap<_, _> =
                self.taken.iter().map(|(key, it)| (key.clone(), it.value.clone())).collect();
            let keys: Vec<_> = self.taken.keys().map(String::as_str).collect();
            let Some(asking) = self.dialect.read_back(server, &keys) else { return Ok(values) };
            let answer =
                tokio::time::timeout(READ_BACK_LIMIT, asking).await.unwrap_or(Err("no answer".to_owned()));
            let reported = answer.map_err(|error| format!("its settings cannot be read back: {error}"))?;
            let unknown: Vec<_> = keys.iter().copied().filter(|key| !reported.contains_key(*key)).collect();
            if self.dialect.ignores_unknown_keys() && !unknown.is_empty() {
                return Err(format!(
                    "{} {} has no setting `{}`",
                    server.backend(),
                    server.version(),
                    unknown.join("`, `")
                ));
            }
            values.extend(reported);
            Ok(values)
        })
    }
}
