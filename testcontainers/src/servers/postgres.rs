//! PostgreSQL: one server, or a primary with synchronous standbys. No standby is promoted when the primary dies.
//!
//! Its superuser can run programs with our rights, so every connection needs a password.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use queuebench_queue::Durability;
use queuebench_queue::client::{Client as _, QueueSpec};
use queuebench_queue::postgres::{Postgres as Queue, PostgresConfig, Secret, inspect, read_address};
use rustix::process::Signal;

use crate::install::{CondaPackage, Installer, Program};
use crate::machine::{Invocation, is_executable};
use crate::recipe::limit::{Effect, Limit};
use crate::recipe::probe::{NotReady, Ready, Target, repeat};
use crate::recipe::releases::Releases;
use crate::recipe::setup::dialect::Dialect;
use crate::recipe::upgrade::{Attempt, UpgradeRules};
use crate::recipe::{
    CONDA_IMAGE, CONFIG_DIR, ContainerSpec, DATA_DIR, Endpoint, Layout, Lookup, Readiness, Recipe, Replicas,
};
use crate::request::{Credentials, External, StartError, StartOptions, of_url};

mod dialect;
pub(crate) mod pgmq;
mod upgrade;

/// What is installed if no server is found.
const PACKAGE: CondaPackage =
    CondaPackage { name: "postgresql", version: "18", program: PROGRAM, takes_spaces: true };
/// The oldest release line that is used from `PATH`.
const OLDEST: (u32, u32) = (14, 0);
const PROGRAM: &str = "postgres";
/// The official image.
const IMAGE: &str = "postgres:18";
const CONFIG_FILE: &str = "postgresql.conf";
/// Sets `as` to a command that runs another as `nobody`. The official images have `gosu`, older Alpine ones `su-exec`.
/// The `setpriv` of Alpine cannot change the user.
const AS_NOBODY: &str = "if tool=$(command -v gosu || command -v su-exec); then as=\"$tool 65534:65534\"; \
    else as='setpriv --reuid=65534 --regid=65534 --clear-groups'; fi";

/// Shell words for the locale of the official image. On a machine that lacks it, `C.UTF-8` knows the same letters, but
/// sorts by code point.
const STOCK_LOCALE: &str = "$(locale -a 2>/dev/null | grep -iEx -m1 \"en_US.utf-?8\" || echo C.UTF-8)";

/// The superuser's password. One serves all servers of this process, so that replicas, restarts and upgrades share it.
/// The server's tools get it in their environment, which other users cannot read.
static PASSWORD: LazyLock<String> = LazyLock::new(|| format!("{:032x}", rand::random::<u128>()));

/// The settings with which our client reaches a server that this process has started.
fn own_client(address: &str) -> PostgresConfig {
    let password = Some(Secret::new(PASSWORD.clone()));
    PostgresConfig { password, ..Queue::fresh(&QueueSpec::new("queuebench", address)) }
}

/// The server.
#[derive(Debug)]
pub(super) struct Postgres;

impl Replicas for Postgres {
    fn in_sync<'a>(&'a self, replicas: &'a [Endpoint]) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let primary = own_client(replicas[0].address());
            let standbys = &inspect(&primary).await.map_err(|error| error.to_string())?["standbys"];
            if standbys.parse() == Ok(replicas.len() - 1) {
                Ok(())
            } else {
                Err(format!("{standbys} standbys stream"))
            }
        })
    }

    fn leader<'a>(&'a self, _: &'a [Endpoint], _: &'a str) -> LocalBoxFuture<'a, Option<usize>> {
        Box::pin(async move { Some(0) })
    }
}

impl Recipe for Postgres {
    /// Autovacuum comes once a minute, and then needs time itself.
    fn slow_cycle(&self) -> Duration {
        Duration::from_secs(90)
    }

