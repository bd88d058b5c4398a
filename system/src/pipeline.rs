//! Four services that take messages over HTTP or gRPC, put them into a queue and process them.
//!
//! Implement [`processor::Processing`], and pass it to [`embedded::start_processing`].

/// The settings of the four services.
pub mod config {
    pub use queuebench_pipeline::config::{
        ConfigError, Env, GatewayConfig, GrpcConfig, IngestConfig, KafkaAccess, ProcessorConfig, ProxyError,
        Resolver, ServerConfig, Settings, TlsConfig, TrustedProxies, UpstreamConfig,
    };
}

/// All four services in your process, on free loopback ports.
pub mod embedded {
    pub use queuebench_pipeline::embedded::{Embedded, StartError, start, start_processing, start_with};
}

/// The service that checks tokens and rate limits of HTTP requests.
pub mod gateway {
    pub use queuebench_pipeline::gateway::Gateway;
}

/// The service that takes messages over gRPC.
pub mod grpc {
    pub use queuebench_pipeline::grpc::{GrpcServer, StartError};

    /// The messages of `system/proto`, and a client.
    pub mod proto {
        pub use queuebench_pipeline::grpc::proto::{
            DataMessage, IngestRequest, IngestResponse, ProcessingResult, ServiceStatus,
            ingest_service_client,
        };
    }
}

/// The service that makes a message of an HTTP request.
pub mod ingest {
    pub use queuebench_pipeline::ingest::Ingest;
}

/// The service that owns the queue and runs your processing.
pub mod processor {
    pub use queuebench_pipeline::processor::{
        DeadLetter, DeadLetterQueue, Parts, Prefix, Processing, ProcessingError, ProcessingResult, Processor,
        ResultSink, ShutdownError, StartError, start_processing, start_with,
    };
}

/// The message that your processing gets.
pub mod wire {
    pub use queuebench_pipeline::wire::{DataMessage, WireError};
}
