//! Translates the settings into librdkafka properties.

use rdkafka::ClientConfig;

use super::tuning::{OF_CONSUMER, OF_SHARE_CONSUMER};
use super::{KafkaConfig, SaslMechanism};
use crate::kafka::stats::INTERVAL_MS;

/// librdkafka's property aliases, as (alias, the name that we set). If both names were set, either could win.
const ALIASES: &[(&str, &str)] = &[
    ("compression.codec", "compression.type"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("sasl.mechanisms", "sasl.mechanism"),
];

/// The name under which we set a property.
pub(super) fn canonical(name: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, canonical)| canonical)
}

/// The partition assignors that a group member offers. librdkafka offers one kind or the other, and a member can join a
/// group only if it shares an assignor with the other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kafka) enum Assignors {
    /// Partitions that stay with a member are not interrupted by a rebalance.
    Cooperative,
    /// The assignors that older clients support.
    Eager,
}

impl Assignors {
    /// The other kind, for a group whose members do not support this one.
    pub(in crate::kafka) fn other(self) -> Self {
        match self {
            Self::Cooperative => Self::Eager,
            Self::Eager => Self::Cooperative,
        }
    }

    fn names(self) -> &'static str {
        match self {
            Self::Cooperative => "cooperative-sticky",
            Self::Eager => "roundrobin,range",
        }
    }
}

/// The interval used for `commit_interval_ms = 0`, because 0 disables commits in librdkafka.
pub(super) const AT_ONCE_MS: u32 = 10;

/// Batches up to this size fill up too quickly for sticky partitioning to help.
const SMALL_BATCH_BYTES: usize = 64 * 1024;

impl SaslMechanism {
    fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

impl KafkaConfig {
    /// Applies the user's `acks` and properties, which override ours.
    pub(super) fn with_properties(&self, mut config: ClientConfig) -> ClientConfig {
        if let Some(acks) = self.acks {
            config.set("acks", acks.property());
        }
        for (name, value) in &self.properties {
            config.set(canonical(name), value);
        }
        config
    }

    /// The same for a client that does not publish, and would warn of `acks`.
    pub(super) fn without_acks(&self, config: ClientConfig) -> ClientConfig {
        let mut config = self.with_properties(config);
        config.remove("acks");
        config
    }

    /// How long a connection waits for a response before it is dropped, within librdkafka's bounds.
    fn socket_timeout_ms(&self) -> u32 {
        self.request_timeout_ms.clamp(10, 300_000)
    }

    /// The same for a consumer. A fetch can take its whole wait time, and librdkafka requires one more second on top.
    pub(super) fn fetch_timeout_ms(&self) -> u32 {
        self.socket_timeout_ms().max(self.fetch_wait_ms.saturating_add(1_000)).min(300_000)
    }

    /// How every client reaches the brokers.
    pub(super) fn common(&self) -> ClientConfig {
        #[cfg(feature = "kafka-tls")]
        keep_openssl_at_exit();
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &self.brokers)
            .set("client.id", "queuebench")
            .set("socket.keepalive.enable", "true")
            // A broker that restarts is back in a second or two; the default waits up to ten.
            .set("reconnect.backoff.ms", "50")
            .set("reconnect.backoff.max.ms", "1000")
            .set("message.max.bytes", self.max_record_bytes().to_string());
        if self.replication > 1 {
            // A frozen broker accepts connections, and the client waits for its handshake before it asks another one.
            let share_ms = (self.connect_timeout_ms / 4).max(1_000);
            config.set("socket.connection.setup.timeout.ms", share_ms.to_string());
        }
        let protocol = match (&self.tls, &self.sasl) {
            (None, None) => "plaintext",
            (Some(_), None) => "ssl",
            (None, Some(_)) => "sasl_plaintext",
            (Some(_), Some(_)) => "sasl_ssl",
        };
        config.set("security.protocol", protocol);
        if let Some(tls) = &self.tls {
            let files = [
                ("ssl.ca.location", &tls.ca),
                ("ssl.certificate.location", &tls.certificate),
                ("ssl.key.location", &tls.key),
            ];
            for (property, path) in files {
                if let Some(path) = path {
                    config.set(property, path.to_string_lossy());
                }
            }
            if let Some(password) = &tls.key_password {
                config.set("ssl.key.password", password.reveal());
            }
            if tls.skip_host_check {
                config.set("ssl.endpoint.identification.algorithm", "none");
            }
        }
        if let Some(sasl) = &self.sasl {
            config
                .set("sasl.mechanism", sasl.mechanism.name())
                .set("sasl.username", &sasl.username)
                .set("sasl.password", sasl.password.reveal());
        }
        config
    }

