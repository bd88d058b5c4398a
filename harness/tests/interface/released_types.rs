//! The shapes of the types of release 0.1.1 (commit 7393414), as complete literals and exhaustive matches. If this file
//! stops compiling, so do users' programs. Never change a line of this code. Add to the internal type instead, and
//! convert it in the `compat` module beside it.

#![expect(unused_variables, reason = "the patterns only have to compile")]

use queuebench_reports as reports;
use queuebench_system::{cluster, kv, pipeline, queue, raft};
use queuebench_testcontainers as servers;

/// Takes each struct apart and builds it again from exactly these fields.
macro_rules! complete_literals {
    ($($($path:ident)::+ { $($field:ident),* })*) => {$(
        const _: fn() = || {
            let _ = |$($path)::+ { $($field),* }| $($path)::+ { $($field),* };
        };
    )*};
}

/// Matches each enum with exactly these variants.
macro_rules! exhaustive_matches {
    ($($($path:ident)::+ { $($variant:ident $(($($item:pat),*))? $({ $($field:ident),* })?),* })*) => {$(
        const _: fn() = || {
            use $($path)::+ as Released;
            let _ = |value| match value {
                $(Released::$variant $(($($item),*))? $({ $($field),* })? => {})*
            };
        };
    )*};
}

complete_literals! {
    cluster::Options { node_id, http_addr, node_name, raft_addr, advertise_addr, advertise_raft_addr, data_dir,
        cluster_name, partition_count, replication_factor, join_addrs, bootstrap, remove_silent, health, services,
        rebalance_delay, snapshot_entries, shared_secret, admin_token, tls, protect_reads, force_new_cluster, restore }
    cluster::command::ClusterConfig { cluster_name, partition_count, replication_factor }
    cluster::health::HealthSettings { interval, timeout, failure_threshold }
    cluster::options::Settings { node, http_listen, raft_listen, raft_addr, cluster, options }
    cluster::view::HashConfig { algorithm, encoding, modulo, format }
    kv::server::KvConfig { node, limits, tls, tracer, connections }
    kv::service::Limits { quota_bytes, history_revisions }
    pipeline::breaker::BreakerConfig { failures, cool_down }
    pipeline::config::GatewayConfig { server, ingest, processor, rate_limit_total_per_s, rate_limit_client_per_s,
        rate_limit_burst_s, trusted_proxies, bearer_token, bearer_token_file, tls, metrics_port }
    pipeline::config::GrpcConfig { address, http, processor, validate, max_concurrent_streams, rate_limit_total_per_s,
        rate_limit_client_per_s, rate_limit_burst_s, trusted_proxies, bearer_token, bearer_token_file, tls }
    pipeline::config::IngestConfig { server, processor, validate }
    pipeline::config::KafkaAccess { security_protocol, sasl_mechanism, username, password, authority, certificate, key }
    pipeline::config::ProcessorConfig { server, workers, batch, prefetch, max_attempts, retry_delay_ms,
        publish_timeout_ms, dead_letters, queue_size, queue_type, nats_url, nats_stream, nats_replicas, kafka_brokers,
        kafka_topic, kafka_partitions, kafka_consumer_group, kafka_access, composite_providers, composite_strategy,
        result_feed, ephemeral }
    pipeline::config::ServerConfig { host, port, max_connections, max_connections_per_client, max_in_flight,
        max_in_flight_bytes, max_body_bytes, max_head_bytes, header_timeout_ms, idle_timeout_ms, body_timeout_ms,
        write_timeout_ms }
    pipeline::config::Settings { gateway, ingest, processor, grpc }
    pipeline::config::TlsConfig { port, certificates, key }
    pipeline::config::UpstreamConfig { url, timeout_ms, connect_timeout_ms, breaker_failures, breaker_cool_down_ms,
        plain, resolve_interval_ms, resolver }
    pipeline::rate_limit::RateLimitConfig { total_per_s, client_per_s, burst_s }
    queue::AckError { backend, reason }
    queue::Credentials { user, password, token, credentials_file, security_protocol, sasl_mechanism, tls_ca,
        tls_certificate, tls_key }
    queue::Depth { ready, unacknowledged }
    queue::MemoryConfig { capacity, full, max_payload_bytes }
    queue::Position { partition, offset }
    queue::Promise { delivery, ordered_per_key, ordered_among_consumers, durability }
    queue::Statistics { accepted, acknowledged, rejected, unknown, partial, refused, deduplicated, delivered,
        redelivered, acked, nacked, reconnects, capacity, children }
    queue::Storage { bytes, dead_rows }
    queue::SubscribeOptions { group, prefetch, acknowledge }
    queue::address::Url { scheme, place, user, password }
    queue::client::QueueSpec { name, address, monitoring, partitions, in_flight, durability, replicas }
    queue::composite::Partial { token, id, answers }
    queue::conformance::Capabilities { max_payload_bytes, full, groups, redelivers_after_nack, deduplicates, headers,
        depth, patience }
    queue::conformance::Report { cases }
    queue::conformance::Requirements { case, capacity }
    queue::kafka::KafkaConfig { brokers, topic, partitions, any_partitions, replication, durability, client,
        topic_settings, max_payload_bytes, max_in_flight, max_in_flight_bytes, linger_ms, batch_bytes, batch_messages,
        compression, delivery_timeout_ms, request_timeout_ms, transactions, session_timeout_ms, commit_interval_ms,
        fetch_wait_ms, connect_timeout_ms, tls, sasl, properties }
    queue::kafka::Sasl { mechanism, username, password }
    queue::kafka::Tls { ca, certificate, key, key_password, skip_host_check }
    queue::kafka::Transactions { transactional_id, max_messages, interval_ms, timeout_ms }
    queue::message::Message { id, key, payload, headers }
    queue::nats::NatsConfig { servers, stream, subject, stream_takes, amend, storage, retention, max_messages,
        max_bytes, max_age_ms, duplicate_window_ms, replicas, durability, client, connections, max_in_flight,
        ack_timeout_ms, max_tries, retry_for_ms, connect_timeout_ms, request_timeout_ms, ping_interval_ms, ack_wait_ms,
        max_deliver, consumer, max_ack_pending, confirm_acks, auth, tls, monitor_url }
    queue::nats::NatsTls { ca_file, cert_file, key_file, handshake_first }
    queue::postgres::PostgresConfig { address, database, user, password, tls, table, durability, acknowledge,
        partitions, max_in_flight, batch_messages, answer_timeout_ms, connect_timeout_ms, ack_wait_ms }
    queue::rabbitmq::RabbitmqConfig { address, vhost, user, password, tls, exchange, kind, replicas, durability,
        max_payload_bytes, max_in_flight, answer_timeout_ms, connect_timeout_ms }
    queue::redis::RedisConfig { address, database, user, password, tls, stream, durability, trim, max_in_flight,
        answer_timeout_ms, connect_timeout_ms, ack_wait_ms }
    queue::redis::Tls { ca, certificate, key }
    queuebench::capacity::Bounds { from_per_s, to_per_s, growth, precision, confirmations }
    queuebench::cluster::ClusterConfig { nodes, partitions, replication_factor, health_interval_ms, health_timeout_ms,
        health_failures, timeout_ms, catch_up_ms, endpoints, prefix }
    queuebench::cluster::view::Owners { primary_node, replica_nodes }
    queuebench::cluster::view::View { members, partitions }
    queuebench::consistency::Judgement { verdict, operations, keys, searched, lost, findings }
    queuebench::consistency::history::Entry { process, operation, key, argument, expected, outcome, value, revision,
        start, end }
    queuebench::envelope::Envelope { trial_id, sequence, due, key, producer, phase }
    queuebench::event::Snapshot { elapsed_s, sent, acknowledged, received, unknown, emptied, rate_per_s, p95_us }
    queuebench::ledger::Ledger { producers, consumers, drain_deadline_passed, stopped }
    queuebench::operation::Operation { phase, slot, lane, due }
    queuebench::plan::PhasePlan { schedule, in_flight, keys, bodies }
    queuebench::plan::Plan { keys, phases }
    queuebench::plan::Shard { index, of }
    queuebench::profile::Fault { at, kind, target, duration }
    queuebench::profile::Phase { name, model, rate, arrivals, in_flight, duration, measured, consumers, operation,
        payload, keys }
    queuebench::profile::Think { from, to }
    queuebench::profile::Trace { keys, records }
    queuebench::profile::TracePace { speed, repeat }
    queuebench::profile::TraceRecord { at_ns, key, body }
    queuebench::profile::TraceSource { path, format, timestamp, time_format, key, payload }
    queuebench::profile::User { name, weight, think, payload }
    queuebench::profile::Workload { payload, topics, producers, consumers, groups, partitions, keys, message_ids, trace
        }
    queuebench::recorder::AckRecorder { response, service, rejected, unknown, last_acknowledged, windows }
    queuebench::recorder::Progress { done, unknown, failed }
    queuebench::recorder::ReceiveRecorder { end_to_end, windows }
    queuebench::recorder::SendRecorder { schedule_lag, sent, blocked, last_sent, windows }
    queuebench::recorder::WindowCounts { latency, failed }
    queuebench::run::CapacityTask { slo, bounds, step, time_limit }
    queuebench::run::Gates { gates, baseline }
    queuebench::run::RunReport { run, folder, interrupted, failures, missing }
    queuebench::run::RunSpec { task, gates, compared, subjects, profile, seed, via, servers, require, out, command }
    queuebench::shard::ShardSpec { subject, config, profile, seed, index, position, trial_id, message_ids, embedded }
    queuebench::store::StoreConfig { api, endpoints, prefix, timeout_ms, clients_per_connection }
    queuebench::store::StoreResult { consistency, operations, keys, findings }
    queuebench::subject::Addresses { nats, kafka, members, foreign_nats }
    queuebench::subject::SubjectRequest { name, backend, durability, overrides }
    queuebench::subject::pipeline::PipelineConfig { queue, processors, workers, queue_size, connections, timeout_ms,
        gateway, feeds }
    queuebench::trial::ShardRecord { trial, ledger, started_ns, partial }
    queuebench::trial::TrialOutcome { trial, histograms, ledger, started_ns, partial }
    queuebench::trial::TrialSpec { subject, index, position, profile, seed, shard, first_topic, trial_id, message_ids,
        embedded }
    raft::log::LogConfig { dir, store, segment_bytes, cache_bytes, exists, in_place, member, instruments }
    raft::node::NodeConfig { name, url, membership, dir, heartbeat, election_timeout, snapshot_entries, segment_bytes,
        dial, detours, registry, timeline, flush_in_place, force_new_cluster, namesakes }
    raft::tls::Tls { server, client, certificate }
    raft::tls::TlsOptions { certificates, key, authority, require_client_certificates }
    reports::answer::Answer { headline, details }
    reports::export::ParseFormatError { name }
    reports::gate::AgainstBaseline { ratio, ci95, decided }
    reports::gate::GateResult { gate, subject, phase, metric, value, limit, holds, baseline }
    reports::gate::ParseGateError { gate, column, expected }
    reports::history::Change { at, ratio }
    reports::history::Point { id, started_at, version, interval }
    reports::history::Row { profile, machine, subject, phase, metric, points, changes }
    reports::record::Backlog { messages, build_s, drain_per_s, time_to_parity_s }
    reports::record::Calibration { offered_per_s, schedule_lag_p50_us, schedule_lag_p99_us, cpu_us_per_message,
        closed_per_s }
    reports::record::Capacity { subject, highest_per_s, limit_ci95, limited_by, probes }
    reports::record::CapacitySearch { slo, bounds_per_s, precision, confirmations, subjects }
    reports::record::Comparison { metric, phase, a, b, ratio, ci95, verdict }
    reports::record::ContainerEngine { name, version }
    reports::record::Delivery { attempted, acknowledged, rejected, unknown, received, lost, duplicated, reordered,
        reordered_redelivered, corrupted, stray, resurrected, drain_deadline_passed, promise, verdict, violations }
    reports::record::Environment { cpu_model, cores, memory_bytes, os, kernel, rustc, git_commit, container_engine,
        virtualization, data_filesystem, cpu_governor, load_average_1m, cpu_stolen_share }
    reports::record::Failover { node, was_leader, nodes, at_s, detected_s, agreed_s, returned_s, partitions,
        partitions_moved, hooks_delivered, hooks_missed }
    reports::record::Fault { kind, target, start_s, end_s }
    reports::record::Interval { median, ci95, trials }
    reports::record::Latency { count, min, mean, p50, p90, p95, p99, p999, p9999, max }
    reports::record::Phase { name, model, measured, start_s, end_s, offered_per_s, achieved_per_s, received_per_s,
        errors, unknown, load_verdict, in_flight, response_us, service_us, schedule_lag_us, end_to_end_us, extra }
    reports::record::Probe { kind, offered_per_s, achieved_per_s, load_verdict, response_us, end_to_end_us, lost,
        violations, holds, reason }
    reports::record::Promise { delivery, ordered_per_key }
    reports::record::Resources { subject, harness, subject_observed }
    reports::record::Run { format, id, started_at, finished_at, partial, compared, command, seed, profile, environment,
        subjects, comparisons, skipped, warnings, capacity, gates, calibration, verdicts }
    reports::record::Series { window_s, windows }
    reports::record::Skipped { subject, reason }
    reports::record::Subject { name, backend, version, provisioner, durability, settings, trials, summary }
    reports::record::Trial { index, position, phases, delivery, resources, faults, series, backlog, deaths }
    reports::record::Usage { cpu_s, cpu_us_per_message, rss_peak_bytes, disk_written_bytes, network_bytes }
    reports::record::Verdicts { delivery, consistency, gate }
    reports::record::Warning { code, subject, text }
    reports::record::Window { start_s, sent, acknowledged, received, errors, response_p50_us, response_p95_us,
        response_p99_us, schedule_lag_p99_us, end_to_end_p95_us, backlog, subject_cpu_cores, harness_cpu_cores,
        subject_rss_bytes, subject_open_files, subject_tasks, stored_bytes, dead_rows }
    reports::statistics::RunComparison { subject, phase, metric, first, second, ratio, ci95, verdict }
    reports::stored::StoredSubject { name, version, summary }
    servers::External { address, credentials }
    servers::LogTail { lines, path }
    servers::ProvisionerStatus { backend, provisioner, availability }
    servers::ServerInfo { version, command, configuration, image }
    servers::ServiceSpec { name, program, args, env, log_dir, time_limit }
    servers::StartOptions { via, external, durability, run_label, name, log_dir, data_dir, cache_dir, port, image,
        container_network, program, program_args, arguments, cuttable, breakable_disk, time_limit, prepare_limit,
        progress }
}

