//! Connects to the server, with a timeout and with errors that name the cause.
//!
//! A publishing connection does not reconnect by itself. Data written to a broken socket is lost silently, so its owner
//! (`publish_connection`) must decide what to resend before any newer message goes out. Other connections reconnect by themselves,
//! without limit, and to the next server each time.
//!
//! The futures are boxed. The client library's code then compiles once, with this crate, and not again in every program
//! and test that uses a queue.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_nats::rustls::Error as TlsError;
use async_nats::rustls::crypto::ring;
use async_nats::{
    Client, ConnectError, ConnectErrorKind, ConnectOptions, Event, ReconnectToServer, ServerAddr,
};
use futures_util::future::{BoxFuture, select_all};
use tokio::time::{Instant, timeout_at};

use super::config::setting;
use super::{BACKEND, NatsAuth, NatsConfig};
use crate::{ClientKind, QueueError, with_causes};

/// Pause between two attempts at one server while opening.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// How long a server may take to answer before the next one is tried as well.
const HEAD_START: Duration = Duration::from_millis(200);

/// The longest pause between two attempts to reconnect. The library's own grows to four seconds, which a report would
/// count as the server's outage.
pub(super) const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// No connection is ever made to port 0, so a client that knows only this address gives up at once.
const NOWHERE: &str = "nats://127.0.0.1:0";

/// The callback for a connection's events.
pub(super) type OnEvent = Arc<dyn Fn(&Event) + Send + Sync>;

/// A connection that reconnects by itself. That of a stock client keeps the library's pauses.
pub(super) fn connect<'a>(
    config: &'a NatsConfig,
    name: &'a str,
    kind: ClientKind,
    subscription_capacity: usize,
    on_event: OnEvent,
) -> BoxFuture<'a, Result<Client, QueueError>> {
    Box::pin(async move {
        let mut options = options(config, name, subscription_capacity, &on_event).await?;
        if kind == ClientKind::Tuned {
            options = options.reconnect_delay_callback(reconnect_pause);
        }
        first_to_answer(config, 0, options).await
    })
}

/// The pause before an attempt, counted from 1. It doubles, as the library's does.
fn reconnect_pause(attempt: usize) -> Duration {
    if attempt <= 1 {
        Duration::ZERO
    } else {
        Duration::from_millis(1 << (attempt - 1).min(16)).min(LONGEST_PAUSE)
    }
}

/// A connection that does not reconnect. [`Event::Disconnected`] reports that it broke. Each `turn` prefers the next
/// server.
pub(super) fn connect_once<'a>(
    config: &'a NatsConfig,
    name: &'a str,
    turn: usize,
    capacity: usize,
    on_event: OnEvent,
) -> BoxFuture<'a, Result<Client, QueueError>> {
    Box::pin(async move {
        let nowhere = NOWHERE.parse::<ServerAddr>().map_err(|error| failed(error.to_string()))?;
        let options = options(config, name, capacity, &on_event)
            .await?
            .client_capacity(capacity)
            // Servers that the cluster announces must not fill the pool again.
            .ignore_discovered_servers()
            .max_reconnects(1)
            .reconnect_delay_callback(|_| Duration::ZERO);
        let client = first_to_answer(config, turn, options).await?;
        let emptied = client.set_server_pool(std::slice::from_ref(&nowhere)).await;
        emptied.map_err(|error| failed(format!("the connection broke at once: {}", with_causes(&error))))?;
        Ok(client)
    })
}

