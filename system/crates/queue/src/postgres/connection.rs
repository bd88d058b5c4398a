//! Opens an authenticated connection.

use std::io;
use std::time::Duration;

use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep};

use super::low_water::LowWaterMark;
use super::protocol::{Connection, ConnectionError, malformed, within};
use super::{BACKEND, PostgresConfig, failed};
use crate::wire::{self, Stream};
use crate::{Durability, QueueError};

/// The pause between two attempts to connect.
const PAUSE: Duration = Duration::from_millis(100);
/// The `SSLRequest` message, which asks the server for TLS before the startup message.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

const INVALID_AUTHORIZATION: &str = "28000";
const INVALID_PASSWORD: &str = "28P01";
/// The server is starting or stopping.
const CANNOT_CONNECT_NOW: &str = "57P03";

impl ConnectionError {
    /// Whether a retry may succeed.
    fn is_transient(&self) -> bool {
        match self {
            Self::Io(error) => error.kind() != io::ErrorKind::InvalidInput,
            Self::Server { .. } => self.has_code(&[CANNOT_CONNECT_NOW]),
            Self::TimedOut(_) => true,
        }
    }
}

/// Connects, and retries until the connect timeout.
pub(super) fn open(config: &PostgresConfig) -> impl Future<Output = Result<Connection, QueueError>> + Send {
    crate::compiled_here(async move {
        let deadline = Instant::now() + config.connect_timeout();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let failure = match within(left, connect(config)).await {
                Ok(connection) => return Ok(connection),
                Err(failure) => failure,
            };
            if failure.has_code(&[INVALID_PASSWORD, INVALID_AUTHORIZATION]) {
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

/// Connects once.
pub(super) async fn connect(config: &PostgresConfig) -> Result<Connection, ConnectionError> {
    let mut stream = wire::connect(&config.address).await?;
    let low_water = LowWaterMark::of(&stream);
    let stream: Box<dyn Stream> = match &config.tls {
        Some(tls) => {
            stream.write_all(&SSL_REQUEST).await?;
            if stream.read_u8().await? != b'S' {
                let reason = "the server does not encrypt connections";
                return Err(io::Error::new(io::ErrorKind::InvalidInput, reason).into());
            }
            tls.secure(stream, &config.address).await?
        }
        None => Box::new(stream),
    };
    let mut connection = Connection::new(stream, low_water);
    let parameters = [
        ("user", config.user.as_str()),
        ("database", &config.database),
        ("application_name", "queuebench"),
        ("client_encoding", "UTF8"),
    ];
    frontend::startup_message(parameters, &mut connection.output)?;
    log_in(&mut connection, config).await?;
    connection.response().await?;
    let commit = if config.durability == Durability::Volatile { "off" } else { "on" };
    connection.query(&format!("SET synchronous_commit = {commit}")).await?;
    Ok(connection)
}

/// Answers the server's authentication requests until it accepts the user.
async fn log_in(connection: &mut Connection, config: &PostgresConfig) -> Result<(), ConnectionError> {
    const ACCEPTED: u32 = 0;
    const CLEAR_TEXT: u32 = 3;
    const MD5: u32 = 5;
    const SASL: u32 = 10;
    const SASL_CONTINUE: u32 = 11;
    const SASL_FINAL: u32 = 12;

    let password = || match &config.password {
        Some(password) => Ok(password.reveal().as_bytes()),
        None => {
            Err(ConnectionError::Server { code: INVALID_PASSWORD.into(), message: "password missing".into() })
        }
    };
    // While this is `Some`, the server has yet to prove that it knows the password.
    let mut scram: Option<ScramSha256> = None;
    loop {
        let (tag, body) = connection.message().await?;
        let (request, data) = match (tag, body.split_first_chunk()) {
            (b'R', Some((request, data))) => (u32::from_be_bytes(*request), data),
            (b'E', _) => return Err(ConnectionError::of_server(&body)),
            _ => return Err(malformed().into()),
        };
        let output = &mut connection.output;
        match (request, &mut scram) {
            (ACCEPTED, None) => return Ok(()),
            (CLEAR_TEXT, None) => frontend::password_message(password()?, output)?,
            (MD5, None) => {
                let salt = data.try_into().map_err(|_| malformed())?;
                frontend::password_message(
                    md5_hash(config.user.as_bytes(), password()?, salt).as_bytes(),
                    output,
                )?;
            }
            (SASL, None) if data.split(|byte| *byte == 0).any(|name| name == SCRAM_SHA_256.as_bytes()) => {
                let scram = scram.insert(ScramSha256::new(password()?, ChannelBinding::unsupported()));
                frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), output)?;
            }
            (SASL_CONTINUE, Some(scram)) => {
                scram.update(data)?;
                frontend::sasl_response(scram.message(), output)?;
            }
            (SASL_FINAL, Some(begun)) => {
                begun.finish(data)?;
                scram = None;
            }
            (_, Some(_)) => return Err(malformed().into()),
            (_, None) => {
                let reason = "the server asks for a log-in other than scram-sha-256, md5, password or cert";
                return Err(io::Error::new(io::ErrorKind::InvalidInput, reason).into());
            }
        }
    }
}