exhaustive_matches! {
    pipeline::config::ConfigError { Read { path, source }, Parse { path, reason }, Value { name, value, wanted } }
    queue::Acknowledge { Explicit, OnReceive }
    queue::AnyQueue { Single(_), Composite(_) }
    queue::ClientKind { Tuned, Stock }
    queue::DeliveryPromise { AtMostOnce, AtLeastOnce, ExactlyOnce }
    queue::Durability { Volatile, ProcessCrash, PowerLoss, NodeLoss }
    queue::Outcome { Acknowledged, Rejected(_), Unknown(_) }
    queue::PublishError { Full, Closed, TooLarge { size, limit }, Invalid { backend, reason }, Client { backend, reason
        } }
    queue::QueueError { Setting { backend, setting, reason }, Unreachable { backend, address, waited, reason }, Clash {
        backend, name, differences }, Failed { backend, reason }, Closed(_), CloseDeadline { backend, outstanding } }
    queue::RejectReason { Full, TooLarge, Refused, NotSent }
    queue::Submitted { Acknowledged, Pending }
    queue::SubscribeError { Closed, Client { backend, reason } }
    queue::UnknownReason { TimedOut, Disconnected, Partial }
    queue::any::AnyDelivery { Single(_), Composite(_) }
    queue::any::AnyPublisher { Single(_), Composite(_) }
    queue::any::AnySubscriber { Single(_, _), Composite(_, _) }
    queue::composite::Strategy { FailFast, BestEffort, Quorum }
    queue::conformance::Full { Rejects, Waits, Never }
    queue::conformance::Verdict { Passed, Skipped(_) }
    queue::kafka::Compression { None, Gzip, Snappy, Lz4 }
    queue::kafka::SaslMechanism { Plain, ScramSha256, ScramSha512 }
    queue::memory::FullPolicy { Reject, Wait }
    queue::nats::NatsAuth { UserPassword { user, password }, Token(_), NkeySeed(_), CredentialsFile(_) }
    queue::nats::NatsRetention { Limits, WorkQueue }
    queue::nats::NatsStorage { File, Memory }
    queue::postgres::PostgresAck { Delete, Mark }
    queue::rabbitmq::RabbitmqKind { Quorum, Stream }
    queuebench::capacity::Verdict { Held, Broke, HarnessLimited }
    queuebench::cli::Node { Store(_), Cluster(_) }
    queuebench::clock::Pacing { Sleep, Spin }
    queuebench::cluster::ClusterOperation { Lookup, PutData, Mixed }
    queuebench::consistency::Verdict { Linearizable, Undecided, Violated }
    queuebench::consistency::history::Completion { Ok, Conflict, Refused, Unknown }
    queuebench::consistency::history::HistoryError { Read(_), Empty, Line { line, reason } }
    queuebench::consistency::history::Kind { Put, Get, GetStale, Cas, Delete }
    queuebench::envelope::Received { Whole(_), Stray, Corrupted }
    queuebench::event::Event { Started { at_ns, planned_s }, Phase { name, measured }, Progress(_), Waiting { phase,
        totals }, Draining { outstanding }, Warning { text } }
    queuebench::event::Order { Begin { phase, at_ns }, End { deadline_passed } }
    queuebench::exit::Exit { Done, Failed, Usage, Gate, Violated, Missing, Interrupted }
    queuebench::operation::OperationStatus { Done, Refused, Unknown }
    queuebench::profile::Arrivals { Constant, Poisson }
    queuebench::profile::Consumers { Running, Paused, Absent }
    queuebench::profile::FaultKind { Kill, Pause, Restart, Cut, RollingRestart, CutOneWay, SlowLink(_), SlowDisk(_),
        StalledDisk, FullDisk, FailingDisk, PowerCut, TornPowerCut, KillConsumer, KillProducer }
    queuebench::profile::FaultTarget { Server(_), Follower, Leader, Random, Minority, Majority, All }
    queuebench::profile::Keys { None, Uniform { count }, Zipf { count, exponent }, Trace }
    queuebench::profile::MessageIds { Unique, None }
    queuebench::profile::Model { Open, Closed }
    queuebench::profile::Payload { Fixed { size }, Random { size, random_ratio }, Json { size }, File { path, size },
        Trace { path, size } }
    queuebench::profile::RateShape { Constant(_), Ramp { from, to }, Steps(_), Spike { base, peak, at, lasts }, Trace(_)
        }
    queuebench::profile::TraceFormat { Jsonl, Json, Csv }
    queuebench::run::ShardFailure { Failed(_), TimeLimit(_) }
    queuebench::run::Task { Rounds, Capacity(_) }
    queuebench::store::Api { Kv, Etcd }
    queuebench::store::StoreOperation { Put, Get, GetSerializable, Mixed, Cas, Range }
    queuebench::subject::SettingsError { Override { place, reason }, Queue { subject, source } }
    queuebench::subject::SubjectConfig { Null, Memory(_), Nats(_), Kafka(_), Composite(_), Queue(_), Pipeline(_) }
    queuebench::trial::TrialError { Queue(_), Publish { producer, reason }, Subscribe { group, consumer, reason },
        Users(_), NotReady { what, waited }, Histogram(_), Thread(_), Panicked(_) }
    raft::identity::Membership { Founder(_), Joiner }
    raft::node::MembershipError { NotLeader(_), InProgress, NotFound(_), Invalid(_), Unreachable(_), Unknown(_) }
    reports::gate::GateOutcome { Holds, Broken, NotEnoughData }
    reports::record::CapacityLimit { Slo, Harness, UpperBound, Time }
    reports::record::ComparisonVerdict { Better, Worse, Same, NotEnoughData }
    reports::record::DeliveryVerdict { Kept, Violated }
    reports::record::Durability { Volatile, ProcessCrash, PowerLoss, NodeLoss }
    reports::record::LoadVerdict { Ok, OfferedRateNotReached, GeneratorLimited }
    reports::record::Model { Open, Closed }
    reports::record::ProbeKind { Growth, Bisection, Confirmation }
    reports::record::Provisioner { Embedded, Docker, Native, External }
    reports::statistics::Direction { Lower, Higher }
    reports::statistics::Unit { Microseconds, PerSecond, Bytes, Messages, Share }
    servers::Availability { Available { version, what }, Obtainable { version, how }, Closed { reason } }
    servers::ContainerNetwork { Auto, Host, Published }
    servers::Provisioner { Docker, Native, External }
    servers::ServiceError { Spawn { name, source }, Exited { name, status, last_words }, NotReady { name, waited,
        last_words }, Unclean { name, status, last_words }, Killed { name, waited } }
    servers::Via { Auto, Docker, Native }
}
