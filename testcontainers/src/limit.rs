//! Finds out whether a server reached a limit of its own: one that a setting decides, and not the machine.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use crate::running::Running;
use crate::setup::settings_in;

/// Further lines repeat the first ones.
const LINES_MAX: usize = 2;
const LINE_CHARS: usize = 240;
const COUNT_LIMIT: Duration = Duration::from_secs(5);

/// How a server tells that it has reached one of its limits.
pub(crate) struct Limit {
    /// Like `its limit on memory`.
    pub(crate) what: &'static str,
    /// In lower case. A line of its log, an error that it answers or a counter that grew has one of these.
    pub(crate) signs: &'static [&'static str],
    /// The beginnings of the keys that set it. The first is its usual name.
    pub(crate) keys: &'static [&'static str],
    pub(crate) effect: Effect,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The server refuses or holds back clients.
    Refuses,
    /// The same, but without a setting the limit follows from the free space on the disk.
    GuardsDisk,
    /// The server drops messages that it has acknowledged.
    Drops,
}

/// A limit that a server has reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReachedLimit {
    /// Like `its limit on memory`.
    pub what: &'static str,
    /// Like `maxmemory = 4mb`. Only the key, if the server's configuration does not set it.
    pub setting: String,
    /// The server's own words.
    pub lines: Vec<String>,
    /// The server drops acknowledged messages at this limit, and does not refuse new ones.
    pub drops_messages: bool,
    /// No setting gives the limit, so it shows that the disk is nearly full.
    pub is_full_disk: bool,
}

impl Running {
    /// The limits that `said` gives evidence of. It has lines of the server's log, its errors and its counters.
    #[doc(hidden)]
    pub fn limits_in(&self, said: &str) -> Vec<ReachedLimit> {
        let configuration = self.facts().configuration.first().map_or("", |(_, text)| text);
        let limits = self.backend().recipe().limits().iter();
        limits.filter_map(|limit| limit.find(said, || settings_in(self.backend(), configuration))).collect()
    }

    /// Counts what the server does without logging it, such as evictions. Empty if it does not answer.
    #[doc(hidden)]
    pub fn limit_counters(&self) -> LocalBoxFuture<'_, Vec<(String, u64)>> {
        Box::pin(async move {
            let Some(asking) = self.backend().recipe().limit_counters(self.address()) else {
                return Vec::new();
            };
            tokio::time::timeout(COUNT_LIMIT, asking).await.unwrap_or_default()
        })
    }
}

impl Limit {
    fn find(&self, said: &str, settings: impl Fn() -> Vec<(String, String)>) -> Option<ReachedLimit> {
        let lower_case = said.to_ascii_lowercase();
        let shows = |text: &str| self.signs.iter().any(|sign| text.contains(sign));
        if !shows(&lower_case) {
            return None;
        }
        let showing = said.lines().zip(lower_case.lines()).filter(|(_, lower_case)| shows(lower_case));
        let printable =
            |line: &str| line.trim().chars().filter(|c| !c.is_control()).take(LINE_CHARS).collect();
        let lines = showing.take(LINES_MAX).map(|(line, _)| printable(line)).collect();

        let is_its_key =
            |key: &str| self.keys.iter().any(|start| key.to_ascii_lowercase().starts_with(start));
        let given = settings().into_iter().filter(|(key, _)| is_its_key(key));
        let given: Vec<_> = given.map(|(key, value)| format!("{key} = {value}")).collect();
        let setting = match given.is_empty() {
            true => self.keys[0].to_owned(),
            false => given.join(", "),
        };
        Some(ReachedLimit {
            what: self.what,
            setting,
            lines,
            drops_messages: self.effect == Effect::Drops,
            is_full_disk: self.effect == Effect::GuardsDisk && given.is_empty(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Server;

    fn found(server: &str, configuration: &str, said: &str) -> Vec<ReachedLimit> {
        let server = Server::named(server);
        let limits = server.recipe().limits().iter();
        limits.filter_map(|limit| limit.find(said, || settings_in(server, configuration))).collect()
    }

    #[test]
    fn a_limit_on_storage_is_a_full_disk_only_without_a_setting() {
        let log = "[1] started\n[ERR] JetStream file resource limits exceeded for server\n";
        let own = found("nats", "jetstream {\n max_file_store: 1MB\n}", log);
        assert_eq!((own[0].setting.as_str(), own[0].is_full_disk), ("jetstream.max_file_store = 1MB", false));
        assert_eq!(own[0].lines, ["[ERR] JetStream file resource limits exceeded for server"]);
        assert!(found("nats", "", log)[0].is_full_disk);
        assert_eq!(found("nats", "jetstream {\n max_file_store: 1MB\n}", "[1] started"), []);
    }

    #[test]
    fn an_eviction_names_the_limit_and_the_policy() {
        let evicted =
            found("redis", "maxmemory 4mb\nmaxmemory-policy allkeys-lru\n", "evicted_keys grew by 1");
        assert_eq!(evicted[0].setting, "maxmemory = 4mb, maxmemory-policy = allkeys-lru");
        assert!(evicted[0].drops_messages);
    }
}
