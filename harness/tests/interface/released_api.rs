//! Every public path of release 0.1.0 (commit 8dd12f3). If this file stops compiling, so do users' programs: give
//! the item its old name back, as a deprecated alias. Never remove or change a path here.
//!
//! A name that occurs twice in a crate is imported `as _` the second time.

#![expect(deprecated, unused_imports, reason = "the paths only have to resolve")]

#[rustfmt::skip]
mod harness {
    use queuebench::{
        capacity::{Bounds, Search, Verdict},
        cli::{Cli, Node},
        clock::{Nanos, Pacing, Precedence, nanos, now, seconds, sharpen_this_thread, sleep_until},
        cluster::{ClusterConfig, ClusterOperation, run, view::{Owners, View, agree, hooks, leader}},
        consistency::{Judgement, STEPS_MAX, Verdict as _, judge, history::{Entry, HistoryError, Kind, Outcome, read,
            write}},
        envelope::{Envelope, LEN, Received},
        event::{Event, Order, Snapshot},
        exit::Exit,
        ledger::{ConsumerLedger, Ledger, ProducerLedger, SeqSet},
        merge::merge,
        operation::{Operate, Operation, OperationOutcome, Outcome as _, SETTLE_DEADLINE, Worker, run as _},
        plan::{Bodies, KeyChoice, PhasePlan, Plan, Schedule, Shard},
        profile::{Arrivals, Consumers, Fault, FaultKind, FaultTarget, Keys, MessageIds, Model, Payload, Phase, Profile,
            ProfileError, RateShape, Think, Trace, TraceFormat, TracePace, TraceRecord, TraceSource, User, Workload,
            builtin::{names, text}},
        recorder::{AckRecorder, Progress, ReceiveRecorder, SendRecorder, WindowClock, WindowCounts, WindowSeries,
            Windows},
        run::{CapacityTask, Gates, RunReport, RunSpec, ShardFailure, Task, TimelineError, run as _,
            environment::gather},
        shard::{HISTOGRAMS_FILE, RECORD_FILE, ShardResult, ShardSpec, read as _, run as _, write as _},
        store::{Api, HISTORY_FILE, StoreConfig, StoreOperation, StoreResult, run as _},
        subject::{Addresses, Backend, SettingsError, SubjectConfig, SubjectRequest, Task as _, configure,
            longest_message, with_queues, null::{Null, NullDelivery, NullPublisher, NullSubscriber},
            pipeline::{Pipeline, PipelineConfig, PipelineDelivery, PipelinePublisher, PipelineSubscriber}},
        trial::{ShardRecord, TrialError, TrialOutcome, TrialSpec, run as _, run_topics},
        ui::{Step, TrialBar, Ui},
        units::{Rate, Size, Span, UnitError},
    };
}

