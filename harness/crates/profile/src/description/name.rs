//! Reads the words that make a subject without a profile: each backend's name, its other spellings and its presets,
//! with or without a version, and several of those joined by `+`.

use std::str::FromStr;

use queuebench_queue::names::{self, Meaning};

use super::{Backend, SubjectRequest, custom, release};
use crate::profile::{Profile, did_you_mean};

/// A word of `--backends`, or the value of a subject's `backend`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackendName {
    /// Like `nats`, `pgmq`, `nats@2.11.3` or `redis+kafka`.
    pub name: String,
    pub backend: Backend,
}

impl Backend {
    /// The built-in backends, and those that this program added.
    pub(super) fn known() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().chain(custom::all().into_iter().map(|custom| Self::named(custom.name)))
    }
}

impl BackendName {
    /// Every backend, and then every preset. So a user's own backend may have a preset's name.
    pub fn all() -> impl Iterator<Item = Self> {
        let mut all: Vec<Self> = Backend::known().map(Self::from).collect();
        for (name, meaning, backend) in names::all() {
            if matches!(meaning, Meaning::Preset { .. }) {
                all.push(Self { name: name.to_owned(), backend: Backend::named(backend) });
            }
        }
        all.into_iter()
    }

    /// What follows the `@` of a word like `nats@2.11.3`.
    pub fn version(&self) -> Option<&str> {
        // A user's own backend may have `@` in its name, and in a composite it belongs to a child.
        if self.name == self.backend.name() || self.backend.is_composite() {
            return None;
        }
        let (_, version) = self.name.split_once('@')?;
        Some(version)
    }

    /// `nats` for `nats@2.11.3`.
    pub(crate) fn without_version(&self) -> Self {
        match self.name.split_once('@') {
            Some((plain, _)) if self.version().is_some() => {
                Self { name: plain.to_owned(), backend: self.backend }
            }
            _ => self.clone(),
        }
    }

    /// The same kind of subject on this version of its server.
    pub(crate) fn with_version(&self, version: &str) -> Result<Self, String> {
        let version = release::without_v(version);
        release::check_version(self, version)?;
        Ok(Self { name: format!("{}@{version}", self.without_version().name), backend: self.backend })
    }

    /// Reads a word like `redis+kafka`.
    fn composite(word: &str) -> Result<Self, String> {
        let children: Vec<Self> = word.split('+').map(str::parse).collect::<Result<_, _>>()?;
        for child in &children {
            child.backend.check_as_child()?;
        }
        let names: Vec<_> = children.iter().map(|child| child.name.as_str()).collect();
        let backend = Backend::composite_of(children.iter().map(|child| child.backend));
        Ok(Self { name: names.join("+"), backend })
    }

    /// Adds the preset and the version that the word stands for. Fails if `settings` has another version.
    pub(super) fn add_settings(&self, settings: &mut toml::Table) -> Result<(), String> {
        if let Some((key, value)) = self.preset() {
            settings.entry(key).or_insert(value.into());
        }
        let Some(version) = self.version() else { return Ok(()) };
        let replaced = settings.insert(release::VERSION.to_owned(), version.into());
        match replaced {
            Some(other) if other.as_str().map(release::without_v) != Some(version) => {
                Err(format!("is {other}, but `{}` says {version}", self.name))
            }
            _ => Ok(()),
        }
    }

    /// The key and value of the setting that the name stands for.
    pub(super) fn preset(&self) -> Option<(&'static str, &'static str)> {
        let plain = self.without_version().name;
        let (_, meaning, _) =
            names::all().find(|&(name, _, backend)| name == plain && backend == self.backend.name())?;
        match meaning {
            Meaning::Preset { key, value } => Some((key, value)),
            _ => None,
        }
    }

    /// Whether the subject is of this kind, or a pipeline over it.
    pub fn covers(&self, subject: &SubjectRequest) -> bool {
        let names_children = self.backend.is_composite() && self.backend != Backend::Composite;
        if names_children {
            return subject.backend == self.backend;
        }
        let has_backend = subject.backend.name() == self.backend.name()
            || subject.backend.queue_of_pipeline() == Some(self.backend);
        let has_preset = self.preset().is_none_or(|(key, value)| subject.text_setting(key) == Some(value));
        let has_version =
            self.version().is_none_or(|version| subject.text_setting(release::VERSION) == Some(version));
        has_backend && has_preset && has_version
    }
}

impl From<Backend> for BackendName {
    fn from(backend: Backend) -> Self {
        Self { name: backend.name().to_owned(), backend }
    }
}

impl FromStr for Backend {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        let known: Vec<_> = Self::known().map(BackendName::from).collect();
        Ok(find(word, &known)?.backend)
    }
}

impl FromStr for BackendName {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        // They come last, since a user's own backend may be called `program` or `service`.
        let last = [super::program::WITHOUT_SERVER, super::service::WITHOUT_SERVER];
        let known: Vec<_> = Self::all().chain(last.map(Self::from)).collect();
        let unknown = match find(word, &known) {
            Ok(found) => return Ok(found),
            Err(unknown) => unknown,
        };
        if word.contains('+') {
            return Self::composite(word);
        }
        match word.split_once('@') {
            Some((name, version)) => find(name, &known)?.with_version(version),
            None => Err(unknown),
        }
    }
}

/// Finds `word` among the `known` names, in any of its spellings. An error lists them all.
fn find(word: &str, known: &[BackendName]) -> Result<BackendName, String> {
    let lower_case = word.to_ascii_lowercase();
    let canonical = names::canonical(word);
    // The exact name goes first, since a user's own backend may be called `pg`.
    for spelling in [word, &lower_case, &canonical] {
        if let Some(found) = known.iter().find(|known| known.name == spelling) {
            return Ok(found.clone());
        }
    }
    let known: Vec<_> = known.iter().map(|known| known.name.as_str()).collect();
    Err(format!(
        "`{word}` is not a backend{}; the backends are {}",
        hint(&canonical, &known),
        known.join(", ")
    ))
}

/// What the user may have meant by a word that is no backend, in parentheses. It may be empty.
fn hint(word: &str, known: &[&str]) -> String {
    if let Some((_, Meaning::Compatible, backend)) = names::all().find(|(other, ..)| *other == word) {
        return format!(" (`{backend}` speaks its protocol: start it, and give `--at {backend}=HOST:PORT`)");
    }
    if word == "all" {
        let queues = queuebench_queue::QueueConfig::SINGLE.iter().copied();
        let brokers: Vec<_> = queues.filter(|name| !Backend::named(name).is_embedded()).collect();
        return format!(" (for all brokers, list them: {})", brokers.join(","));
    }
    did_you_mean(word, known.iter().copied())
}

/// The profile's table for a subject. `--backends postgres` also finds a `[subjects.PostgreSQL]` that names no backend.
pub(super) fn table_of<'p>(name: &str, profile: &'p Profile) -> Option<&'p toml::Table> {
    if let Some(table) = profile.subjects.get(name) {
        return Some(table);
    }
    for (key, table) in &profile.subjects {
        if !table.contains_key("backend") && key.parse::<BackendName>().is_ok_and(|word| word.name == name) {
            return Some(table);
        }
    }
    None
}
