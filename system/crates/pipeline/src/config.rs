//! Settings of the services. A TOML file overrides the defaults, and environment variables override both.
//!
//! Existing deployments depend on the variables' names, defaults and parsing. An empty variable counts as unset. An
//! integer variable is ignored if it holds no integer, and is an error if it is out of range. The TOML file is strict:
//! an unknown key is an error.

use std::path::{Path, PathBuf};

use queuebench_service::telemetry::redact;
use serde::Deserialize;

mod env;
mod grpc;
mod guard;
mod kafka;
mod processor;
mod resolver;
mod server;
mod upstream;

pub use env::Env;
pub use grpc::GrpcConfig;
pub(super) use guard::GuardConfig;
pub use guard::{ProxyError, TrustedProxies};
pub use kafka::KafkaAccess;
pub use processor::ProcessorConfig;
pub use resolver::Resolver;
pub use server::ServerConfig;
pub use upstream::UpstreamConfig;

use super::rate_limit::RateLimitConfig;

/// The settings are invalid or cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("configuration {path}: {source}")]
    Read {
        /// Which file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The file is not valid TOML, or has an unknown key or a value of the wrong type.
    #[error("configuration {path}: {reason}")]
    Parse {
        /// Which file.
        path: PathBuf,
        /// Line, column and reason.
        reason: String,
    },
    /// A value is out of range.
    #[error("{name} is {value}: {wanted}")]
    Value {
        /// Variable or key.
        name: &'static str,
        /// The rejected value.
        value: String,
        /// The values that are accepted.
        wanted: &'static str,
    },
}

/// Settings of all services; each program uses its own part.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The API gateway.
    pub gateway: GatewayConfig,
    /// The ingest service.
    pub ingest: IngestConfig,
    /// The processor.
    pub processor: ProcessorConfig,
    /// The gRPC server.
    pub grpc: GrpcConfig,
}

impl Settings {
    /// Reads `file`, if there is one, and lets `env` override it.
    ///
    /// # Errors
    /// When the file cannot be read or a value is invalid.
    pub fn load(file: Option<&Path>, env: &Env) -> Result<Self, ConfigError> {
        let mut settings = Self::read(file)?;
        settings.gateway.apply(env)?;
        settings.ingest.apply(env)?;
        settings.processor.apply(env)?;
        settings.grpc.apply(env)?;
        Ok(settings)
    }

    /// Loads the settings of one program. Invalid variables of the other programs do not stop it.
    pub(super) fn load_part<P: ProgramSettings>(file: Option<&Path>, env: &Env) -> Result<P, ConfigError> {
        let mut part = P::from_settings(Self::read(file)?);
        let applied = part.apply(env);
        for warning in env.warnings(&Self::names()) {
            tracing::warn!("{warning}");
        }
        applied.map(|()| part)
    }

    /// An empty environment that has recorded the name of every variable that the services read.
    fn names() -> Env {
        let (env, mut all) = (Env::default(), Self::default());
        // The defaults are valid, so these calls cannot fail.
        let _ = (all.gateway.apply(&env), all.ingest.apply(&env));
        let _ = (all.processor.apply(&env), all.grpc.apply(&env));
        env
    }

    fn read(file: Option<&Path>) -> Result<Self, ConfigError> {
        const FILE_BYTES_MAX: u64 = 1 << 20;
        let Some(path) = file else { return Ok(Self::default()) };
        let text = queuebench_os::text::read_file(path, FILE_BYTES_MAX)
            .map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
        toml::from_str(&text).map_err(|error| ConfigError::Parse {
            path: path.to_owned(),
            reason: describe_toml_error(&text, &error),
        })
    }
}

/// Gives the position and cause of a TOML error. Leaves out the offending value, which may be a secret.
fn describe_toml_error(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    let message = error.message();
    let message =
        match (message.starts_with("invalid "), message.find(['"', '`']), message.rfind(", expected")) {
            (true, Some(value), Some(expected)) if value < expected => {
                format!("{}{}", message[..value].trim_end(), &message[expected..])
            }
            _ => message.to_owned(),
        };
    format!("line {line}, column {column}: {message}")
}

/// The settings of one program.
pub(super) trait ProgramSettings: Sized {
    /// Extracts this program's section.
    fn from_settings(settings: Settings) -> Self;
    /// Applies overrides from environment variables.
    fn apply(&mut self, env: &Env) -> Result<(), ConfigError>;
}

/// Settings of the API gateway, the public HTTP entry point.
#[derive(Clone, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GatewayConfig {
    /// Listen address and limits.
    pub server: ServerConfig,
    /// Where ingest requests go. The deadline of 3 s is longer than the ingest service's own.
    pub ingest: UpstreamConfig,
    /// Where `/enqueue` goes.
    pub processor: UpstreamConfig,
    /// Requests per second for all clients together; 0 means no limit.
    pub rate_limit_total_per_s: f64,
    /// Requests per second for each client address; 0 means no limit.
    pub rate_limit_client_per_s: f64,
    /// Burst size, in seconds of the rate.
    pub rate_limit_burst_s: f64,
    /// Proxies whose `X-Forwarded-For` identifies the client. For any other peer, the peer is the client.
    pub trusted_proxies: TrustedProxies,
    /// If set, requests other than `/health` and `/ready` must carry `Authorization: Bearer <token>`.
    pub bearer_token: Option<String>,
    /// A file of bearer tokens, one per line. The gateway reloads it when it changes.
    pub bearer_token_file: Option<PathBuf>,
    /// If set, a second listener speaks TLS (HTTP/1.1 and HTTP/2).
    pub tls: Option<TlsConfig>,
    /// If set, an admin listener serves `/metrics`, `/health` and `/ready` without a token. It is meant for operators,
    /// not for clients.
    pub metrics_port: Option<u16>,
}

