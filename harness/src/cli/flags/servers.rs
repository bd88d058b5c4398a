//! The flags for a system's servers.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use queuebench_harness::units::Size;
use queuebench_queue::Durability;
use queuebench_testcontainers::Via;

use super::set;
use crate::run::experiment::servers::{DATA_DIR_VARIABLE, ServerOptions, data_dir};

/// Server flags shared by `compare`, `run`, `capacity` and `plan`.
#[derive(Debug, Args)]
pub(crate) struct ServerFlags {
    /// Use a running server, like `nats=nats://10.0.0.1:4222` or `kafka=a:9092,b:9092`; may be given more than once.
    /// Without an address, it takes the one in the server's variable, like `NATS_URL`, on the machine that sends the load.
    /// With a system's name as SERVER, only that system uses it. Credentials come from the environment (`NATS_USER`,
    /// `KAFKA_SSL_CA`, …)
    #[arg(long, value_name = "SERVER[=ADDRESS]")]
    at: Vec<String>,
    /// The free room on each running server, like `20GB`. The run stays within 75% of it [default: what the server shows;
    /// if it shows none, the run stores at most 100 MB]
    #[arg(long, value_name = "SIZE", value_parser = room, conflicts_with = "allow_harm")]
    room: Option<u64>,
    /// Load a running server even if that can harm others, for instance by filling it or by adding to their topics.
    /// `backends --at` shows what a run would refuse
    #[arg(long)]
    allow_harm: bool,
    /// Let an address that only the profile names get the credentials of your environment, and files from outside the
    /// profile's folder. `profiles check` lists both
    #[arg(long)]
    trust_profile: bool,
    /// What an acknowledgement must survive
    #[arg(long, value_enum, value_name = "CLASS")]
    durability: Option<DurabilityArg>,
    /// Replicas of each queue or members of each store, for systems whose profile table sets no `replicas`
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=5))]
    replicas: Option<u8>,
    /// Where the servers keep their data while they run [default: the temporary folder; /var/tmp if that is in memory]
    #[arg(long, value_name = "DIR", env = DATA_DIR_VARIABLE, hide_env_values = true, value_parser = data_dir)]
    data_dir: Option<PathBuf>,
}

impl ServerFlags {
    pub(crate) fn fill(self, servers: &mut ServerOptions) {
        set(&mut servers.replicas, self.replicas);
        set(&mut servers.data_dir, self.data_dir);
        servers.at.extend(self.at);
        set(&mut servers.room, self.room);
        servers.allow_harm |= self.allow_harm;
        servers.trust_profile |= self.trust_profile;
        set(&mut servers.durability, self.durability.map(Durability::from));
    }
}

/// A bare `20` is a slip of the unit.
fn room(text: &str) -> Result<u64, String> {
    match text.parse::<Size>() {
        Ok(Size(bytes @ 1_000_000..)) => Ok(bytes),
        Ok(_) => Err("want at least 1MB, with its unit, like 20GB".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ViaArg {
    /// The server of --at, else docker, else native
    Auto,
    /// Containers only
    Docker,
    /// Child processes only
    Native,
}

impl From<ViaArg> for Via {
    fn from(way: ViaArg) -> Self {
        match way {
            ViaArg::Auto => Self::Auto,
            ViaArg::Docker => Self::Docker,
            ViaArg::Native => Self::Native,
        }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum DurabilityArg {
    /// Nothing: messages are only in a process's memory
    Volatile,
    /// A crash of the server process
    ProcessCrash,
    /// The loss of power
    PowerLoss,
    /// The loss of one node and its disk; three replicas unless --replicas is given
    NodeLoss,
}

impl From<DurabilityArg> for Durability {
    fn from(class: DurabilityArg) -> Self {
        match class {
            DurabilityArg::Volatile => Self::Volatile,
            DurabilityArg::ProcessCrash => Self::ProcessCrash,
            DurabilityArg::PowerLoss => Self::PowerLoss,
            DurabilityArg::NodeLoss => Self::NodeLoss,
        }
    }
}
