//! Redis, one server, or its fork Valkey.

use std::path::Path;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use queuebench_queue::Durability;
use queuebench_queue::client::{Client as _, QueueSpec};
use queuebench_queue::redis::{Redis as Queue, RedisConfig, inspect, other_product, read_address, read_info};

use crate::install::{CondaPackage, Installer, Program};
use crate::machine::Invocation;
use crate::recipe::limit::{Effect, Limit};
use crate::recipe::probe::{NotReady, Ready, Target, repeat};
use crate::recipe::releases::Releases;
use crate::recipe::setup::dialect::Dialect;
use crate::recipe::upgrade::Attempt;
use crate::recipe::{CONDA_IMAGE, CONFIG_DIR, ContainerSpec, Endpoint, Layout, Lookup, Readiness, Recipe};
use crate::request::{External, StartError, StartOptions, of_url};

mod dialect;
mod upgrade;

/// What is installed if no server is found.
const PACKAGE: CondaPackage =
    CondaPackage { name: PROGRAM, version: "8.8", program: PROGRAM, takes_spaces: true };
const VALKEY: &str = "Valkey";
const VALKEY_PACKAGE: CondaPackage =
    CondaPackage { name: "valkey-server", version: "9.1", program: "valkey-server", takes_spaces: true };
/// The oldest release line that is used from `PATH`.
const OLDEST: (u32, u32) = (7, 0);
/// The package of conda-forge, and the program in it.
const PROGRAM: &str = "redis-server";
/// The official image.
const IMAGE: &str = "redis:8.8";
/// Since Redis 8, the official image has modules here, such as JSON and search, and its entrypoint loads them.
const IMAGE_MODULES: &str = "/usr/local/lib/redis/modules";
const CONFIG_FILE: &str = "redis.conf";

/// The server.
#[derive(Debug)]
pub(super) struct Redis;

impl Recipe for Redis {
    fn address_variable(&self) -> Option<&'static str> {
        Some("REDIS_URL")
    }

    fn external(&self, address: String, lookup: &dyn Fn(&str) -> Option<String>) -> External {
        let Ok(url) = read_address(&address) else { return External::at(address) };
        let variables = ["REDIS_USERNAME", "REDIS_PASSWORD", "REDIS_CA", "REDIS_CERT", "REDIS_KEY"];
        let mut external = of_url(&url, url.scheme == "rediss", variables, lookup);
        // To `redis-cli`, a single word before the `@` is the password.
        if external.credentials.password.is_none() && url.user.is_some() {
            external.credentials.password =
                std::mem::replace(&mut external.credentials.user, lookup(variables[0]));
        }
        external
    }

    fn check_address(&self, address: &str) -> Result<(), String> {
        read_address(address).map(drop)
    }

    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[
            ("appendonly", "no"),
            ("appendfsync", "everysec"),
            ("save", "3600 1 300 100 60 10000"),
            ("maxclients", "10000"),
        ]
    }

    /// Redis ends if its locale is not installed.
    fn environment(&self, _: &Layout, _: &Path) -> Result<Vec<(&'static str, String)>, StartError> {
        Ok(vec![("LC_ALL", "C".to_owned())])
    }

    fn dialect(&self) -> Option<&'static dyn Dialect> {
        Some(&dialect::Redis)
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
                Some(redis) => Some(redis),
                // Valkey stands in only where Redis cannot be had.
                None if PACKAGE.tool(options).is_ok() => None,
                None => Program::installed(VALKEY_PACKAGE.program, OLDEST, Path::new("")).await,
            })
        })
    }

    fn limit_counters<'a>(&self, address: &'a str) -> Option<LocalBoxFuture<'a, Vec<(String, u64)>>> {
        Some(Box::pin(async move {
            let info =
                read_info(Queue::fresh(&QueueSpec::new("queuebench", address))).await.unwrap_or_default();
            let count = |name: &str| Some((name.to_owned(), info.get(name)?.parse().ok()?));
            ["evicted_keys", "rejected_connections"].into_iter().filter_map(count).collect()
        }))
    }

    fn write_lasting_files<'a>(&self, members: &'a [Endpoint]) -> Attempt<'a> {
        Box::pin(upgrade::write_lasting_files(members))
    }

    fn limits(&self) -> &'static [Limit] {
        &[
            Limit {
                what: "its limit on memory",
                signs: &["oom command not allowed"],
                keys: &["maxmemory"],
                effect: Effect::IsFull,
            },
            Limit {
                what: "its limit on memory, and evicted keys",
                signs: &["evicted_keys grew"],
                keys: &["maxmemory"],
                effect: Effect::Drops,
            },
            Limit {
                what: "its limit on connections",
                signs: &["rejected_connections grew", "max number of clients reached"],
                keys: &["maxclients"],
                effect: Effect::IsFull,
            },
        ]
    }

    fn releases(&self) -> &'static [Releases] {
        &[
            Releases { name: "Redis", oldest: "7.0", image: "redis:", installer: &PACKAGE },
            Releases { name: VALKEY, oldest: "7.2", image: "valkey/valkey:", installer: &VALKEY_PACKAGE },
        ]
    }

    /// Our client creates its groups with an option of 7.0.
    fn old_releases_fail_our_client(&self) -> bool {
        true
    }

    fn installer(&self) -> &dyn Installer {
        &PACKAGE
    }

    fn serve(&self, program: &Program, config_dir: &Path) -> Invocation {
        program.call([config_dir.join(CONFIG_FILE).display().to_string()])
    }

    fn images(&self) -> &'static [&'static str] {
        &[IMAGE, "queuebench/like-redis:8.8", CONDA_IMAGE]
    }

    fn contained(&self, layout: &Layout, _: Option<&Program>) -> ContainerSpec {
        // Skip the image's entrypoint: it drops privileges that our containers never have.
        let config = format!("{CONFIG_DIR}/{CONFIG_FILE}");
        let program = if layout.needs.setup.fork == Some(VALKEY) { VALKEY_PACKAGE.program } else { PROGRAM };
        if !layout.needs.setup.is_stock {
            return ContainerSpec {
                entrypoint: Some(program),
                arguments: vec![config],
                ..ContainerSpec::default()
            };
        }
        let arguments = vec!["-c".to_owned(), with_modules(IMAGE_MODULES), program.to_owned(), config];
        ContainerSpec { entrypoint: Some("/bin/sh"), arguments, ..ContainerSpec::default() }
    }
}

