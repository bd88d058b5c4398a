//! Settings of the gRPC server.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use queuebench_service::telemetry::redact;
use serde::Deserialize;

use super::{
    ConfigError, Env, GuardConfig, ProgramSettings, ServerConfig, Settings, TlsConfig, TrustedProxies,
    UpstreamConfig,
};
use crate::rate_limit::RateLimitConfig;

/// The gRPC server.
#[derive(Clone, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GrpcConfig {
    /// Where it listens.
    pub address: SocketAddr,
    /// The HTTP listener for metrics, health and readiness. Its limits on connections and requests in flight also apply
    /// to gRPC, and its body timeout applies to each gRPC message.
    pub http: ServerConfig,
    /// Where messages go.
    pub processor: UpstreamConfig,
    /// Refuse requests with an empty source or no data (`INVALID_ARGUMENT`).
    pub validate: bool,
    /// Streams that one connection may have open at once. Each keeps a buffer of its largest message until it ends.
    pub max_concurrent_streams: u32,
    /// Messages per second for all clients together; 0 means no limit.
    pub rate_limit_total_per_s: f64,
    /// Messages per second for each client address; 0 means no limit.
    pub rate_limit_client_per_s: f64,
    /// Burst size, in seconds of the rate.
    pub rate_limit_burst_s: f64,
    /// Proxies whose `X-Forwarded-For` identifies the client. For any other peer, the peer is the client.
    pub trusted_proxies: TrustedProxies,
    /// If set, calls other than those of the health service must carry `authorization: Bearer <token>`.
    pub bearer_token: Option<String>,
    /// A file of bearer tokens, one per line. The server reloads it when it changes.
    pub bearer_token_file: Option<PathBuf>,
    /// If set, a second listener speaks TLS.
    pub tls: Option<TlsConfig>,
}

queuebench_service::redacted_debug!(GrpcConfig {
    address,
    http,
    processor,
    validate,
    max_concurrent_streams,
    rate_limit_total_per_s,
    rate_limit_client_per_s,
    rate_limit_burst_s,
    trusted_proxies,
    bearer_token: redact::secret,
    bearer_token_file,
    tls
});

impl Default for GrpcConfig {
    fn default() -> Self {
        Self {
            address: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 50_052),
            http: ServerConfig { port: 50_053, ..ServerConfig::default() },
            processor: UpstreamConfig { timeout_ms: 5_000, ..UpstreamConfig::to("http://localhost:8082") },
            validate: false,
            max_concurrent_streams: 256,
            rate_limit_total_per_s: 0.0,
            rate_limit_client_per_s: 0.0,
            rate_limit_burst_s: 1.0,
            trusted_proxies: TrustedProxies::default(),
            bearer_token: None,
            bearer_token_file: None,
            tls: None,
        }
    }
}

impl ProgramSettings for GrpcConfig {
    fn from_settings(settings: Settings) -> Self {
        settings.grpc
    }

    fn apply(&mut self, env: &Env) -> Result<(), ConfigError> {
        if let Some(text) = env.get("GRPC_ADDR") {
            self.address = text.parse().map_err(|_| ConfigError::Value {
                name: "GRPC_ADDR",
                value: text.to_owned(),
                wanted: "an address and port such as [::]:50052",
            })?;
        }
        self.http.apply(env, "GRPC_HTTP_PORT")?;
        env.text("PROCESSOR_URL", &mut self.processor.url);
        self.processor.validate("PROCESSOR_URL")?;
        env.flag("VALIDATE_MESSAGES", &mut self.validate);
        let rates = [
            &mut self.rate_limit_total_per_s,
            &mut self.rate_limit_client_per_s,
            &mut self.rate_limit_burst_s,
        ];
        let tokens = (&mut self.bearer_token, &mut self.bearer_token_file);
        GuardConfig::apply(env, rates, tokens, &mut self.trusted_proxies)?;
        TlsConfig::apply(&mut self.tls, env, "GRPC_TLS_PORT", 50_054)
    }
}

impl GrpcConfig {
    pub(crate) fn guard(&self) -> GuardConfig {
        GuardConfig {
            bearer_token: self.bearer_token.clone(),
            bearer_token_file: self.bearer_token_file.clone(),
            rate_limit: RateLimitConfig {
                total_per_s: self.rate_limit_total_per_s,
                client_per_s: self.rate_limit_client_per_s,
                burst_s: self.rate_limit_burst_s,
            },
            trusted_proxies: self.trusted_proxies.clone(),
        }
    }
}