queuebench_service::redacted_debug!(GatewayConfig {
    server,
    ingest,
    processor,
    rate_limit_total_per_s,
    rate_limit_client_per_s,
    rate_limit_burst_s,
    trusted_proxies,
    bearer_token: redact::secret,
    bearer_token_file,
    tls,
    metrics_port
});

/// A TLS listener.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    /// Where it listens.
    pub port: u16,
    /// Certificate chain, PEM.
    pub certificates: PathBuf,
    /// Private key, PEM.
    pub key: PathBuf,
}

impl TlsConfig {
    /// Reads the TLS variables. The gateway and the gRPC server share the certificate, but each has its own `port`.
    fn apply(tls: &mut Option<Self>, env: &Env, port: &'static str, default: u16) -> Result<(), ConfigError> {
        let (certificates, key) = (env.get("API_TLS_CERT"), env.get("API_TLS_KEY"));
        if certificates.is_none() && tls.is_none() {
            let mut asked = None;
            env.optional_port(port, &mut asked)?;
            if asked.is_some() {
                let wanted = "required when a TLS port is set";
                return Err(ConfigError::Value { name: "API_TLS_CERT", value: "unset".into(), wanted });
            }
        }
        match (certificates, key) {
            (Some(certificates), Some(key)) => {
                let configured = tls.as_ref().map_or(default, |tls| tls.port);
                let mut new = Self { port: configured, certificates: certificates.into(), key: key.into() };
                env.port(port, &mut new.port)?;
                *tls = Some(new);
                Ok(())
            }
            (None, None) => tls.as_mut().map_or(Ok(()), |tls| env.port(port, &mut tls.port)),
            (certificates, _) => {
                let name = if certificates.is_some() { "API_TLS_KEY" } else { "API_TLS_CERT" };
                let wanted = "certificate and key are needed together";
                Err(ConfigError::Value { name, value: "unset".into(), wanted })
            }
        }
    }
}

impl Default for GatewayConfig {
    fn default() -> Self {
        Self {
            server: ServerConfig { port: 8080, ..ServerConfig::default() },
            ingest: UpstreamConfig { timeout_ms: 3_000, ..UpstreamConfig::to("http://localhost:8081") },
            processor: UpstreamConfig { timeout_ms: 3_000, ..UpstreamConfig::to("http://localhost:8082") },
            rate_limit_total_per_s: 0.0,
            rate_limit_client_per_s: 0.0,
            rate_limit_burst_s: 1.0,
            trusted_proxies: TrustedProxies::default(),
            bearer_token: None,
            bearer_token_file: None,
            tls: None,
            metrics_port: None,
        }
    }
}

impl ProgramSettings for GatewayConfig {
    fn from_settings(settings: Settings) -> Self {
        settings.gateway
    }

    fn apply(&mut self, env: &Env) -> Result<(), ConfigError> {
        self.server.apply(env, "API_PORT")?;
        env.text("INGEST_URL", &mut self.ingest.url);
        env.text("PROCESSOR_URL", &mut self.processor.url);
        self.ingest.validate("INGEST_URL")?;
        self.processor.validate("PROCESSOR_URL")?;
        let rates = [
            &mut self.rate_limit_total_per_s,
            &mut self.rate_limit_client_per_s,
            &mut self.rate_limit_burst_s,
        ];
        let tokens = (&mut self.bearer_token, &mut self.bearer_token_file);
        GuardConfig::apply(env, rates, tokens, &mut self.trusted_proxies)?;
        TlsConfig::apply(&mut self.tls, env, "API_TLS_PORT", 8443)?;
        env.optional_port("METRICS_PORT", &mut self.metrics_port)
    }
}

impl GatewayConfig {
    pub(super) fn guard(&self) -> GuardConfig {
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

/// Settings of the ingest service, which turns client requests into messages.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IngestConfig {
    /// Listen address and limits.
    pub server: ServerConfig,
    /// Where messages go. The deadline of 2.5 s lies between the gateway's and the processor's.
    pub processor: UpstreamConfig,
    /// Refuse requests with an empty source or no data. Off: they are accepted, as clients expect.
    pub validate: bool,
}

impl Default for IngestConfig {
    fn default() -> Self {
        Self {
            server: ServerConfig { port: 8081, ..ServerConfig::default() },
            processor: UpstreamConfig { timeout_ms: 2_500, ..UpstreamConfig::to("http://localhost:8082") },
            validate: false,
        }
    }
}

impl ProgramSettings for IngestConfig {
    fn from_settings(settings: Settings) -> Self {
        settings.ingest
    }

    fn apply(&mut self, env: &Env) -> Result<(), ConfigError> {
        self.server.apply(env, "INGEST_PORT")?;
        env.text("PROCESSOR_URL", &mut self.processor.url);
        self.processor.validate("PROCESSOR_URL")?;
        env.flag("VALIDATE_MESSAGES", &mut self.validate);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
