//! A change of release on the same data: which release is meant, and whether its makers support the change.

use std::collections::BTreeMap;
use std::fmt;

use queuebench_queue::names::canonical;

use crate::recipe::releases::numbers;
use crate::recipe::upgrade::{Change, Rule, Verdict, line};
use crate::request::{Server, ServerSetup, StartOptions};

/// A release of a server or of its fork.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    server: Server,
    fork: Option<&'static str>,
    /// `None` for the usual release before it has started, since that may come from `PATH`.
    version: Option<String>,
    /// They take the place of the `server_settings` that the server was started with.
    settings: Option<BTreeMap<String, String>>,
}

impl Server {
    /// Whether the release of an upgrade, like `2.12.1` or `valkey@9.1`, can be one of this server.
    pub fn takes_release(self, word: &str) -> bool {
        let is_its_name = |name: &str| canonical(name) == self.name() || self.fork(name).is_some();
        !self.recipe().releases().is_empty() && split(word).0.is_none_or(is_its_name)
    }
}

/// The name and the version in a word.
fn split(word: &str) -> (Option<&str>, Option<&str>) {
    let is_version = word.strip_prefix('v').unwrap_or(word).starts_with(|c: char| !c.is_ascii_alphabetic());
    let (name, version) = match word.split_once('@') {
        Some((name, version)) => (Some(name), Some(version)),
        None if is_version || word.is_empty() => (None, Some(word)),
        None => (Some(word), None),
    };
    (name, version.map(|version| version.strip_prefix('v').unwrap_or(version)))
}

impl Release {
    /// The release that a subject asks for.
    pub fn asked(server: Server, setup: &ServerSetup) -> Self {
        Self { server, fork: setup.fork, version: setup.version.clone(), settings: None }
    }

    /// The release of a server that reports this version. A fork has its name in front of it.
    pub fn reported(server: Server, reported: &str) -> Self {
        let (fork, version) = match reported.split_once(' ') {
            Some((name, version)) => (server.fork(name), version),
            None => (None, reported),
        };
        let version = Some(version.to_owned()).filter(|version| !version.is_empty());
        Self { server, fork, version, settings: None }
    }