    fn address_variable(&self) -> Option<&'static str> {
        Some("POSTGRES_URL")
    }

    fn external(&self, address: String, lookup: &dyn Fn(&str) -> Option<String>) -> External {
        let Ok(mut url) = read_address(&address) else { return External::at(address) };
        // Where these variables make psql encrypt, so do we. They never weaken an address or our own variables.
        if url.get("sslmode").is_none() && lookup("POSTGRES_CA").or_else(|| lookup("POSTGRES_CERT")).is_none()
        {
            let is_required = lookup("PGREQUIRESSL").is_some_and(|value| value.starts_with('1'));
            let mode = lookup("PGSSLMODE").or_else(|| is_required.then(|| "require".to_owned()));
            let mode = mode.filter(|mode| !["disable", "allow", "prefer"].contains(&mode.as_str()));
            if let Some(authority) = lookup("PGSSLROOTCERT").filter(|file| mode.is_some() || file == "system")
            {
                url.parameters.entry("sslrootcert".to_owned()).or_insert(authority);
            }
            url.parameters.extend(mode.map(|mode| ("sslmode".to_owned(), mode)));
        }
        let is_encrypted = matches!(url.get("sslmode"), Some("require" | "verify-ca" | "verify-full"));
        let variables =
            ["POSTGRES_USER", "POSTGRES_PASSWORD", "POSTGRES_CA", "POSTGRES_CERT", "POSTGRES_KEY"];
        of_url(&url, is_encrypted, variables, lookup)
    }

    fn check_address(&self, address: &str) -> Result<(), String> {
        read_address(address).map(drop)
    }

    fn replicas(&self) -> Option<&dyn Replicas> {
        Some(self)
    }

    fn url(&self, address: &str, password: Option<&str>) -> Option<String> {
        let password = password.unwrap_or_default();
        Some(format!("postgresql://postgres:{password}@{address}/postgres?sslmode=disable"))
    }

    fn credentials(&self) -> Credentials {
        Credentials { password: Some(PASSWORD.clone()), ..Credentials::default() }
    }

    /// PostgreSQL ships with `fsync = on`, and nobody deploys it without.
    fn default_durability(&self) -> Durability {
        Durability::PowerLoss
    }

    fn connection_limit(&self) -> Option<&'static str> {
        Some("max_connections")
    }

    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[
            ("fsync", "on"),
            ("shared_buffers", "128MB"),
            ("max_wal_size", "1GB"),
            ("max_connections", "100"),
            ("synchronous_standby_names", "''"),
            ("wal_keep_size", "0"),
            ("wal_retrieve_retry_interval", "5s"),
        ]
    }

    /// The server checks `PGDATA` before it reads its configuration. The official image sets it to a folder that only
    /// its entrypoint creates.
    fn environment(&self, layout: &Layout, _: &Path) -> Result<Vec<(&'static str, String)>, StartError> {
        Ok(vec![
            ("PGDATA", layout.data_dir.clone()),
            ("LC_ALL", "C".to_owned()),
            ("PGPASSWORD", PASSWORD.clone()),
        ])
    }

    fn dialect(&self) -> Option<&'static dyn Dialect> {
        Some(&dialect::Postgres)
    }

    fn configuration(&self, layout: &Layout) -> Vec<(&'static str, String)> {
        vec![(CONFIG_FILE, config(layout))]
    }

    fn until_ready<'a>(&self, target: &'a Target<'a>, limit: Duration) -> Readiness<'a> {
        Box::pin(repeat(limit, async move |connect_timeout_ms| attempt(target, connect_timeout_ms).await))
    }

    fn find<'a>(&self, options: &'a StartOptions) -> Lookup<'a> {
        Box::pin(async move {
            let cached = PACKAGE.cached(options).unwrap_or_default();
            Ok(match Program::installed(PROGRAM, OLDEST, &cached).await {
                Some(postgres) => Some(postgres),
                // A distribution's release stands in only where the usual one cannot be had.
                None if CondaPackage::can_be_installed() => None,
                None => packaged(Path::new("/usr")).map(Program::at),
            })
        })
    }

    fn upgrade_rules(&self) -> UpgradeRules {
        upgrade::RULES
    }

    fn write_lasting_files<'a>(&self, members: &'a [Endpoint]) -> Attempt<'a> {
        Box::pin(upgrade::write_lasting_files(members))
    }

    fn limits(&self) -> &'static [Limit] {
        &[
            Limit {
                what: "its limit on connections",
                signs: &["too many clients already", "remaining connection slots are reserved"],
                keys: &["max_connections"],
                effect: Effect::IsFull,
            },
            Limit {
                what: "its limit on the time of a statement",
                signs: &["due to statement timeout"],
                keys: &["statement_timeout"],
                effect: Effect::Refuses,
            },
            Limit {
                what: "its limit on the wait for a lock",
                signs: &["due to lock timeout"],
                keys: &["lock_timeout"],
                effect: Effect::Refuses,
            },
            Limit {
                what: "its limit on the time of a transaction",
                signs: &["due to transaction timeout"],
                keys: &["transaction_timeout"],
                effect: Effect::Refuses,
            },
            Limit {
                what: "its limit on the idle time in a transaction",
                signs: &["due to idle-in-transaction timeout"],
                keys: &["idle_in_transaction_session_timeout"],
                effect: Effect::Refuses,
            },
            Limit {
                what: "its limit on the idle time of a session",
                signs: &["due to idle-session timeout"],
                keys: &["idle_session_timeout"],
                effect: Effect::Refuses,
            },
        ]
    }

    fn releases(&self) -> &'static [Releases] {
        &[Releases { name: "PostgreSQL", oldest: "12", image: "postgres:", installer: &PACKAGE }]
    }

    fn installer(&self) -> &dyn Installer {
        &PACKAGE
    }

    fn prepare(&self, program: &Program, _: &Path, layout: &Layout) -> Option<Invocation> {
        if Path::new(&layout.data_dir).join("PG_VERSION").exists() {
            return None;
        }
        // The tools are beside the server's executable; `PATH` may only have a symlink to it.
        let server = program.executable.canonicalize().unwrap_or_else(|_| program.executable.clone());
        let directory = server.parent().unwrap_or(&server).display().to_string();
        let script = format!("PATH=$0:$PATH; {}", initialise(layout));
        let words = ["-c".to_owned(), script, directory, layout.data_dir.clone()];
        Some(as_ordinary_user(Program::at("/bin/sh".into()).call(words)))
    }

    fn needs_ordinary_user(&self) -> bool {
        true
    }

    fn serve(&self, program: &Program, config_dir: &Path) -> Invocation {
        let config = config_dir.join(CONFIG_FILE);
        as_ordinary_user(program.call([format!("--config-file={}", config.display())]))
    }

    /// On SIGTERM PostgreSQL would wait for its clients to disconnect.
    fn stop_signal(&self) -> Signal {
        Signal::INT
    }

    fn images(&self) -> &'static [&'static str] {
        &[IMAGE, "queuebench/like-postgres:18", CONDA_IMAGE]
    }

    /// The image's own entrypoint trusts local clients and keeps its data elsewhere.
    fn contained(&self, layout: &Layout, _: Option<&Program>) -> ContainerSpec {
        let script = format!(
            "if [ \"$(id -u)\" = 0 ]; then chown -R 65534 $1; {AS_NOBODY}; fi; \
             if ! test -s $1/PG_VERSION; then \
             $as sh -c '{initialise}' sh $1 && echo 'host all all all scram-sha-256' >> $1/pg_hba.conf || exit 1; \
             fi; exec $as postgres --config-file={CONFIG_DIR}/{CONFIG_FILE}",
            initialise = initialise(layout),
        );
        let arguments = vec!["-c".to_owned(), script, "sh".to_owned(), DATA_DIR.to_owned()];
        ContainerSpec { entrypoint: Some("/bin/sh"), arguments, ..ContainerSpec::default() }
    }
}

