//! `client = "stock"`: tokio-postgres with prepared statements, a row and a commit for each statement.
//!
//! Each publisher and each subscriber has a pool. A connection runs one statement at a time. If one breaks, the
//! statements on the others finish, and the whole pool is opened again.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;

use futures_util::future::try_join_all;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_postgres::error::Severity;
use tokio_postgres::{AsyncMessage, Client, Config, NoTls, Statement};

use super::address::{Encryption, Route};
use super::protocol::ConnectionError;
use super::{PostgresConfig, STOCK_BEHIND_POOLER, connection, sql};
use crate::wire::invalid;

pub(super) mod consumer;
pub(super) mod publisher;

impl From<tokio_postgres::Error> for ConnectionError {
    /// Only an error that rolled a statement back becomes `Server`. A fatal one may come after the commit.
    fn from(error: tokio_postgres::Error) -> Self {
        match error.as_db_error().filter(|it| it.parsed_severity() == Some(Severity::Error)) {
            Some(it) => Self::Server { code: it.code().code().to_owned(), message: it.message().to_owned() },
            None => io::Error::other(crate::with_causes(&error)).into(),
        }
    }
}

/// A connection with its prepared statements, in the order in which the pool got them.
struct Session {
    client: Client,
    statements: Vec<Statement>,
}

impl Session {
    async fn prepare(client: Client, settings: &str, statements: &[&str]) -> Result<Self, ConnectionError> {
        client.batch_execute(settings).await?;
        let mut prepared = Vec::new();
        for statement in statements {
            prepared.push(client.prepare(statement).await?);
        }
        Ok(Self { client, statements: prepared })
    }
}

#[derive(Default)]
pub(super) struct Pool {
    sessions: Vec<Session>,
    /// Each connection's task, which ends when the connection breaks.
    connections: JoinSet<ConnectionError>,
    notified: Arc<Notify>,
}

impl Pool {
    async fn open(
        config: &PostgresConfig,
        size: usize,
        settings: &[(&str, &str)],
        statements: &[&str],
    ) -> Result<Self, ConnectionError> {
        // Our own client chooses host, database and TLS, so that an address means the same to both.
        let route = Route::from_config(config).map_err(invalid)?;
        let (probe, host, database) = connection::locate(config, &route).await?;
        if probe.is_pooled() {
            return Err(invalid(STOCK_BEHIND_POOLER).into());
        }
        let encryption = if probe.is_encrypted { Encryption::Always } else { Encryption::Never };
        drop(probe);
        let mut login = Config::new();
        login.user(&config.user).dbname(database).application_name(route.application_name());
        if let Some(password) = &config.password {
            login.password(password.reveal());
        }
        if let Some(options) = route.address.get("options") {
            login.options(options);
        }
        let settings = sql::set(&[&config.session_settings(), settings].concat());
        // One after the other, the connections to a distant server would not be ready within the connect timeout.
        let connect = || async {
            let stream = connection::open_socket(&route, host, encryption).await?.0.stream;
            // The stream is encrypted already, if it is to be.
            login.connect_raw(stream, NoTls).await.map_err(ConnectionError::from)
        };
        let mut pool = Self::default();
        let mut preparing = Vec::new();
        let connecting: Vec<_> = std::iter::repeat_with(connect).take(size).collect();
        for (client, mut connection) in try_join_all(connecting).await? {
            let notified = Arc::clone(&pool.notified);
            pool.connections.spawn(async move {
                loop {
                    match poll_fn(|context| connection.poll_message(context)).await {
                        Some(Ok(AsyncMessage::Notification(_))) => notified.notify_one(),
                        Some(Ok(_)) => {}
                        Some(Err(error)) => return error.into(),
                        None => return closed(),
                    }
                }
            });
            preparing.push(Session::prepare(client, &settings, statements));
        }
        pool.sessions = try_join_all(preparing).await?;
        Ok(pool)
    }
}

/// Waits until one of a pool's connections breaks.
async fn broken(connections: &mut JoinSet<ConnectionError>) -> ConnectionError {
    connections.join_next().await.and_then(Result::ok).unwrap_or_else(closed)
}

fn closed() -> ConnectionError {
    io::Error::other("the connection is closed").into()
}