    /// The releases that these steps lead to, one after the other from this one. A step is the word for a release, and
    /// the settings from then on if they change.
    ///
    /// # Errors
    /// When a word is no release, or the makers do not support a change.
    pub fn path<'a>(
        &self,
        steps: impl IntoIterator<Item = (&'a str, Option<&'a BTreeMap<String, String>>)>,
    ) -> Result<Vec<Self>, String> {
        let mut path: Vec<Self> = Vec::new();
        for (word, settings) in steps {
            let from = path.last().unwrap_or(self);
            let mut to = from.next(word)?;
            to.settings = settings.or(from.settings.as_ref()).cloned();
            if from.fork == to.fork && from.version == to.version {
                return Err(format!("{from} cannot change to {to}: it runs that release already"));
            }
            if let Some(Rule { text, source, .. }) = self.rules_for(from, &to, Verdict::Refused).first()
                && self.beyond_rules(from, &to).is_none()
            {
                return Err(format!("{from} cannot change to {to}: {text} ({source})"));
            }
            path.push(to);
        }
        Ok(path)
    }

    /// A sentence for each step of `path` that the makers advise against, or that is newer than our rules.
    pub fn advice(&self, path: &[Self]) -> Vec<String> {
        let mut sentences = Vec::new();
        for (from, to) in std::iter::once(self).chain(path).zip(path) {
            if let Some((newest, guide)) = self.beyond_rules(from, to) {
                let mut sentence = format!(
                    "The makers' rules are known here only up to {newest}, so check the change from {from} to {to} in \
                     their guide ({guide})."
                );
                if let Some(rule) = self.rules_for(from, to, Verdict::Refused).first() {
                    sentence += &format!(" By the known rules it would be refused: {}.", rule.text);
                }
                sentences.push(sentence);
            }
            for Rule { text, source, .. } in self.rules_for(from, to, Verdict::Discouraged) {
                sentences.push(format!(
                    "The makers advise against a change from {from} to {to}: {text} ({source})."
                ));
            }
        }
        sentences
    }

    /// What the server writes in a longer life, and cannot be made to write before a change.
    pub fn not_forced(&self) -> Option<&'static str> {
        self.server.recipe().upgrade_rules().not_forced
    }

    /// The first release that delivers delayed messages, if this one is older.
    pub fn delays_need(&self) -> Option<String> {
        let since = self.server.recipe().upgrade_rules().delays_since;
        let parts: Vec<_> = since.iter().map(u32::to_string).collect();
        (self.numbers()?.as_slice() < since).then(|| parts.join("."))
    }

    /// Whether one of the `later` releases is of an older minor version, and so needs this one to keep its data readable.
    pub fn is_undone_by(&self, later: &[Self]) -> bool {
        let line_of = |release: &Self| release.numbers().map(|numbers| line(&numbers));
        later.iter().any(|other| line_of(other) < line_of(self))
    }

    /// Whether a step on the way to it has changed the server's settings.
    pub fn has_settings(&self) -> bool {
        self.settings.is_some()
    }

    /// A word without a name stays with this fork, and one without a version means the usual one.
    fn next(&self, word: &str) -> Result<Self, String> {
        let (name, version) = split(word);
        let fork = match name {
            Some(name) => self.server.fork(name),
            None => self.fork,
        };
        let mut releases = self.server.recipe().releases().iter();
        let usual = releases.find(|releases| fork.is_none_or(|fork| fork == releases.name));
        let version = version.or(usual.map(|releases| releases.installer.version())).map(str::to_owned);
        let next = Self { server: self.server, fork, version, settings: None };
        next.setup(ServerSetup::default()).check_release(self.server)?;
        Ok(next)
    }

    /// If either release is of a series after the newest that the rules know: that series, and the makers' guide.
    fn beyond_rules(&self, from: &Self, to: &Self) -> Option<(String, &'static str)> {
        let (newest, guide) = self.server.recipe().upgrade_rules().known_until?;
        let is_newer = |numbers: Vec<u32>| numbers.iter().take(newest.len()).gt(newest);
        let parts: Vec<_> = newest.iter().map(u32::to_string).collect();
        [from, to].into_iter().filter_map(Self::numbers).any(is_newer).then(|| (parts.join("."), guide))
    }

    /// `self` created the data. Nothing is known of a change between forks, or of a release that has not started yet.
    fn rules_for(&self, from: &Self, to: &Self, verdict: Verdict) -> Vec<&'static Rule> {
        let (Some(old), Some(new)) = (from.numbers(), to.numbers()) else { return Vec::new() };
        if from.fork != to.fork {
            return Vec::new();
        }
        let first = self.numbers().unwrap_or_default();
        let change = Change { first: &first, from: &old, to: &new };
        let rules = self.server.recipe().upgrade_rules().rules.iter();
        rules.filter(|rule| rule.verdict == verdict && (rule.applies)(&change)).collect()
    }

    /// Whether a change from `current` to this release is a rollback.
    pub fn is_older_than(&self, current: &Self) -> bool {
        let (Some(own), Some(other)) = (self.numbers(), current.numbers()) else { return false };
        // `7.2` may turn out to be newer than `7.2.4`.
        let shared = own.len().min(other.len());
        self.fork == current.fork && own[..shared] < other[..shared]
    }

    /// The version, with the name of a fork in front of it, as the server reports it.
    pub fn version(&self) -> String {
        let parts: Vec<_> = self.fork.into_iter().chain(self.version.as_deref()).collect();
        parts.join(" ")
    }

    /// `setup` with this release in place of its own.
    pub fn setup(&self, setup: ServerSetup) -> ServerSetup {
        let settings = self.settings.clone().unwrap_or(setup.settings);
        ServerSetup { fork: self.fork, version: self.version.clone(), settings, ..setup }
    }

    pub(crate) fn numbers(&self) -> Option<Vec<u32>> {
        numbers(self.version.as_deref()?)
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.fork.unwrap_or(self.server.name()))?;
        match &self.version {
            Some(version) => write!(formatter, " {version}"),
            None => Ok(()),
        }
    }
}

