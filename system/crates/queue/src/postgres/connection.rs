//! Opens an authenticated connection.

use std::io;
use std::time::Duration;

use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep};

use super::address::{Encryption, Route};
use super::low_water::LowWaterMark;
use super::protocol::{Connection, ConnectionError, malformed, within};
use super::{BACKEND, PostgresConfig, failed};
use crate::QueueError;
use crate::address::Address;
use crate::wire::{self, invalid, trust};

/// The pause between two attempts to connect.
const PAUSE: Duration = Duration::from_millis(100);
/// The `SSLRequest` message, which asks the server for TLS before the startup message.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

const INVALID_AUTHORIZATION: &str = "28000";
const INVALID_PASSWORD: &str = "28P01";
const UNKNOWN_DATABASE: &str = "3D000";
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
    crate::compiled_here(retry(config, || connect(config)))
}

/// Calls `connect` until it succeeds, fails for good, or the connect timeout has passed.
pub(super) async fn retry<T, F: Future<Output = Result<T, ConnectionError>>>(
    config: &PostgresConfig,
    connect: impl Fn() -> F,
) -> Result<T, QueueError> {
    let deadline = Instant::now() + config.connect_timeout();
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let failure = match within(left, connect()).await {
            Ok(connection) => return Ok(connection),
            Err(failure) => failure,
        };
        if failure.has_code(&[INVALID_PASSWORD, INVALID_AUTHORIZATION]) {
            return Err(failed(&match failure.has_code(&[INVALID_PASSWORD]) {
                true => "the server refused the log-in".to_owned(),
                false => format!("the server refused the log-in: {failure}"),
            }));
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
}

/// Tries each host once. Of several hosts, those that take no writes are passed over.
pub(super) async fn connect(config: &PostgresConfig) -> Result<Connection, ConnectionError> {
    let route = Route::from_config(config).map_err(invalid)?;
    Ok(locate(config, &route).await?.0)
}

/// Like [`connect`], and also returns the host's index and the database.
pub(super) async fn locate<'a>(
    config: &'a PostgresConfig,
    route: &Route,
) -> Result<(Connection, usize, &'a str), ConnectionError> {
    let mut failure = None;
    for index in 0..route.address.hosts.len() {
        match within(route.limit, Box::pin(connect_to(config, route, index))).await {
            Err(error) if error.is_transient() => failure = failure.or(Some(error)),
            ended => return ended.map(|(connection, database)| (connection, index, database)),
        }
    }
    Err(failure.expect("an address has a host"))
}

async fn connect_to<'a>(
    config: &'a PostgresConfig,
    route: &Route,
    index: usize,
) -> Result<(Connection, &'a str), ConnectionError> {
    let mut database = if route.address.get("dbname").is_some() { &config.user } else { &config.database };
    let (mut encryption, mut fallback, mut refusal) = (route.encryption, route.fallback, None);
    loop {
        let error = match start(config, route, index, encryption, database).await {
            Ok(connection) => return Ok((connection, database)),
            Err(error) => error,
        };
        if error.has_code(&[UNKNOWN_DATABASE]) && *database != config.database {
            database = &config.database;
            continue;
        }
        match fallback.take() {
            Some(other)
                if !error.is_transient() && !error.has_code(&[INVALID_PASSWORD, UNKNOWN_DATABASE]) =>
            {
                (encryption, refusal) = (other, Some(error));
            }
            _ => return Err(refusal.unwrap_or(error)),
        }
    }
}

/// Opens the socket. With TLS, also returns the data that binds a log-in to it.
pub(super) async fn open_socket(
    route: &Route,
    index: usize,
    encryption: Encryption,
) -> io::Result<(Connection, Option<Vec<u8>>)> {
    let host = &route.address.hosts[index];
    let (name, port) = Address::name_and_port(host);
    let port = port.unwrap_or("5432");
    let name = route.address.get("hostaddr").and_then(|list| list.split(',').nth(index)).unwrap_or(name);
    if name.starts_with('/') {
        return Ok((
            Connection::new(wire::connect_local(&format!("{name}/.s.PGSQL.{port}")).await?, None),
            None,
        ));
    }
    let mut stream = wire::connect(&format!("{name}:{port}")).await?;
    let low_water = LowWaterMark::for_socket(&stream);
    if encryption != Encryption::Never {
        stream.write_all(&SSL_REQUEST).await?;
        if stream.read_u8().await? == b'S' {
            let stream = route.tls.secure(stream, host, route.verify).await?;
            let binding =
                stream.get_ref().1.peer_certificates().and_then(<[_]>::first).map(|it| trust::end_point(it));
            return Ok((Connection::new(stream, low_water), binding));
        }
        if encryption == Encryption::Always {
            return Err(invalid("the server does not encrypt connections"));
        }
    }
    Ok((Connection::new(Box::new(stream), low_water), None))
}

async fn start(
    config: &PostgresConfig,
    route: &Route,
    index: usize,
    encryption: Encryption,
    database: &str,
) -> Result<Connection, ConnectionError> {
    let (mut connection, binding) = open_socket(route, index, encryption).await?;
    connection.is_encrypted = binding.is_some();
    let binding = match binding {
        None if route.binds_channel => return Err(invalid("`channel_binding=require` needs TLS").into()),
        binding => binding.filter(|_| route.binds_channel),
    };
    let address = &route.address;
    let mut parameters = vec![
        ("user", config.user.as_str()),
        ("database", database),
        ("application_name", route.application_name()),
        ("client_encoding", "UTF8"),
    ];
    parameters.extend(address.get("options").map(|options| ("options", options)));
    frontend::startup_message(parameters, &mut connection.output)?;
    log_in(&mut connection, config, binding).await?;
    let announced = connection.response().await?.process_id();
    let fields =
        connection.query("SELECT pg_backend_pid(), current_setting('transaction_read_only')").await?;
    let [process, read_only] = &fields[..] else { return Err(malformed().into()) };
    if read_only == "on" && address.hosts.len() > 1 {
        return Err(io::Error::other(format!("{} takes no writes", address.hosts[index])).into());
    }
    // A pooler announces a process id of its own making, because the process changes.
    if announced != process.parse().ok() {
        connection.share_session();
    }
    connection.set(&config.session_settings()).await?;
    Ok(connection)
}

/// Answers the server's authentication requests until it accepts the user. With a `binding`, only a log-in that uses it
/// will do.
async fn log_in(
    connection: &mut Connection,
    config: &PostgresConfig,
    mut binding: Option<Vec<u8>>,
) -> Result<(), ConnectionError> {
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
        let mechanism = if binding.is_some() { SCRAM_SHA_256_PLUS } else { SCRAM_SHA_256 };
        match (request, &mut scram) {
            (SASL, None) if data.split(|byte| *byte == 0).any(|name| name == mechanism.as_bytes()) => {
                let binding = binding
                    .take()
                    .map_or_else(ChannelBinding::unsupported, ChannelBinding::tls_server_end_point);
                let scram = scram.insert(ScramSha256::new(password()?, binding));
                frontend::sasl_initial_response(mechanism, scram.message(), output)?;
            }
            _ if binding.is_some() => {
                return Err(invalid("the server offers no log-in with channel binding").into());
            }
            (ACCEPTED, None) => return Ok(()),
            (CLEAR_TEXT, None) => frontend::password_message(password()?, output)?,
            (MD5, None) => {
                let salt = data.try_into().map_err(|_| malformed())?;
                frontend::password_message(
                    md5_hash(config.user.as_bytes(), password()?, salt).as_bytes(),
                    output,
                )?;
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
