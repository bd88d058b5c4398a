//! Reaches agents through the user's `ssh`, with its configuration, keys and known hosts.

use std::path::PathBuf;

use tokio::process::Command;

use crate::run::experiment::command_line::quoted;

pub(crate) struct Ssh {
    /// `HOST`, `USER@HOST`, or either with `:PORT`; at least one.
    pub(crate) hosts: Vec<String>,
    pub(crate) config: Option<PathBuf>,
}

impl Ssh {
    /// Returns the host of a shard. Shards go to the hosts in turn.
    pub(crate) fn host(&self, shard: u16) -> &str {
        &self.hosts[usize::from(shard) % self.hosts.len()]
    }

    /// Returns the name of a shard's machine for messages, and the `ssh` command that starts `program` there as the
    /// shard's agent.
    pub(crate) fn agent(&self, shard: u16, program: &str) -> (String, Command) {
        let host = self.host(shard);
        let mut command = Command::new("ssh");
        if let Some(config) = &self.config {
            command.arg("-F").arg(config);
        }
        // `ssh` takes a port only in a URI. An IPv6 address has several colons.
        let has_port = host.matches(':').count() == 1 || host.contains("]:");
        command.args(["-T", "-o", "BatchMode=yes", "-o", "ConnectTimeout=20", "--"]);
        command.arg(if has_port { format!("ssh://{host}") } else { host.to_owned() });
        command.arg(format!("{} agent", quoted(program)));
        (format!("host {host}"), command)
    }
}