impl StartOptions {
    /// The same start with another release; `None` keeps the one that was asked for.
    pub(crate) fn with_release(&self, release: Option<&Release>) -> Self {
        let mut request = self.clone();
        if let Some(release) = release {
            // These named the old release.
            request.image = None;
            request.program = None;
            request.needs.setup = release.setup(request.needs.setup);
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(server: &str, first: &str, words: &str) -> Result<Vec<String>, String> {
        let path = Release::reported(Server::named(server), first)
            .path(words.split(' ').map(|word| (word, None)))?;
        Ok(path.iter().map(Release::to_string).collect())
    }

    #[test]
    fn a_word_names_a_version_a_fork_or_both() {
        let found = path("redis", "7.2.4", "valkey@8.1 v9.0.3 redis valkey").unwrap();
        assert_eq!(found, ["Valkey 8.1", "Valkey 9.0.3", "redis 8.8", "Valkey 9.1"]);
        let takers = |word| Server::ALL.into_iter().filter(|server| server.takes_release(word)).count();
        assert_eq!(["valkey", "nats@2.12.1", "latest", "2.12.1"].map(takers), [1, 1, 0, 6]);
    }

    #[test]
    fn what_the_makers_do_not_support_is_refused_with_the_reason() {
        for (server, first, words, wanted) in [
            ("nats", "2.11.3", "2.12.1 2.11.3", ""),
            ("nats", "2.11.3", "2.11.3", "already"),
            ("nats", "2.11.3", "2.12", "want one like"),
            ("nats", "2.11.3", "2.12.1-/../x", "want one like"),
            ("nats", "2.10.22", "2.9.22", ""),
            ("nats", "2.9.21", "2.10.22 2.9.21", "want 2.9.22"),
            ("postgres", "17.2", "17.6 17.2", ""),
            ("postgres", "17.2", "18", "pg_upgrade"),
            ("kafka", "3.9.1", "4.1.0 3.9.1", ""),
            ("kafka", "4.1.1", "4.1.0", ""),
            ("kafka", "4.1.0", "3.9.1", "metadata"),
            ("rabbitmq", "3.13.7", "4.2", ""),
            ("rabbitmq", "3.12.14", "4.0", "want 3.13 first"),
            ("rabbitmq", "4.1.0", "4.3", "want 4.2 first"),
            ("rabbitmq", "4.2.5", "4.4", ""),
            ("rabbitmq", "4.0.9", "4.4", "want 4.2 first"),
            ("rabbitmq", "3.13.7", "4.2 3.13.7", "no downgrade"),
            ("etcd", "3.5.26", "3.6.6 3.5.26", ""),
            ("etcd", "3.4.16", "3.6.6", "one minor version"),
            ("etcd", "3.5.9", "3.6.6", "3.5.26"),
            ("etcd", "3.5.26", "3.4.16", "by hand"),
            ("redis", "8.8.0", "7.2", ""),
        ] {
            let error = path(server, first, words).err().unwrap_or_default();
            assert!(error.contains(wanted) && error.is_empty() == wanted.is_empty(), "{words}: {error}");
        }
    }

    #[test]
    fn a_change_that_the_makers_advise_against_gets_their_advice() {
        for (server, first, word, wanted) in [
            ("nats", "2.12.1", "2.11.3", "2.11.9"),
            ("nats", "2.12.1", "2.11.9", ""),
            ("nats", "2.11.3", "2.15.2", "2.14.7"),
            ("nats", "2.15.2", "2.12.1", "2.14.7"),
            ("nats", "2.15.2", "2.14.7", ""),
            ("nats", "2.15.1", "2.15.2", ""),
            ("etcd", "3.6.6", "3.7.0", "3.6.11"),
            ("etcd", "3.6.11", "3.7.0", ""),
            ("rabbitmq", "4.2.5", "4.4.9", ""),
            ("rabbitmq", "4.4.1", "5.0", "known here only up to 4.4"),
            ("rabbitmq", "4.5.0", "4.4", "would be refused: RabbitMQ supports no downgrade"),
            ("etcd", "3.7.0", "4.0.0", "known here only up to 3.7"),
            ("postgres", "18.1", "18.9", ""),
            ("postgres", "18.1", "19", "pg_upgrade"),
        ] {
            let first = Release::reported(Server::named(server), first);
            let advice = first.advice(&first.path([(word, None)]).unwrap()).concat();
            assert!(advice.contains(wanted) && advice.is_empty() == wanted.is_empty(), "{word}: {advice}");
        }
    }

    #[test]
    fn the_rules_know_the_usual_release() {
        for server in Server::ALL {
            let Some(usual) = server.recipe().releases().first() else { continue };
            let usual = Release::reported(server, usual.installer.version());
            assert_eq!(usual.beyond_rules(&usual, &usual), None, "{server}");
        }
    }

    #[test]
    fn the_settings_of_a_step_hold_until_another_changes_them() {
        let setting = |key: &str| BTreeMap::from([(key.to_owned(), "1".to_owned())]);
        let added = setting("new");
        let steps = [("7.4", None), ("8.0", Some(&added)), ("8.8", None)];
        let path = Release::reported(Server::named("redis"), "7.2.4").path(steps).unwrap();
        let first = ServerSetup { settings: setting("old"), ..ServerSetup::default() };
        let keys: Vec<_> =
            path.iter().flat_map(|release| release.setup(first.clone()).settings.into_keys()).collect();
        assert_eq!(keys, ["old", "new", "new"]);
    }

    #[test]
    fn only_a_later_step_to_an_older_minor_version_keeps_an_upgrade_open() {
        let release = |version| Release::reported(Server::Kafka, version);
        assert!(release("4.1.1").is_undone_by(&["4.4.0", "3.9.1"].map(release)));
        assert!(!release("4.1.1").is_undone_by(&["4.4.0", "4.1.0"].map(release)));
    }

    #[test]
    fn only_an_older_version_of_the_same_fork_is_a_rollback() {
        let release = |version| Release::reported(Server::named("redis"), version);
        let is_rollback = |to| release(to).is_older_than(&release("7.4.2"));
        assert_eq!(
            ["7.2", "7.4.1", "7.4", "7.10.0", "Valkey 7.2.5"].map(is_rollback),
            [true, true, false, false, false]
        );
    }
}
