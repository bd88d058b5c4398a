//! Asks which of its own limits a running server has reached.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use crate::catalog::settings_in;
use crate::recipe::limit::{LimitEvidence, ReachedLimit};
use crate::running::Running;

const COUNT_LIMIT: Duration = Duration::from_secs(5);

impl Running {
    /// The limits that `evidence` shows.
    pub fn limits_in(&self, evidence: &LimitEvidence) -> Vec<ReachedLimit> {
        let limits = self.backend().recipe().limits().iter();
        limits.filter_map(|limit| limit.find(evidence, || self.current_settings())).collect()
    }

    /// The settings that it was started with, and those of an upgrade over them.
    fn current_settings(&self) -> Vec<(String, String)> {
        let configuration = self.facts().configuration.first().map_or("", |(_, text)| text);
        let of_step = self.step_settings.lock().clone();
        let mut settings = settings_in(self.backend(), configuration);
        settings.retain(|(key, _)| !of_step.contains_key(key));
        settings.extend(of_step);
        settings
    }

    /// The lines that raised an alarm which still stands at the end of the log. `read_log` is called only for a server
    /// that has alarms.
    pub fn standing_alarms(&self, read_log: &dyn Fn() -> String) -> Vec<String> {
        self.backend().recipe().standing_alarms(read_log)
    }

    /// Counts what the server does without logging it, such as evictions. Empty if it does not answer.
    pub fn limit_counters(&self) -> LocalBoxFuture<'_, Vec<(String, u64)>> {
        Box::pin(async move {
            let Some(asking) = self.backend().recipe().limit_counters(self.address()) else {
                return Vec::new();
            };
            tokio::time::timeout(COUNT_LIMIT, asking).await.unwrap_or_default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Server;

    fn found(server: &str, configuration: &str, said: &str) -> Vec<ReachedLimit> {
        found_in(server, configuration, &LimitEvidence { said: said.to_owned(), ..LimitEvidence::default() })
    }

    fn found_in(server: &str, configuration: &str, evidence: &LimitEvidence) -> Vec<ReachedLimit> {
        let server = Server::named(server);
        let limits = server.recipe().limits().iter();
        limits.filter_map(|limit| limit.find(evidence, || settings_in(server, configuration))).collect()
    }

    #[test]
    fn a_limit_on_storage_is_a_full_disk_only_without_a_setting() {
        let log = "[1] started\n[ERR] JetStream file resource limits exceeded for server\n";
        let own = found("nats", "jetstream {\n max_file_store: 1MB\n}", log);
        assert_eq!((own[0].setting.as_str(), own[0].is_full_disk), ("jetstream.max_file_store = 1MB", false));
        assert_eq!(own[0].lines, ["[ERR] JetStream file resource limits exceeded for server"]);
        assert!(found("nats", "", log)[0].is_full_disk);
        assert_eq!(found("nats", "jetstream {\n max_file_store: 1MB\n}", "[1] started"), []);
        let unlogged = found("nats", "jetstream {\n max_file_store: 1MB\n}", "insufficient resources");
        assert_eq!(unlogged[0].setting, "jetstream.max_file_store = 1MB");
        assert_eq!(found("nats", "", "insufficient resources"), []);
    }

    #[test]
    fn the_storage_of_a_stream_tells_which_limit_of_nats_it_has_reached() {
        let both = "jetstream {\n max_file_store: 1GB\n max_memory_store: 1MB\n}";
        for (storage, setting) in
            [("file", "jetstream.max_file_store = 1GB"), ("memory", "jetstream.max_memory_store = 1MB")]
        {
            let evidence = LimitEvidence {
                said: "insufficient resources".to_owned(),
                reported: [("stream.storage".to_owned(), storage.to_owned())].into(),
                had_fault: false,
            };
            assert_eq!(
                Vec::from_iter(found_in("nats", both, &evidence).into_iter().map(|it| it.setting)),
                [setting]
            );
        }
    }

    #[test]
    fn a_retention_names_the_setting_of_the_topic_or_of_the_broker() {
        let evidence = LimitEvidence {
            said: "Deleting segment LogSegment(baseOffset=0) due to log retention time 900ms breach"
                .to_owned(),
            reported: [("topic.retention.ms".to_owned(), "900".to_owned())].into(),
            had_fault: false,
        };
        assert_eq!(found_in("kafka", "", &evidence)[0].setting, "retention.ms = 900");
        assert_eq!(found_in("kafka", "log.retention.ms=900", &evidence)[0].setting, "log.retention.ms = 900");
    }

    #[test]
    fn a_nack_shows_a_length_limit_only_with_a_policy_and_without_a_fault() {
        let policy = "default_policies.operator.a.max_length = 10";
        let said = "the server sent a nack".to_owned();
        assert_eq!(found("rabbitmq", policy, &said)[0].setting, policy);
        assert_eq!(found("rabbitmq", "", &said), []);
        let after_fault = LimitEvidence { said, had_fault: true, ..LimitEvidence::default() };
        assert_eq!(found_in("rabbitmq", policy, &after_fault), []);
    }

    #[test]
    fn an_alarm_stands_until_it_is_cleared_or_the_server_starts_again() {
        let standing = |log: String| Server::named("rabbitmq").recipe().standing_alarms(&|| log.clone());
        let set = "[warning] memory resource limit alarm set on node a.";
        assert_eq!(standing(format!("{set}\ndisk resource limit alarm cleared on node a")), [set]);
        assert!(standing(format!("{set}\nmemory resource limit alarm cleared on node a")).is_empty());
        assert!(standing(format!("{set}\n Starting RabbitMQ 4.2.5 on Erlang")).is_empty());
    }

    #[test]
    fn an_eviction_names_the_limit_and_the_policy() {
        let evicted =
            found("redis", "maxmemory 4mb\nmaxmemory-policy allkeys-lru\n", "evicted_keys grew by 1");
        assert_eq!(evicted[0].setting, "maxmemory = 4mb, maxmemory-policy = allkeys-lru");
        assert!(evicted[0].drops_messages);
    }
}