/// Tries all servers at once, each a little after the one before it. A frozen server accepts connections and then says
/// nothing, so waiting for one after the other would spend the whole timeout on it.
async fn first_to_answer(
    config: &NatsConfig,
    turn: usize,
    options: ConnectOptions,
) -> Result<Client, QueueError> {
    let addresses = &addresses(config)?;
    let options = &options;
    let attempts = (0..).zip(turn..turn + addresses.len()).map(|(place, server)| {
        Box::pin(async move {
            let mut attempts = Attempts::new(config);
            if place > 0 {
                tokio::time::sleep(HEAD_START.min(config.connect_timeout() / 8) * place).await;
            }
            loop {
                let connecting = in_turn_from(server, options.clone()).connect(addresses.as_slice());
                let outcome = timeout_at(attempts.deadline, connecting).await;
                if let Some(client) = attempts.classify(outcome.ok())? {
                    return Ok(client);
                }
                attempts.pause().await;
            }
        })
    });
    select_all(attempts).await.0
}

/// Connects to the server at `first`, and reconnects to the next one each time. The library's own choice may be the
/// server that has just gone silent.
fn in_turn_from(first: usize, options: ConnectOptions) -> ConnectOptions {
    let turn = AtomicUsize::new(first);
    options.reconnect_to_server_callback(move |servers, _| {
        let next = turn.fetch_add(1, Relaxed).checked_rem(servers.len());
        std::future::ready(next.map(|at| ReconnectToServer { addr: servers[at].addr.clone(), delay: None }))
    })
}

/// Whether the server or the account is at its limit. The library passes that on only in the server's words.
fn says_no_more_connections(error: &ConnectError) -> bool {
    let words = with_causes(error).to_ascii_lowercase();
    words.contains("maximum connections exceeded")
        || words.contains("maximum account active connections exceeded")
}

/// Retries connecting after network errors until the deadline.
struct Attempts<'a> {
    config: &'a NatsConfig,
    deadline: Instant,
    reason: String,
}

impl<'a> Attempts<'a> {
    fn new(config: &'a NatsConfig) -> Self {
        let deadline = Instant::now() + config.connect_timeout();
        Self { config, deadline, reason: "no answer".to_owned() }
    }

    /// Returns the client, a permanent error, or `Ok(None)` to retry. An `outcome` of `None` is a timeout.
    fn classify(
        &mut self,
        outcome: Option<Result<Client, ConnectError>>,
    ) -> Result<Option<Client>, QueueError> {
        let addresses = || self.config.servers.join(", ");
        match outcome {
            Some(Ok(client)) => return Ok(Some(client)),
            Some(Err(error)) => match error.kind() {
                ConnectErrorKind::AuthorizationViolation | ConnectErrorKind::Authentication => {
                    let who =
                        self.config.auth.as_ref().map_or_else(|| "nobody".to_owned(), NatsAuth::describe);
                    let reason =
                        format!("server at {} refused the log-in as {who}: check `auth`", addresses());
                    return Err(failed(reason));
                }
                ConnectErrorKind::ServerParse | ConnectErrorKind::Configuration => {
                    return Err(failed(format!("no connection to {}: {}", addresses(), with_causes(&error))));
                }
                kind if kind == ConnectErrorKind::Tls || is_tls(&error) => {
                    let reason = format!("no TLS with {}: {}; check `tls`", addresses(), with_causes(&error));
                    return Err(failed(reason));
                }
                // To try again and again would keep the connections that we have from the server's other clients.
                _ if self.config.servers.len() == 1 && says_no_more_connections(&error) => {
                    return Err(failed(format!(
                        "server at {} is full: {}",
                        addresses(),
                        with_causes(&error)
                    )));
                }
                _ => self.reason = with_causes(&error),
            },
            None => {}
        }
        if Instant::now() < self.deadline {
            return Ok(None);
        }
        Err(QueueError::Unreachable {
            backend: BACKEND,
            address: addresses(),
            waited: self.config.connect_timeout(),
            reason: std::mem::take(&mut self.reason),
        })
    }

    async fn pause(&self) {
        tokio::time::sleep_until(self.deadline.min(Instant::now() + ROUND_PAUSE)).await;
    }
}

/// Whether the error comes from the TLS library and not from the network.
fn is_tls(error: &ConnectError) -> bool {
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        if let Some(io) = cause.downcast_ref::<std::io::Error>()
            && io.get_ref().is_some_and(|inner| inner.is::<TlsError>())
        {
            return true;
        }
        source = cause.source();
    }
    false
}