/// The newest server of a distribution's packages, which keep it off the `PATH`: in `lib/postgresql/15` on Debian and
/// Ubuntu, in `pgsql-15` on Red Hat's systems, and in `lib/postgresql15` on SUSE's.
fn packaged(usr: &Path) -> Option<PathBuf> {
    let mut servers = Vec::new();
    for (parent, prefix) in [("lib/postgresql", ""), ("", "pgsql-"), ("lib", "postgresql")] {
        for entry in std::fs::read_dir(usr.join(parent)).into_iter().flatten().flatten() {
            let major =
                entry.file_name().to_str().and_then(|name| name.strip_prefix(prefix)?.parse::<u32>().ok());
            let server = entry.path().join("bin").join(PROGRAM);
            if major >= Some(OLDEST.0) && is_executable(&server) {
                servers.push((major, server));
            }
        }
    }
    servers.into_iter().max().map(|(_, server)| server)
}

/// Shell commands that initialize the data directory `$1`. A standby copies the primary's once the primary is ready.
fn initialise(layout: &Layout) -> String {
    let primary = layout.membership.all()[0];
    if *primary == layout.membership.own {
        let locale = if layout.needs.setup.is_stock { STOCK_LOCALE } else { "C" };
        // `printf` is built into the shell, so no process has the password among its arguments.
        return format!(
            "printf %s \"$PGPASSWORD\" | initdb --username=postgres --auth=scram-sha-256 --pwfile=/dev/stdin \
             --encoding=UTF8 --locale={locale} --no-sync -D \"$1\""
        );
    }
    let from = format!("-d postgres://postgres@{}", primary.address);
    format!(
        "until pg_isready -q {from}; do sleep 0.2; done; chmod 700 \"$1\"; \
         pg_basebackup {from} --write-recovery-conf --checkpoint=fast --no-sync -D \"$1\""
    )
}

/// PostgreSQL refuses to run as root, and `initdb` as a user without a name. For those, this runs the call in a user
/// namespace that maps them and their files to `nobody`.
fn as_ordinary_user(call: Invocation) -> Invocation {
    // `id` also knows the users of a directory service.
    let is_nameless = || Command::new("id").arg("-un").output().is_ok_and(|id| !id.status.success());
    if !rustix::process::geteuid().is_root() && !is_nameless() {
        return call;
    }
    let before = ["--user", "--map-user=65534", "--map-group=65534", "--"].map(str::to_owned);
    Invocation {
        program: PathBuf::from("unshare"),
        args: before.into_iter().chain(call.command_line()).collect(),
        ..call
    }
}

