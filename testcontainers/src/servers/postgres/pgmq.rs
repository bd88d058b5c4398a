//! Installs pgmq, which is plain SQL, into a PostgreSQL server that we started.
//!
//! The script is in the crate of pgmq's makers. The build embeds it. Only a program that was built without a registry
//! has cargo fetch it at run time.

use std::path::{Path, PathBuf};
use std::{env, fs};

use futures_util::future::LocalBoxFuture;
use queuebench_queue::postgres;
use sha2::{Digest as _, Sha256};

use crate::install::{Availability, Program, once, tool};
use crate::machine::Invocation;
use crate::request::{Server, StartError, StartOptions};

/// Empty if the build could not fetch it.
const EMBEDDED: &str = include_str!(concat!(env!("OUT_DIR"), "/pgmq.sql"));
/// The version and the checksum of the script that `fetch-pgmq.sh` copies.
const VERSION: &str = "1.11.1";
const SHA256: &str = "71cf82eaf1d81394a99f56ddf184c3dc8bf5eeb6f204ef9bad6e146e141eca2e";
/// Names a script to use in place of the pinned one.
const VARIABLE: &str = "QUEUEBENCH_PGMQ_SQL";
const FILE: &str = "pgmq.sql";

/// The bound of a script that the user names.
const SCRIPT_BYTES_MAX: u64 = 16 << 20;

/// Installs pgmq unless the server at `address` has it.
pub(crate) fn install<'a>(
    address: &'a str,
    options: &'a StartOptions,
) -> LocalBoxFuture<'a, Result<(), StartError>> {
    Box::pin(async move {
        let (script, version) = match named_script() {
            Some(path) => {
                let doing = format!("read {}, which {VARIABLE} names", path.display());
                (
                    queuebench_os::text::read_file(&path, SCRIPT_BYTES_MAX).map_err(StartError::io(doing))?,
                    "unknown",
                )
            }
            None if is_pinned(EMBEDDED) => (EMBEDDED.to_owned(), VERSION),
            None => (read_pinned(&fetch(options).await?)?, VERSION),
        };
        let config = super::own_client(address);
        postgres::install_pgmq(&config, &script, version).await.map_err(|error| StartError::Unsuitable {
            backend: Server::named("postgres"),
            address: address.to_owned(),
            reason: format!("installing pgmq: {error}"),
        })
    })
}

pub(crate) fn availability(options: &StartOptions) -> Availability {
    let version = Some(VERSION.to_owned());
    match named_script() {
        Some(path) if path.is_file() => {
            Availability::Available { version: None, what: path.display().to_string() }
        }
        Some(path) => {
            Availability::Closed { reason: format!("{VARIABLE} names {}, which is no file", path.display()) }
        }
        None if is_pinned(EMBEDDED) => {
            Availability::Available { version, what: "built into this program".to_owned() }
        }
        None if cached(options).exists() => {
            Availability::Available { version, what: cached(options).display().to_string() }
        }
        None => match cargo(options) {
            Ok(cargo) => {
                Availability::Obtainable { version, how: format!("fetches it with {}", cargo.display()) }
            }
            Err(error) => Availability::Closed { reason: error.to_string() },
        },
    }
}

fn named_script() -> Option<PathBuf> {
    env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn cached(options: &StartOptions) -> PathBuf {
    options.cache_dir.join(format!("pgmq-{VERSION}.sql"))
}

fn cargo(options: &StartOptions) -> Result<PathBuf, StartError> {
    tool(FILE, "cargo", options, "install Rust, or name the file in QUEUEBENCH_PGMQ_SQL")
}

async fn fetch(options: &StartOptions) -> Result<PathBuf, StartError> {
    let step = format!("fetching pgmq {VERSION} with cargo, once");
    let invocation = |directory: &Path| {
        let script = "fetch-pgmq.sh";
        fs::write(directory.join(script), include_str!("fetch-pgmq.sh"))
            .map_err(StartError::io(format!("write {script}")))?;
        let call =
            Program::at("/bin/sh".into()).call([script.to_owned(), cargo(options)?.display().to_string()]);
        Ok(Invocation { directory: Some(directory.to_owned()), ..call })
    };
    once(options, &step, &cached(options), FILE, invocation).await
}

fn is_pinned(script: &str) -> bool {
    hex::encode(Sha256::digest(script)) == SHA256
}

fn read_pinned(path: &Path) -> Result<String, StartError> {
    let verified = fs::read_to_string(path).and_then(|script| match is_pinned(&script) {
        true => Ok(script),
        false => Err(std::io::Error::other(format!("its checksum is not that of pgmq {VERSION}; delete it"))),
    });
    verified.map_err(StartError::io(format!("use {}", path.display())))
}

#[cfg(test)]
mod tests {
    #[test]
    fn another_script_in_the_cache_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let refusal = super::read_pinned(file.path()).unwrap_err().to_string();
        assert!(refusal.contains("checksum"), "{refusal}");
    }
}
