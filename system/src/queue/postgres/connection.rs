//! Opens an authenticated connection.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::error::SqlState;
use tokio_postgres::{AsyncMessage, Client, Config, NoTls};

use super::{BACKEND, PostgresConfig, failed};
use crate::wire::{self, Stream};
use crate::{Durability, QueueError};

/// The pause between two attempts to connect.
const PAUSE: Duration = Duration::from_millis(100);

/// What went wrong with a connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    /// Connecting failed, or the connection broke.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// An error from the server or the client library.
    #[error("{}", error_message(.0))]
    Postgres(#[from] tokio_postgres::Error),
    /// No answer in time.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
}

/// The server's message, if there is one. The client library's `Display` omits it.
fn error_message(error: &tokio_postgres::Error) -> String {
    error.as_db_error().map_or_else(|| error.to_string(), |error| error.message().to_owned())
}

impl ConnectionError {
    /// Whether authentication failed.
    fn is_login(&self) -> bool {
        let Self::Postgres(error) = self else { return false };
        let codes = [SqlState::INVALID_PASSWORD, SqlState::INVALID_AUTHORIZATION_SPECIFICATION];
        error.code().is_some_and(|code| codes.contains(code))
            || error.to_string().contains("password missing")
    }

    /// Whether a retry may succeed.
    fn is_transient(&self) -> bool {
        match self {
            Self::Io(error) => error.kind() != std::io::ErrorKind::InvalidInput,
            Self::Postgres(error) => error.code().is_none_or(|code| *code == SqlState::CANNOT_CONNECT_NOW),
            Self::TimedOut(_) => true,
        }
    }
}

/// Connects, and retries until the connect timeout. Each `NOTIFY` signals `wakeup`.
pub(super) fn open(
    config: &PostgresConfig,
    wakeup: Option<Arc<Notify>>,
) -> impl Future<Output = Result<Client, QueueError>> + Send {
    crate::compiled_here(async move {
        let deadline = Instant::now() + config.connect_timeout();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let failure = match timeout(left, connect(config, wakeup.clone())).await {
                Ok(Ok(client)) => return Ok(client),
                Ok(Err(failure)) => failure,
                Err(_) => ConnectionError::TimedOut(left),
            };
            if failure.is_login() {
                return Err(failed("the server refused the log-in"));
            }
            if !failure.is_transient() {
                return Err(failed(&failure.to_string()));
            }
            if Instant::now() + PAUSE >= deadline {
                return Err(QueueError::Unreachable {
                    backend: BACKEND,
                    address: config.address.clone(),
                    waited: config.connect_timeout(),
                    reason: failure.to_string(),
                });
            }
            sleep(PAUSE).await;
        }
    })
}

/// Connects once. A task that ends with the client reads the server's asynchronous messages.
pub(super) async fn connect(
    config: &PostgresConfig,
    wakeup: Option<Arc<Notify>>,
) -> Result<Client, ConnectionError> {
    let stream = wire::connect(&config.address).await?;
    let stream: Box<dyn Stream> = match &config.tls {
        Some(tls) => tls.secure_after(stream, &config.address, &SSL_REQUEST, b'S').await?,
        None => Box::new(stream),
    };
    let mut settings = Config::new();
    settings.user(&config.user).dbname(&config.database).application_name("queuebench");
    // The stream is already encrypted if TLS is configured.
    settings.ssl_mode(tokio_postgres::config::SslMode::Disable);
    if let Some(password) = &config.password {
        settings.password(password.reveal());
    }
    let (client, mut connection) = settings.connect_raw(stream, NoTls).await?;
    tokio::spawn(async move {
        let mut messages = stream::poll_fn(move |cx| connection.poll_message(cx));
        while let Some(message) = messages.next().await {
            match message {
                Ok(AsyncMessage::Notification(_)) => {
                    if let Some(wakeup) = &wakeup {
                        wakeup.notify_one();
                    }
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(%error, "connection broke");
                    break;
                }
            }
        }
        // Wake a consumer that waits for a notification, so that it notices the closed connection.
        if let Some(wakeup) = &wakeup {
            wakeup.notify_one();
        }
    });
    let commit = if config.durability == Durability::Volatile { "off" } else { "on" };
    client.batch_execute(&format!("SET synchronous_commit = {commit}")).await?;
    Ok(client)
}

/// The `SSLRequest` message, which asks the server for TLS before the startup message.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