#[rustfmt::skip]
mod system {
    use queuebench_system::{
        cluster::{Applied, Assignment, Builder, ChangeError, ClusterKit, Command, Event, EventStream, Hooks, Located,
            Member, NameError, Node, NodeError, NodeId, Operation, Options, OptionsError, Outcome, PartitionId,
            PartitionRole, Placement, QueryError, Refusal, Responsibility, StartError, State, Topology, TopologyCell,
            bytes64::Base64Bytes, changes::{PlannedChange, RebalancePlan}, command::{AddNode, ClusterConfig,
            Command as _, ENCODING_VERSION, LeaveReason, MAX_LEASE, MIN_LEASE, Operation as _, Outcome as _, Partition,
            Refusal as _, RemoveNode, SetPartitions, UpdatePartition}, duties::{Duty, LeaderView, MOST_DELAYS,
            can_spare, next_duty}, error::{ChangeError as _, QueryError as _, StartError as _}, event::{ChangeReason,
            ClusterStatus, Event as _, HealthChange, LeaseEnd, NodeJoin, NodeLeave, NodeRejoin, PartitionChange,
            Rebalance, RebalanceComplete, RejoinKind, StateReplaced, Trigger}, export::{ExportError, FILE_NAME, write},
            health::{HealthSettings, Judge, OBSERVERS, Observations, Report, Scene, Seen, status, targets},
            hooks::{EventBus, EventStream as _, HookStatistics, Hooks as _, Notice, QUEUE_EVENTS, Told},
            kit::{CHANGE_TIMEOUT, ClusterKit as _, change, consensus, builder::Builder as _, query::{PartitionRole as _,
            Responsibility as _}}, machine::{ClusterMachine, decode}, name::{MAX_KEY_BYTES, MAX_NAME_BYTES,
            NameError as _, NodeId as _, PartitionId as _, check_key, check_name, default_node_name},
            node::{MAX_SERVICES, Member as _, Node as _, NodeError as _, STATUS_ACTIVE, check_address, check_reachable,
            check_services}, options::{Options as _, OptionsError as _, Settings}, placement::{Assignment as _,
            MAX_MEMBERS, MAX_PARTITIONS, MAX_PLACEMENTS, Placement as _, key_hash, partition_of, score}, program::{Args,
            run}, state::{Applied as _, CustomData, Departed, LeaderTerm, Lease, Leases, Lock, MAX_DEPARTED, MAX_LEASES,
            MAX_LOCKS, MAX_TOTAL_BYTES, MAX_VALUE_BYTES, MemberRecord, RebalanceDue, SnapshotError, State as _},
            status::{ConsensusStats, HealthStatus, LeaderInfo, Metrics, NodeHealth, RaftState}, tls::TlsOptions,
            topology::{Located as _, Topology as _, TopologyCell as _, TopologyRef}, view::{Answer, Cluster,
            ClusterBody, HashConfig, KeyLocation, NodesPage, PartitionMap, PartitionStats, Readiness, Show}},
        kv::{client::{FORWARD, HttpAnswer, HttpClient, HttpError, KvClient, KvClientError, location}, command::{Action,
            Alarm, Answer as _, Branch, Check, Command as _, Compact, Compare, Delete, Grant, KeyValue, Operation as _,
            Order, Outcome as _, Put, Range, Refusal as _, Relation, Revoke, SortBy, Step, Target, Txn},
            grpc::proto::{AddMemberRequest, CompareAndSetRequest, CompareAndSetResponse, Consistency, DeleteRequest,
            DeleteResponse, FILE_DESCRIPTOR_SET, GetRequest, GetResponse, KeyValuePair, Member as _, MembersResponse,
            PutRequest, PutResponse, RangeRequest, RangeResponse, RemoveMemberRequest, StatusRequest, StatusResponse,
            TransferLeadershipRequest, cluster_client::ClusterClient, cluster_server::{Cluster as _, ClusterServer,
            SERVICE_NAME}, key_value_client::KeyValueClient, key_value_server::{KeyValue as _, KeyValueServer,
            SERVICE_NAME as _}}, machine::KvMachine, program::{Args as _, run as _}, server::{KvConfig, KvServer,
            Listeners}, service::{Consistency as _, Kv, KvError, Limits, List, PAIRS_MAX, Page, REQUEST_BYTES_MAX,
            REQUEST_ID_MAX}, store::{Found, KeyValue as _, Lease as _, REMEMBERED, RevisionError, Store, Version,
            prefix_end}},
        message::{Headers, Message, MessageId},
        open_files::raise_limit,
        pipeline::{breaker::{Breaker, BreakerConfig}, config::{ConfigError, Env, GatewayConfig, GrpcConfig,
            IngestConfig, ProcessorConfig, ProxyError, Resolver, ServerConfig, Settings as _, TlsConfig, TrustedProxies,
            UpstreamConfig}, embedded::{Embedded, StartError as _, start, start_over, start_with}, gateway::{Gateway,
            start as _}, grpc::{GrpcServer, StartError as _, start as _, proto::{DataMessage, FILE_DESCRIPTOR_SET as _,
            IngestRequest, IngestResponse, ProcessingResult, ServiceStatus, ingest_service_client::IngestServiceClient,
            ingest_service_server::{IngestService, IngestServiceServer, SERVICE_NAME as _}}}, ingest::{Ingest,
            start as _}, processor::{DeadLetter, DeadLetterQueue, Parts, Prefix, Processing, ProcessingError,
            ProcessingResult as _, Processor, ResultSink, ShutdownError, StartError as _, start as _, start_with as _},
            program::{Program, gateway, gateway_with, grpc_server, ingest, ingest_with, processor, processor_with},
            rate_limit::{MAX_CLIENTS, RateLimitConfig, RateLimiter}, wire::{DataMessage as _, IngestRequest as _,
            Metadata, WireError, write_message}},
        queue::{AckError, Acknowledge, Acknowledgement, AnyQueue, Completions, Composite, CompositeConfig, Delivery,
            DeliveryPromise, Depth, Durability, Memory, MemoryConfig, Outcome as _, Producer, Promise, PublishError,
            Publisher, Queue, QueueConfig, QueueError, RejectReason, SingleQueue, Statistics, Submitted, SubscribeError,
            SubscribeOptions, Subscriber, Token, UnknownReason, any::{AnyDelivery, AnyPublisher, AnyQueue as _,
            AnySubscriber, SingleDelivery, SinglePublisher, SingleQueue as _, SingleSubscriber}, composite::{Answers,
            ChildSet, Composite as _, CompositeConfig as _, CompositeDelivery, CompositePublisher, CompositeSubscriber,
            Partial, Partials, Strategy}, conformance::{Capabilities, CaseResult, Factory, Failure, Full, Report as _,
            Verdict, Wanted, batches, broker_restart, cancelled_receive, close_during_publish, depth_follows,
            empty_payload, full_queue, ordering_per_key, payload_limit, publish_after_close, receive_after_close,
            redelivery_after_crash, redelivery_after_nack, run_all, run_all_disturbed, statistics_add_up,
            two_consumers_share, two_groups_each_get_all, unicode}, kafka::{Compression, Kafka, KafkaConfig,
            KafkaDelivery, KafkaPublisher, KafkaSubscriber, Sasl, SaslMechanism, Secret, Tls, Transactions},
            memory::{FullPolicy, Memory as _, MemoryConfig as _, MemoryDelivery, MemoryPublisher, MemorySubscriber,
            Publish, Recv}, nats::{Nats, NatsAuth, NatsConfig, NatsDelivery, NatsPublisher, NatsRetention, NatsStorage,
            NatsSubscriber, NatsTls, Secret as _, take_login, with_login}, producer::{Acknowledgement as _,
            Producer as _}},
        raft::{codec::CodecError, disk::{Disk, DiskFile, RealDisk, write_zeros, memory::{Fault, MemoryDisk}},
            identity::{Identity, IdentityError, Membership, founder_id}, instruments::{Instruments, Stage, Timeline},
            log::{LogConfig, LogHandle, LogReader, LogStore, OpenError}, machine::{Builder as _, Machine, Replica},
            network::{PATH, link, server, dial::Dial, wire::{Hello, Welcome, WireError as _}}, node::{Leader,
            Member as _, MembershipError, Node as _, NodeConfig, ReadPolicy, Role, StartError as _, Status, WriteError,
            forward::Forwarded, reads::{ReadError, ReadPolicy as _}}, program::{run as _, threads},
            snapshot::{SnapshotFile, SnapshotStore}, tls::{HANDSHAKES_MAX, HANDSHAKE_TIMEOUT, TlsError, TlsOptions as _,
            client}, types::{Command as _, NodeId as _, Peer, Reply, Types}},
        telemetry::{logging::{LoggingError, LoggingGuard, TRACE_TARGET, install, provider}, metrics::{Counter, Gauge,
            Histogram, LATENCY_BUCKETS_S, MAX_SERIES_PER_FAMILY, Registry}, process::register,
            trace_context::{TRACEPARENT, TRACESTATE, TraceContext}},
    };
}