    /// Properties of the administrative client, which librdkafka takes for a producer.
    pub(in crate::kafka) fn admin(&self) -> ClientConfig {
        self.without_acks(self.producer_base())
    }

    /// Properties of a consumer that only reads metadata and offsets.
    pub fn observer(&self) -> ClientConfig {
        let mut config = self.base(&OF_CONSUMER);
        config.set("enable.auto.commit", "false");
        self.without_acks(config)
    }

    /// Properties of a producer; `number` tells a queue's transactional producers apart.
    pub(in crate::kafka) fn producer(&self, number: usize) -> ClientConfig {
        let mut config = self.producer_base();
        config
            .set("enable.idempotence", (!self.is_leader_only()).to_string())
            .set("acks", "all")
            .set("max.in.flight.requests.per.connection", self.requests_in_flight().to_string())
            // The same partition for a key as the Java clients choose; no key: any partition.
            .set("partitioner", "murmur2_random")
            // librdkafka counts a message until its delivery report is destroyed, and by then our callback has admitted
            // the next messages. Hence twice the in-flight limit.
            .set("queue.buffering.max.messages", (2 * self.max_in_flight).to_string())
            .set("request.timeout.ms", self.request_timeout_ms.min(self.delivery_timeout_ms).to_string())
            // The broker enforces the request timeout. The client enforces this one when the broker is silent.
            .set("socket.timeout.ms", self.socket_timeout_ms().to_string())
            .set("statistics.interval.ms", INTERVAL_MS.to_string());
        if self.batch_bytes <= SMALL_BATCH_BYTES {
            // By default, messages without a key stick to one partition for a while to fill its batch. Small batches
            // fill quickly, and librdkafka keeps one batch per partition in flight, so they would be sent serially.
            config.set("sticky.partitioning.linger.ms", "0");
        }
        if let Some(transactions) = &self.transactions {
            let timeout_ms = transactions.timeout_ms;
            config
                .set("transactional.id", format!("{}-{number}", transactions.transactional_id))
                .set("transaction.timeout.ms", timeout_ms.to_string())
                .set("socket.timeout.ms", self.socket_timeout_ms().min(timeout_ms.max(10)).to_string())
                .set("delivery.timeout.ms", self.delivery_timeout_ms.min(timeout_ms).to_string());
        }
        self.within_topic_limit(self.with_properties(config))
    }

    /// The broker refuses a whole batch that is larger than the topic allows.
    pub(super) fn within_topic_limit(&self, mut config: ClientConfig) -> ClientConfig {
        let most = self.max_batch_bytes();
        for property in ["batch.size", "message.max.bytes"] {
            let bytes = config.get(property).and_then(|bytes| bytes.parse::<usize>().ok());
            if bytes > Some(most) {
                config.set(property, most.to_string());
            }
        }
        config
    }

    /// Requests in flight per broker: one fewer than the partition count. The minimum is two, because with one the
    /// broker would idle. The maximum is five, the limit for an idempotent producer.
    ///
    /// An idempotent producer keeps one batch per partition in flight, because librdkafka counts messages where it
    /// means to count requests (its pull request 4989). While more batches are due, its thread spins on a core that the
    /// broker may need. With one request held back the thread sleeps: half the CPU at the same rate.
    pub(in crate::kafka) fn requests_in_flight(&self) -> u32 {
        if self.is_leader_only() { 5 } else { self.partitions.saturating_sub(1).clamp(2, 5) }
    }