async fn options(
    config: &NatsConfig,
    name: &str,
    subscription_capacity: usize,
    on_event: &OnEvent,
) -> Result<ConnectOptions, QueueError> {
    // The client uses the process's default crypto provider, and there is none if a program links two providers. A
    // provider that is already installed stays. A load test on a plain local server must leave that choice to its caller.
    if config.tls.is_some() || !config.servers.iter().all(|server| server.starts_with("nats://127.")) {
        #[allow(deprecated, reason = "newer rustls prefers a provider with post-quantum algorithms")]
        let _ = ring::default_provider().install_default();
    }
    let on_event = Arc::clone(on_event);
    let mut options = ConnectOptions::new()
        .name(name)
        .connection_timeout(config.connect_timeout())
        .request_timeout(Some(config.request_timeout()))
        .ping_interval(Duration::from_millis(config.ping_interval_ms))
        .subscription_capacity(subscription_capacity)
        // The only subjects that we publish to were checked when the configuration was read, or come from
        // the server.
        .skip_subject_validation(true)
        .event_callback(move |event| {
            on_event(&event);
            std::future::ready(())
        });
    options = match &config.auth {
        None => options,
        Some(NatsAuth::UserPassword { user, password }) => {
            options.user_and_password(user.clone(), password.reveal().to_owned())
        }
        Some(NatsAuth::Token(token)) => options.token(token.reveal().to_owned()),
        Some(NatsAuth::NkeySeed(seed)) => options.nkey(seed.reveal().to_owned()),
        Some(NatsAuth::CredentialsFile(path)) => options
            .credentials_file(path)
            .await
            .map_err(|error| setting("auth", &format!("credentials file {}: {error}", path.display())))?,
    };
    if let Some(tls) = &config.tls {
        options = options.require_tls(true);
        if let Some(file) = &tls.ca_file {
            options = options.add_root_certificates(file.clone());
        }
        if let (Some(cert), Some(key)) = (&tls.cert_file, &tls.key_file) {
            options = options.add_client_certificate(cert.clone(), key.clone());
        }
        if tls.handshake_first {
            options = options.tls_first();
        }
    }
    if verifies_by_ip(config)? {
        options = options.verify_discovered_servers_by_ip();
    }
    Ok(options)
}

/// Whether the connection has TLS, and the user names every server by its IP address. The library checks a server that
/// the cluster announces against the host name of the one that announced it. Without such a name it would skip them all.
fn verifies_by_ip(config: &NatsConfig) -> Result<bool, QueueError> {
    let servers = addresses(config)?;
    let has_tls = config.tls.is_some() || servers.iter().any(ServerAddr::tls_required);
    Ok(has_tls && servers.iter().all(|server| server.host().parse::<IpAddr>().is_ok()))
}

fn addresses(config: &NatsConfig) -> Result<Vec<ServerAddr>, QueueError> {
    config
        .servers
        .iter()
        .map(|text| {
            text.parse().map_err(|error| setting("servers", &format!("`{text}` is not an address: {error}")))
        })
        .collect()
}

pub(super) fn failed(reason: impl Into<String>) -> QueueError {
    QueueError::Failed { backend: BACKEND, reason: reason.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_servers_are_verified_by_ip_only_where_the_given_ones_are() {
        for (servers, wanted) in [
            ("tls://127.0.0.1:4222,tls://[::1]:4222", true),
            ("tls://127.0.0.1:4222,tls://localhost:4223", false),
            ("nats://127.0.0.1:4222", false),
        ] {
            let servers = servers.split(',').map(str::to_owned).collect();
            let config = NatsConfig { servers, ..NatsConfig::default() };
            assert_eq!(verifies_by_ip(&config), Ok(wanted), "{:?}", config.servers);
        }
    }
}