#[rustfmt::skip]
mod reports {
    use queuebench_reports::{
        answer::{Answer, answer},
        export::{ExportError, Format, ParseFormatError, hgrm_files, percentile_distribution, to_string},
        folder::{FolderError, HISTOGRAMS_FILE, LOG_FILE, RECORD_FILE, REPORT_FILE, RunFolder, read_record},
        gate::{Gate, GateError, GateResult, ParseGateError, Slo, evaluate_all},
        histograms::{DIGITS, HIGHEST_NS, Histograms, HlogError, Key, Kind, RangeError, Span, TagError, new_histogram,
            hlog::{HlogError as _, Interval, read}},
        merge::{MergeError, WINDOW_BOUND, merge},
        record::{Backlog, Calibration, Capacity, CapacityLimit, CapacitySearch, Comparison, ComparisonVerdict,
            ContainerEngine, Death, Delivery, DeliveryVerdict, Durability, Environment, FORMAT, Fault, Interval as _,
            Latency, LoadVerdict, Model, Phase, PhaseSummary, Probe, ProbeKind, Promise, Provisioner, Resources, Run,
            Series, Settings, Skipped, Subject, Trial, Usage, Verdicts, Warning, Window},
        render::{RUNS_MAX, RenderError, charts, html, html_runs, write_all},
        statistics::{Direction, KEY_METRICS, Metric, NOISE_THRESHOLD, RunComparison, TRIALS_MIN, Unit, WarningCode,
            compare_runs, measured_phases, summarize},
        terminal::summary,
    };
}

#[rustfmt::skip]
mod testcontainers {
    use queuebench_testcontainers::{
        Availability, Backend, Cluster, ContainerNetwork, Credentials, External, Facts, FaultError, LogTail,
        MAX_PAYLOAD_BYTES, Port, Progress, Provisioner, Running, Service, ServiceError, ServiceSpec, StartError,
        StartOptions, UnknownWord, Via, Way, start, start_cluster, survey, sweep,
        require::{is_required, skip, skipped},
    };
}

/// Auto traits that a private field can take away unnoticed.
const _: () = {
    const fn unwind_safe<T: std::panic::UnwindSafe>() {}
    unwind_safe::<queuebench_system::pipeline::config::Env>();
    unwind_safe::<&queuebench_system::pipeline::config::Env>();
    unwind_safe::<queuebench_system::raft::identity::Identity>();
};

/// This struct has no constructor, so users name all its fields.
const _: queuebench::run::Gates = queuebench::run::Gates { gates: Vec::new(), baseline: None };

#[test]
fn backends_sort_as_they_are_listed() {
    assert!(queuebench::subject::Backend::ALL.is_sorted());
}