    /// Properties of a member of either type of group.
    fn member(&self, group: &str, settings: &[(&str, &str)]) -> ClientConfig {
        let mut config = self.base(settings);
        config
            .set("group.id", group)
            .set("socket.timeout.ms", self.fetch_timeout_ms().to_string())
            .set("statistics.interval.ms", INTERVAL_MS.to_string());
        config
    }

    /// Properties of a share consumer. The broker rounds `prefetch` up to whole batches of the producer.
    pub(in crate::kafka) fn share_consumer(&self, group: &str, prefetch: usize) -> ClientConfig {
        let mut config = self.member(group, &OF_SHARE_CONSUMER);
        config
            .set("share.acknowledgement.mode", "explicit")
            .set("max.poll.records", prefetch.min(i32::MAX as usize).to_string());
        self.without_acks(config)
    }

    /// Whether the members of a consumer group assign the partitions, and not the broker.
    pub(in crate::kafka) fn has_classic_groups(&self) -> bool {
        self.properties.get("group.protocol").is_none_or(|protocol| protocol.eq_ignore_ascii_case("classic"))
    }

    /// Properties of a consumer.
    pub(in crate::kafka) fn consumer(&self, group: &str, assignors: Assignors) -> ClientConfig {
        let mut config = self.member(group, &OF_CONSUMER);
        if self.has_classic_groups() {
            // With the protocol `consumer` the broker decides these, and librdkafka refuses them.
            config
                .set("partition.assignment.strategy", assignors.names())
                .set("heartbeat.interval.ms", (self.session_timeout_ms / 3).min(3_000).to_string());
        }
        config
            .set("auto.offset.reset", "earliest")
            .set("enable.auto.offset.store", "false")
            .set("enable.auto.commit", "true")
            // By default fetching pauses for a second whenever 100,000 messages are queued, which leaves a
            // consumer of small messages idle three quarters of the time.
            .set("fetch.queue.backoff.ms", "2")
            // The number of prefetched messages. The default of 100,000 would load the broker and the network for
            // seconds while a consumer is stopped.
            .set("queued.min.messages", "20000")
            .set(
                "isolation.level",
                if self.transactions.is_some() { "read_committed" } else { "read_uncommitted" },
            );
        self.without_acks(config)
    }
}

/// OpenSSL frees its state when the process exits. A thread that is still making or using a client would then crash, and
/// the process would end with SIGSEGV in place of its exit code.
#[cfg(feature = "kafka-tls")]
#[expect(unsafe_code, reason = "rdkafka has no call for this")]
fn keep_openssl_at_exit() {
    const OPENSSL_INIT_NO_ATEXIT: u64 = 0x0008_0000;
    unsafe extern "C" {
        fn OPENSSL_init_crypto(options: u64, settings: *const std::ffi::c_void) -> std::ffi::c_int;
    }
    // SAFETY: the settings may be null, and any thread may make this call any number of times.
    unsafe { OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, std::ptr::null()) };
}