/// A script that runs the server `$0` with its arguments and with every module in `folder`.
fn with_modules(folder: &str) -> String {
    format!(
        r#"for file in {folder}/*.so; do test -x "$file" && set -- "$@" --loadmodule "$file"; done; exec "$0" "$@""#
    )
}

/// The configuration file. With the default `everysec` the server may acknowledge before it writes, so that setting is
/// the class `volatile`.
fn config(layout: &Layout) -> String {
    let sync = match layout.durability {
        Durability::Volatile => "everysec",
        Durability::ProcessCrash | Durability::NodeLoss => "no",
        Durability::PowerLoss => "always",
    };
    format!(
        "bind {bind}\n\
         port {port}\n\
         dir {data:?}\n\
         protected-mode no\n\
         appendonly yes\n\
         appendfsync {sync}\n\
         save \"\"\n\
         maxclients {clients}\n\
         maxmemory-policy noeviction\n\
         proc-title-template \"{{title}} {identity}\"\n",
        clients = layout.needs.connection_limit(10_000),
        bind = layout.bind,
        port = layout.port,
        data = layout.data_dir,
        identity = layout.identity(),
    )
}

/// Ready when the server answers a client and has the configured process title.
async fn attempt(target: &Target<'_>, connect_timeout_ms: u64) -> Result<Ready, NotReady> {
    let config = RedisConfig { connect_timeout_ms, ..target.settings::<Queue>()? };
    let info = inspect(config).await?;
    let title = info.get("proc-title-template").map_or("", String::as_str);
    if let Some(identity) = target.identity
        && !title.ends_with(identity)
    {
        return Err(format!("another server answers, `{title}`").into());
    }
    // Valkey and the others also report the version of Redis that they follow.
    let own = other_product(&info).or_else(|| Some((VALKEY, info.get("valkey_version")?.as_str())));
    Ok(Ready {
        version: own
            .map(|(product, version)| format!("{product} {version}"))
            .or_else(|| info.get("redis_version").cloned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recipe::sample;

    #[test]
    fn an_acknowledgement_is_written_first() {
        let mut layout = sample();
        assert!(config(&layout).contains("appendonly yes\nappendfsync no\n"));
        layout.durability = Durability::PowerLoss;
        assert!(config(&layout).contains("appendfsync always\n"));
    }

    #[test]
    fn a_stock_container_loads_the_modules_of_its_image() {
        let mut layout = sample();
        layout.needs.setup.is_stock = true;
        let spec = Redis.contained(&layout, None);
        let modules = tempfile::tempdir().unwrap();
        let folder = modules.path().to_str().unwrap();
        let command_line = || {
            let words = spec
                .arguments
                .iter()
                .map(|word| word.replace(IMAGE_MODULES, folder).replace(PROGRAM, "echo"));
            let output = std::process::Command::new(spec.entrypoint.unwrap()).args(words).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        assert_eq!(command_line(), format!("{CONFIG_DIR}/redis.conf\n"));
        std::os::unix::fs::symlink("/bin/sh", modules.path().join("json.so")).unwrap();
        assert_eq!(command_line(), format!("{CONFIG_DIR}/redis.conf --loadmodule {folder}/json.so\n"));
    }

    #[test]
    fn a_url_names_the_server_and_its_credentials() {
        let external = Redis.external("rediss://me:s%40cret@host/3".to_owned(), &|_| None);
        assert_eq!(external.address, "host:6379/3");
        assert_eq!(external.credentials.password.as_deref(), Some("s@cret"));
        assert!(external.credentials.security_protocol.is_some());
    }
}
