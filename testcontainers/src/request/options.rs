//! Options for starting a server.

use std::env;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use queuebench_queue::Durability;

use crate::request::{External, Needs, Via};

/// How to start one server. `Default` uses the first available provisioner, with data and log in a temporary directory;
/// [`StartOptions::from_env`] adds settings from environment variables.
#[derive(Clone, Debug)]
pub struct StartOptions {
    /// Which provisioners are allowed.
    pub via: Via,
    /// An already running server; with [`Via::Auto`] it is used and nothing is started.
    pub external: Option<External>,
    /// What an acknowledgement has to survive. [`Durability::PowerLoss`] makes the server flush before it
    /// answers; the two others are the server's defaults (memory storage is a stream's own setting).
    pub durability: Durability,
    /// Names the run in container labels and in the records that a later sweep reads.
    pub run_label: String,
    /// The server's name, used for its log file among other things; defaults to the backend's name.
    pub name: Option<String>,
    /// The directory of `<name>.log`, which is appended to. By default the log is in the temporary directory and is
    /// removed with it.
    pub log_dir: Option<PathBuf>,
    /// Where the server keeps its data; kept after [`stop`](crate::Running::stop). A temporary directory,
    /// removed with the server, unless given.
    pub data_dir: Option<PathBuf>,
    /// Where built server programs and the records of running ones are kept.
    pub cache_dir: PathBuf,
    /// The clients' port; a free one unless given.
    pub port: Option<u16>,
    /// The container image; defaults to the backend's official one. A given image must be present or pullable.
    pub image: Option<String>,
    /// How a container is reached.
    pub container_network: ContainerNetwork,
    /// The server's program, instead of the one from `PATH` or the cache.
    pub program: Option<PathBuf>,
    /// Arguments that precede the server's own, for a `program` that does more than run the server. Only for our own
    /// nodes, like [`arguments`](Self::arguments).
    pub program_args: Vec<String>,
    /// Further arguments of the server.
    pub arguments: Vec<String>,
    /// Whether the links between cluster members can be cut; each link then runs through a proxy in this process.
    /// Stores in containers need no proxies.
    pub cuttable: bool,
    /// Whether the data lies on a [`Disk`](crate::Disk) that can be broken. Child processes only, without `data_dir`.
    pub breakable_disk: bool,
    /// Timeout from the start of the server until it is ready.
    pub time_limit: Duration,
    /// Timeout for a build or an image pull before the start.
    pub prepare_limit: Duration,
    /// Receives messages about slow steps ("building nats-server 2.15.2 with go, once").
    pub progress: Progress,
    /// What the load needs of the server, and how the user has set it up.
    pub needs: Needs,
}

impl Default for StartOptions {
    fn default() -> Self {
        Self {
            via: Via::Auto,
            external: None,
            durability: Durability::ProcessCrash,
            run_label: format!("pid-{}", std::process::id()),
            name: None,
            log_dir: None,
            data_dir: None,
            cache_dir: default_cache_dir(),
            port: None,
            image: None,
            container_network: ContainerNetwork::Auto,
            program: None,
            program_args: Vec::new(),
            arguments: Vec::new(),
            cuttable: false,
            breakable_disk: false,
            // Beside a build on two cores, Kafka and RabbitMQ can take over a minute.
            time_limit: Duration::from_secs(180),
            prepare_limit: Duration::from_secs(600),
            progress: Progress::default(),
            needs: Needs::default(),
        }
    }
}

/// `$XDG_CACHE_HOME/queuebench`, else `~/.cache/queuebench`, else `queuebench` in the temporary directory.
fn default_cache_dir() -> PathBuf {
    let absolute = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    absolute("XDG_CACHE_HOME")
        .or_else(|| absolute("HOME").map(|home| home.join(".cache")))
        .unwrap_or_else(env::temp_dir)
        .join("queuebench")
}

/// How a container is reached from this machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ContainerNetwork {
    /// [`Self::Host`] where the engine shares this machine's network, else [`Self::Published`].
    #[default]
    Auto,
    /// The machine's own network: no proxy and no bridge in the path that is measured, and no port that
    /// accepts connections before the server does.
    Host,
    /// A port published on 127.0.0.1: works everywhere, and costs a copy through the engine's proxy.
    Published,
}

/// A callback for progress messages about slow steps. Runs on the task that starts the server and must not block.
#[derive(Clone, Default)]
pub struct Progress(Option<Arc<Listener>>);

type Listener = dyn Fn(&str) + Send + Sync;

impl Progress {
    /// Calls `listener` with one sentence per step.
    pub fn new(listener: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(listener)))
    }

    pub(crate) fn say(&self, step: &str) {
        tracing::info!(target: "queuebench::start", "{step}");
        if let Some(listener) = &self.0 {
            listener(step);
        }
    }
}

impl fmt::Debug for Progress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if self.0.is_some() { "Progress(listener)" } else { "Progress(none)" })
    }
}
