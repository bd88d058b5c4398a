//! `kvctl`: put, get and delete keys of a cluster; finds the leader by itself.
//!
//! Exits with 0 on success, 1 when the key was not found, the store refused or a local file failed, 2 on bad usage, and
//! 3 when no leader was reachable or answered in time. With 3, the message says whether a write may still have been
//! applied.

use std::{
    fmt::Display,
    io::{self, Read as _, Write, stderr, stdout},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use base64::Engine;
use clap::{Parser, Subcommand, ValueEnum, builder::NonEmptyStringValueParser};
use queuebench_kv::{
    client::{BackupError, HttpAnswer, HttpClient, KvClient, KvClientError},
    program,
    service::REQUEST_BYTES_MAX,
};
use queuebench_raft::{backup, tls};
use serde_json::json;

const FAILED: u8 = 1;
const USAGE: u8 = 2;
const NO_LEADER: u8 = 3;

/// Reads and writes keys of a key-value cluster.
#[derive(Debug, Parser)]
#[command(name = "kvctl", version)]
struct Args {
    /// URLs of some nodes, comma separated; one live node is enough
    #[arg(
        long,
        env = "KV_SEEDS",
        global = true,
        value_delimiter = ',',
        default_value = "http://localhost:8081,http://localhost:8082,http://localhost:8083"
    )]
    seeds: Vec<String>,
    /// How long to keep retrying: seconds, or with a unit as in 500ms or 1m30s
    #[arg(long, env = "KV_TIMEOUT", global = true, default_value = "5s", value_parser = program::duration)]
    timeout: Duration,
    /// Output format
    #[arg(long, global = true, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// For `get`: read any node's local state, which may be stale
    #[arg(long, global = true)]
    serializable: bool,
    /// The authority (PEM) that signed the nodes' certificates, for https URLs
    #[arg(long, env = "KV_TLS_AUTHORITY", global = true)]
    tls_authority: Option<PathBuf>,
    /// Client certificate (PEM), if the nodes require one
    #[arg(long, env = "KV_TLS_CERT", global = true)]
    tls_cert: Option<PathBuf>,
    /// Its private key (PEM)
    #[arg(long, env = "KV_TLS_KEY", global = true)]
    tls_key: Option<PathBuf>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Text,
    Json,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Sets KEY to VALUE and prints OK
    Put {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// The value, or - to read it from standard input
        #[arg(allow_hyphen_values = true)]
        value: String,
    },
    /// Prints the value of KEY
    Get {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
    },
    /// Deletes KEY and prints OK
    Del {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// Print how many keys were deleted instead
        #[arg(long)]
        count: bool,
    },
    /// Writes a backup of the whole store to FILE
    Backup { file: PathBuf },
    /// Creates a data directory from a backup, for the first node of a new cluster
    Restore {
        file: PathBuf,
        /// The data directory; it must be empty or absent
        #[arg(long, env = "KV_DATA")]
        data: PathBuf,
        /// Name of the node, as it will be given to kvnode
        #[arg(long, env = "KV_ID")]
        id: String,
        /// Public URL of the node
        #[arg(long, env = "KV_ADVERTISE", value_parser = program::url)]
        advertise: String,
    },
}

fn client(args: &Args) -> Result<HttpClient, String> {
    let own = match (&args.tls_cert, &args.tls_key) {
        (Some(certificate), Some(key)) => Some((certificate.as_path(), key.as_path())),
        (None, None) => None,
        _ => return Err("--tls-cert and --tls-key go together".into()),
    };
    let tls = match &args.tls_authority {
        Some(authority) => Some(tls::client(authority, own).map_err(|error| error.to_string())?),
        None if own.is_some() => return Err("--tls-cert needs --tls-authority".into()),
        None => None,
    };
    Ok(HttpClient::with_tls(tls))
}

fn main() -> ExitCode {
    let args = Args::parse();
    let client = match client(&args) {
        Ok(client) => client,
        Err(error) => return fail(USAGE, &error),
    };
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(FAILED, &error),
    };
    match runtime.block_on(run(&args, client)) {
        Ok(code) => code,
        Err(error @ (KvClientError::NoLeader(_) | KvClientError::Unknown(_))) => fail(NO_LEADER, &error),
        Err(error @ KvClientError::Refused { .. }) => fail(FAILED, &error),
    }
}

/// Prints an error and returns the exit code.
fn fail(code: u8, message: &dyn Display) -> ExitCode {
    // There is nowhere to report a failed write to stderr.
    let _ = writeln!(stderr(), "kvctl: {message}");
    ExitCode::from(code)
}

fn print(bytes: &[u8]) {
    let mut out = stdout().lock();
    let _ = out.write_all(bytes).and_then(|()| out.write_all(b"\n")).and_then(|()| out.flush());
}

async fn run(args: &Args, client: HttpClient) -> Result<ExitCode, KvClientError> {
    let client = KvClient::new(&args.seeds, args.timeout).over(client);
    let json = args.output == Output::Json;
    match &args.action {
        Action::Put { key, value } => {
            let value = match value_of(value) {
                Ok(value) => value,
                Err(error) => return Ok(fail(USAGE, &format!("standard input: {error}"))),
            };
            let answer = client.put(key.as_bytes(), value.into()).await?;
            print(if json { &answer.body } else { b"OK" });
        }
        Action::Get { key } => {
            let Some(answer) = client.get(key.as_bytes(), args.serializable).await? else {
                return Ok(fail(FAILED, &format!("key '{key}' not found")));
            };
            if json { print(describe(key, &answer).to_string().as_bytes()) } else { print(&answer.body) }
        }
        Action::Del { key, count } => {
            let deleted = client.delete(key.as_bytes()).await?;
            match (json, count) {
                (true, _) => print(json!({ "deleted": deleted }).to_string().as_bytes()),
                (false, true) => print(deleted.to_string().as_bytes()),
                (false, false) => print(b"OK"),
            }
        }
        Action::Backup { file } => {
            let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
            if file.is_dir() || folder.is_some_and(|folder| !folder.is_dir()) {
                let message = format!("{}: name a file in a directory that exists", file.display());
                return Ok(fail(FAILED, &message));
            }
            match client.backup(file).await {
                Ok(()) => print(b"OK"),
                Err(error @ BackupError::Unavailable(_)) => return Ok(fail(NO_LEADER, &error)),
                Err(error) => return Ok(fail(FAILED, &error)),
            }
        }
        Action::Restore { file, data, id, advertise } => {
            if let Err(error) = backup::restore(file, data, id, advertise).await {
                return Ok(fail(FAILED, &error));
            }
            print(b"OK");
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The value to store: the argument, or any bytes from standard input for `-`. The store refuses an oversized value.
fn value_of(argument: &str) -> io::Result<Vec<u8>> {
    if argument != "-" {
        return Ok(argument.into());
    }
    let mut value = Vec::new();
    io::stdin().lock().take(REQUEST_BYTES_MAX as u64 + 1).read_to_end(&mut value)?;
    Ok(value)
}

fn describe(key: &str, answer: &HttpAnswer) -> serde_json::Value {
    let number = |name: &str| answer.headers.get(name)?.to_str().ok()?.parse::<i64>().ok();
    json!({
        "key": key,
        "value": base64::engine::general_purpose::STANDARD.encode(&answer.body),
        "revision": number("x-kv-revision"),
        "mod_revision": number("x-kv-mod-revision"),
        "version": number("x-kv-version"),
    })
}