/// The `builtin.features` list of this librdkafka build.
pub(in crate::kafka) fn builtin_features() -> String {
    #[cfg(feature = "kafka-tls")]
    keep_openssl_at_exit();
    ClientConfig::new()
        .create_native_config()
        .and_then(|config| config.get("builtin.features"))
        // The value comes with its C terminator.
        .map(|features| features.trim_end_matches('\0').to_owned())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::super::{KafkaConfig, Transactions};
    use super::Assignors;

    #[test]
    fn batches_fit_into_the_topic() {
        let sizes = |limit: &str, properties: &[(&str, &str)]| {
            let own = |&(name, value): &(&str, &str)| (name.to_owned(), value.to_owned());
            let config = KafkaConfig {
                topic_settings: [("max.message.bytes".to_owned(), limit.to_owned())].into(),
                properties: properties.iter().map(own).collect(),
                ..KafkaConfig::default()
            };
            let producer = config.producer(0);
            producer.create_native_config().unwrap();
            ["batch.size", "message.max.bytes"].map(|name| producer.get(name).unwrap().to_owned())
        };
        assert_eq!(sizes("131072", &[]), ["131072", "131072"]);
        assert_eq!(sizes("131072", &[("batch.size", "16384")]), ["16384", "131072"]);
        assert_eq!(sizes("131072", &[("batch.size", "200000")]), ["131072", "131072"]);
        assert_eq!(sizes("5", &[]), ["1000", "1000"]);
    }

    #[test]
    fn a_silent_connection_is_given_up_after_the_request_timeout() {
        let mut config = KafkaConfig { request_timeout_ms: 2_000, ..KafkaConfig::default() };
        assert_eq!(config.producer(0).get("socket.timeout.ms"), Some("2000"));
        assert_eq!(config.consumer("g", Assignors::Cooperative).get("socket.timeout.ms"), Some("2000"));
        config.fetch_wait_ms = 5_000;
        assert_eq!(config.consumer("g", Assignors::Cooperative).get("socket.timeout.ms"), Some("6000"));
        config.transactions = Some(Transactions { timeout_ms: 1_500, ..Transactions::new("t") });
        assert_eq!(config.producer(0).get("socket.timeout.ms"), Some("1500"));
        config.properties.insert("socket.timeout.ms".to_owned(), "1000".to_owned());
        assert_eq!(config.producer(0).get("socket.timeout.ms"), Some("1000"));
    }

    #[test]
    fn every_client_takes_properties_that_only_fit_the_settings() {
        use rdkafka::consumer::BaseConsumer;
        use rdkafka::producer::BaseProducer;

        for protocol in ["classic", "consumer"] {
            // Each of the first two clashes with a default of librdkafka.
            let properties =
                [("max.poll.interval.ms", "7000"), ("linger.ms", "400000"), ("group.protocol", protocol)];
            let config = KafkaConfig {
                session_timeout_ms: 6_000,
                delivery_timeout_ms: 500_000,
                properties: properties.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
                ..KafkaConfig::new("", "t")
            };
            for mut consumer in
                [config.observer(), config.stock_consumer(), config.consumer("g", Assignors::Eager)]
            {
                consumer.set("group.id", "g").create::<BaseConsumer>().unwrap();
            }
            for producer in [config.admin(), config.stock_producer(), config.producer(0)] {
                producer.create::<BaseProducer>().unwrap();
            }
        }
    }

    #[test]
    fn commits_cannot_be_switched_off() {
        let config = KafkaConfig { commit_interval_ms: 0, ..KafkaConfig::default() };
        assert_eq!(config.consumer("g", Assignors::Cooperative).get("auto.commit.interval.ms"), Some("10"));
    }

    #[test]
    fn the_newer_group_protocol_can_be_chosen() {
        let mut config = KafkaConfig::default();
        config.properties.insert("group.protocol".to_owned(), "consumer".to_owned());
        config.validate().unwrap();
        let consumer: Result<rdkafka::consumer::BaseConsumer, _> =
            config.consumer("g", Assignors::Cooperative).create();
        consumer.unwrap();
    }

    #[test]
    fn the_defaults_are_valid_and_known_to_librdkafka() {
        let mut config = KafkaConfig::default();
        config.validate().unwrap();
        config.transactions = Some(Transactions::new("t"));
        config.validate().unwrap();
        for native in [config.admin(), config.producer(0), config.consumer("g", Assignors::Cooperative)] {
            native.create_native_config().unwrap();
        }
    }

    #[test]
    fn properties_override_settings_and_defaults_under_either_name() {
        let mut config = KafkaConfig::default();
        for (name, value) in
            [("compression.codec", "lz4"), ("linger.ms", "7"), ("queued.min.messages", "5"), ("debug", "msg")]
        {
            config.properties.insert(name.to_owned(), value.to_owned());
        }
        config.validate().unwrap();
        let (producer, consumer) = (config.producer(0), config.consumer("g", Assignors::Eager));
        assert_eq!(producer.get("linger.ms"), Some("7"));
        assert_eq!(
            (producer.get("compression.type"), producer.get("compression.codec")),
            (Some("lz4"), None)
        );
        assert_eq!(consumer.get("queued.min.messages"), Some("5"));
        assert_eq!(config.admin().get("debug"), Some("msg"));
    }
}
