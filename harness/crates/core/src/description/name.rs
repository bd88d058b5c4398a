//! Reads the words that make a subject without a profile: each backend's name, its other spellings and its presets,
//! with or without a version, and several of those joined by `+`.

use std::str::FromStr;

use queuebench_queue::names::{self, Meaning};

use super::{Backend, SubjectRequest, custom, release};
use crate::profile::{Profile, did_you_mean};

/// A word of `--backends`, or the value of a subject's `backend`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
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
        let presets = names::all().filter(|(_, meaning, _)| matches!(meaning, Meaning::Preset { .. }));
        Backend::known().map(Self::from).chain(
            presets
                .map(|(name, _, backend)| Self { name: name.to_owned(), backend: Backend::named(backend) }),
        )
    }

    pub fn version(&self) -> Option<&str> {
        if self.name == self.backend.name() || self.backend.is_composite() {
            return None;
        }
        let (_, version) = self.name.split_once('@')?;
        Some(version)
    }

    pub fn without_version(&self) -> Self {
        let length = self.name.len() - self.version().map_or(0, |version| version.len() + 1);
        Self { name: self.name[..length].to_owned(), backend: self.backend }
    }

    /// The same kind of subject on this version of its server.
    pub fn with_version(&self, version: &str) -> Result<Self, String> {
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
        if let Some(version) = self.version()
            && let Some(other) = settings.insert(release::VERSION.to_owned(), version.into())
            && other.as_str().map(release::without_v) != Some(version)
        {
            return Err(format!("is {other}, but `{}` says {version}", self.name));
        }
        Ok(())
    }

    /// The key and value of the setting that the name stands for.
    pub(super) fn preset(&self) -> Option<(&'static str, &'static str)> {
        match names::all().find(|&(name, _, backend)| {
            name == self.without_version().name && backend == self.backend.name()
        })? {
            (_, Meaning::Preset { key, value }, _) => Some((key, value)),
            _ => None,
        }
    }

    /// Whether the subject is of this kind, or a pipeline over it.
    pub fn covers(&self, subject: &SubjectRequest) -> bool {
        if self.backend.is_composite() && self.backend != Backend::Composite {
            return subject.backend == self.backend;
        }
        let has = |(key, value)| subject.overrides.get(key).and_then(toml::Value::as_str) == Some(value);
        (subject.backend.name() == self.backend.name() || subject.backend.of_pipeline() == Some(self.backend))
            && self.preset().is_none_or(has)
            && self.version().is_none_or(|version| has((release::VERSION, version)))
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
        find(word, &Self::known().map(BackendName::from).collect::<Vec<_>>()).map(|found| found.backend)
    }
}

impl FromStr for BackendName {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        // They come last, since a user's own backend may be called `program` or `service`.
        let last = [super::program::WITHOUT_SERVER, super::service::WITHOUT_SERVER];
        let known: Vec<_> = Self::all().chain(last.map(Self::from)).collect();
        find(word, &known).or_else(|unknown| {
            if word.contains('+') {
                return Self::composite(word);
            }
            let (name, version) = word.split_once('@').ok_or(unknown)?;
            find(name, &known)?.with_version(version)
        })
    }
}

/// The exact name goes first, since a user's own backend may be called `pg`.
fn find(word: &str, known: &[BackendName]) -> Result<BackendName, String> {
    let spellings = [word.to_owned(), word.to_ascii_lowercase(), names::canonical(word)];
    let found = spellings.iter().find_map(|spelling| known.iter().find(|known| known.name == *spelling));
    found.cloned().ok_or_else(|| {
        let known: Vec<_> = known.iter().map(|known| known.name.as_str()).collect();
        format!(
            "`{word}` is not a backend{}; the backends are {}",
            hint(&spellings[2], &known),
            known.join(", ")
        )
    })
}

fn hint(word: &str, known: &[&str]) -> String {
    match names::all().find(|(other, ..)| *other == word) {
        Some((_, Meaning::Compatible, backend)) => {
            format!(" (`{backend}` speaks its protocol: start it, and give `--at {backend}=HOST:PORT`)")
        }
        _ if word == "all" => {
            let queues = queuebench_queue::QueueConfig::SINGLE.iter().copied();
            let brokers: Vec<_> = queues.filter(|name| !Backend::named(name).is_embedded()).collect();
            format!(" (for all brokers, list them: {})", brokers.join(","))
        }
        _ => did_you_mean(word, known.iter().copied()),
    }
}

/// The profile's table for a subject. `--backends postgres` also finds a `[subjects.PostgreSQL]` that names no backend.
pub(super) fn table_of<'p>(name: &str, profile: &'p Profile) -> Option<&'p toml::Table> {
    profile.subjects.get(name).or_else(|| {
        let mut plain = profile.subjects.iter().filter(|(_, table)| !table.contains_key("backend"));
        plain
            .find(|(key, _)| key.parse::<BackendName>().is_ok_and(|it| it.name == name))
            .map(|(_, table)| table)
    })
}