/// The configuration file. Without `fsync`, a commit reaches the operating system before it is acknowledged, as with
/// the other servers in the class `process-crash`.
fn config(layout: &Layout) -> String {
    let fsync = if layout.durability == Durability::ProcessCrash { "off" } else { "on" };
    let standbys = if layout.membership.others.is_empty() { "" } else { "ANY 1 (*)" };
    let listen = if layout.bind == "0.0.0.0" { "*" } else { layout.bind };
    format!(
        "data_directory = '{data}'\n\
         hba_file = '{data}/pg_hba.conf'\n\
         ident_file = '{data}/pg_ident.conf'\n\
         listen_addresses = '{listen}'\n\
         port = {port}\n\
         unix_socket_directories = ''\n\
         cluster_name = '{identity}'\n\
         fsync = {fsync}\n\
         synchronous_standby_names = '{standbys}'\n\
         {replication}\
         max_connections = {connections}\n\
         shared_buffers = 256MB\n\
         max_wal_size = 4GB\n",
        data = layout.data_dir.replace('\'', "''"),
        port = layout.port,
        replication = if standbys.is_empty() {
            ""
        } else {
            "wal_keep_size = 1GB\nwal_retrieve_retry_interval = 200ms\n"
        },
        connections = layout.needs.connection_limit(200),
        identity = layout.identity(),
    )
}

/// Ready when the server answers a client and reports the configured name.
async fn attempt(target: &Target<'_>, connect_timeout_ms: u64) -> Result<Ready, NotReady> {
    let config = PostgresConfig { connect_timeout_ms, ..target.settings::<Queue>()? };
    let info = inspect(&config).await?;
    target.check_identity(info.get("cluster_name").map_or("", String::as_str))?;
    Ok(Ready {
        version: info.get("server_version").and_then(|version| version.split(' ').next()).map(str::to_owned),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recipe::sample;

    #[test]
    fn the_newest_packaged_server_is_found_off_the_path() {
        let usr = tempfile::tempdir().unwrap();
        let install = |folder: &str| {
            let bin = usr.path().join(folder).join("bin");
            std::fs::create_dir_all(&bin).unwrap();
            std::os::unix::fs::symlink("/bin/sh", bin.join(PROGRAM)).unwrap();
            bin.join(PROGRAM)
        };
        install("lib/postgresql/9");
        assert_eq!(packaged(usr.path()), None);
        for folder in ["lib/postgresql/15", "pgsql-16", "lib/postgresql17"] {
            let newest = install(folder);
            assert_eq!(packaged(usr.path()), Some(newest));
        }
    }

    #[test]
    fn process_crash_does_without_flushes() {
        let mut layout = sample();
        assert!(config(&layout).contains("fsync = off\n"));
        layout.durability = Durability::PowerLoss;
        assert!(config(&layout).contains("fsync = on\n"));
    }

    #[test]
    fn a_container_becomes_nobody_with_the_tool_that_its_image_has() {
        for (tool, wanted) in
            [("gosu", "gosu 65534:65534"), ("su-exec", "su-exec 65534:65534"), ("setpriv", "--reuid")]
        {
            let bin = tempfile::tempdir().unwrap();
            std::os::unix::fs::symlink("/bin/sh", bin.path().join(tool)).unwrap();
            let script = format!("{AS_NOBODY}; echo $as");
            let output =
                Command::new("/bin/sh").args(["-c", &script]).env("PATH", bin.path()).output().unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains(wanted), "{output:?}");
        }
    }

    #[test]
    fn the_variables_of_psql_can_only_ask_for_encryption() {
        for (variable, value, address, wanted) in [
            ("PGSSLMODE", "require", "h:1", "h:1?sslmode=require"),
            ("PGREQUIRESSL", "1", "h:1", "h:1?sslmode=require"),
            ("PGSSLROOTCERT", "system", "h:1", "h:1?sslrootcert=system"),
            ("PGSSLMODE", "disable", "h:1", "h:1"),
            ("PGSSLMODE", "require", "h:1?sslmode=verify-full", "h:1?sslmode=verify-full"),
        ] {
            let lookup = |name: &str| (name == variable).then(|| value.to_owned());
            assert_eq!(Postgres.external(address.to_owned(), &lookup).address, wanted);
        }
    }

    #[test]
    fn a_url_names_the_server_and_its_credentials() {
        let url = "postgres://me:s%40cret@host/jobs?sslmode=require".to_owned();
        let external = Postgres.external(url, &|_| None);
        assert_eq!(external.address, "host:5432/jobs?sslmode=require");
        assert_eq!(external.credentials.password.as_deref(), Some("s@cret"));
        assert!(external.credentials.security_protocol.is_some());
    }
}
