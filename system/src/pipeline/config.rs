//! Settings of the services: defaults, then a TOML file, then the environment; the later one counts.
//!
//! The names and defaults of the environment are a contract with existing deployments: an empty variable is an
//! unset one, and an integer variable that holds no integer is ignored. One that is out of range is an error.
//! The TOML file is new and therefore strict: an unknown key is an error.

use std::path::{Path, PathBuf};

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

/// Settings that cannot work.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("configuration {path}: {source}")]
    Read {
        /// Which file.
        path: PathBuf,
        /// What the system said.
        source: std::io::Error,
    },
    /// The file is not what it should be.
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
        /// What it is.
        value: String,
        /// What would be right.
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
    /// When the file cannot be read or a value is impossible.
    pub fn load(file: Option<&Path>, env: &Env) -> Result<Self, ConfigError> {
        let mut settings = Self::read(file)?;
        settings.gateway.apply(env)?;
        settings.ingest.apply(env)?;
        settings.processor.apply(env)?;
        settings.grpc.apply(env)?;
        Ok(settings)
    }

    /// The part of one program. What the environment says of the others is no reason not to start it.
    pub(super) fn load_part<P: Part>(file: Option<&Path>, env: &Env) -> Result<P, ConfigError> {
        let mut part = P::of(Self::read(file)?);
        let applied = part.apply(env);
        for complaint in env.complaints(&Self::names()) {
            tracing::warn!("{complaint}");
        }
        applied.map(|()| part)
    }

    /// An environment without variables that was asked for everything there is.
    fn names() -> Env {
        let (env, mut all) = (Env::default(), Self::default());
        // The defaults can be used.
        let _ = (all.gateway.apply(&env), all.ingest.apply(&env));
        let _ = (all.processor.apply(&env), all.grpc.apply(&env));
        env
    }

    fn read(file: Option<&Path>) -> Result<Self, ConfigError> {
        let Some(path) = file else { return Ok(Self::default()) };
        let text = std::fs::read_to_string(path)
            .map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
        toml::from_str(&text)
            .map_err(|error| ConfigError::Parse { path: path.to_owned(), reason: place(&text, &error) })
    }
}

/// Where a file is wrong and why, without what stands there: it may be a secret.
fn place(text: &str, error: &toml::de::Error) -> String {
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
pub(super) trait Part: Sized {
    /// Taken from those of all.
    fn of(settings: Settings) -> Self;
    /// Lets the environment override them.
    fn apply(&mut self, env: &Env) -> Result<(), ConfigError>;
}

/// The API gateway: the front door.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GatewayConfig {
    /// Where it listens and what it refuses.
    pub server: ServerConfig,
    /// Where ingest requests go. The deadline of 3 s is longer than the ingest service's own.
    pub ingest: UpstreamConfig,
    /// Where `/enqueue` goes.
    pub processor: UpstreamConfig,
    /// Requests a second of all clients together; 0 means without limit.
    pub rate_limit_total_per_s: f64,
    /// Requests a second of each client address; 0 means without limit.
    pub rate_limit_client_per_s: f64,
    /// How many seconds' worth of requests may come at once.
    pub rate_limit_burst_s: f64,
    /// Proxies whose `X-Forwarded-For` says which client a request is of; else it is the connection's peer.
    pub trusted_proxies: TrustedProxies,
    /// If set, requests other than `/health` and `/ready` must carry `Authorization: Bearer <token>`.
    pub bearer_token: Option<String>,
    /// A file with such tokens, one a line, which may change while the program runs.
    pub bearer_token_file: Option<PathBuf>,
    /// If set, a second listener speaks TLS (HTTP/1.1 and HTTP/2).
    pub tls: Option<TlsConfig>,
    /// If set, a further listener serves `/metrics`, `/health` and `/ready`, and asks for no token. It is for those who
    /// run the gateway, not for its clients.
    pub metrics_port: Option<u16>,
}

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
    /// One certificate serves both front doors, each on a port of its own.
    fn apply(tls: &mut Option<Self>, env: &Env, port: &'static str, default: u16) -> Result<(), ConfigError> {
        let (mut certificates, mut key) = (None, None);
        env.optional_text("API_TLS_CERT", &mut certificates);
        env.optional_text("API_TLS_KEY", &mut key);
        if certificates.is_none() && tls.is_none() {
            let mut asked = None;
            env.optional_port(port, &mut asked)?;
            if asked.is_some() {
                let wanted = "set, since a port for TLS is";
                return Err(ConfigError::Value { name: "API_TLS_CERT", value: "unset".into(), wanted });
            }
        }
        match (certificates, key) {
            (Some(certificates), Some(key)) => {
                let mut new = Self { port: default, certificates: certificates.into(), key: key.into() };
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

impl Part for GatewayConfig {
    fn of(settings: Settings) -> Self {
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

/// The ingest service: reads what clients send and makes messages of it.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IngestConfig {
    /// Where it listens and what it refuses.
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

impl Part for IngestConfig {
    fn of(settings: Settings) -> Self {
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
