//! Holds a request against the recipe of its server: which release, program, settings and address it means.

use queuebench_os::{LinuxOnly, NeedsLinux};
use queuebench_queue::Durability;

use crate::request::{Credentials, Server, ServerSetup};

mod program;
mod release;
mod settings;
mod upgrade;
mod variables;

pub(crate) use settings::{complaints, settings_in};
pub use upgrade::Release;

impl Server {
    /// The environment variable with an external server's address; `None` if every trial needs fresh servers.
    pub fn address_variable(self) -> Option<&'static str> {
        self.recipe().address_variable()
    }

    /// What a client adds to its default settings to get into the servers of this kind that this process starts.
    pub fn credentials(self) -> Credentials {
        self.recipe().credentials()
    }

    /// The address of a server that this crate started, as its usual clients want it: with a scheme and the login.
    /// `password` is that of the [`credentials`](Self::credentials) in the process that started it.
    pub fn url(self, address: &str, password: Option<&str>) -> String {
        self.recipe().url(address, password).unwrap_or_else(|| format!("{self}://{address}"))
    }

    /// As [`url`](Self::url), or the address alone if the server's clients take no scheme.
    pub fn client_url(self, address: &str, password: Option<&str>) -> String {
        if self.recipe().has_url_scheme() { self.url(address, password) } else { address.to_owned() }
    }

    /// Whether several of them form a cluster, which [`start_cluster`](crate::start_cluster) starts.
    pub fn has_members(self) -> bool {
        self.recipe().members().is_some()
    }

    /// Whether several of them replicate a queue; [`start_cluster`](crate::start_cluster) starts those too.
    pub fn has_replicas(self) -> bool {
        self.recipe().replicas().is_some()
    }

    /// The class that a single server is set up for when none is asked for.
    pub fn default_durability(self) -> Durability {
        self.recipe().default_durability()
    }

    /// Refuses what this system cannot do with the server as a child process.
    pub fn check_as_process(self, durability: Durability, setup: &ServerSetup) -> Result<(), NeedsLinux> {
        if setup.cores.is_some() || setup.memory_bytes.is_some() {
            LinuxOnly::ProcessLimits.require()?;
        }
        // The stores have no other class, and all of them flush the drive's cache.
        if durability == Durability::PowerLoss && !self.has_members() {
            LinuxOnly::PowerLossOfProcesses.require()?;
        }
        Ok(())
    }

    /// How long a load must last to meet the server's slowest periodic work, with its default settings.
    pub fn slow_cycle(self) -> std::time::Duration {
        self.recipe().slow_cycle()
    }

    /// Whether a fresh server gets faster in steps, with plateaus between them.
    pub fn warms_up_in_stages(self) -> bool {
        self.recipe().warms_up_in_stages()
    }

    /// Describes how the server differs from its usual set-up, such as resources reduced to fit this machine.
    pub fn shrunk(self) -> Option<String> {
        self.recipe().shrunk()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_official_image_has_the_version_that_is_installed() {
        for server in Server::ALL {
            let Some(image) = server.recipe().images().first() else { continue };
            let tag = image.rsplit(':').next().unwrap().trim_start_matches('v');
            assert_eq!(tag, server.recipe().installer().version(), "{server}");
            assert_eq!(server.recipe().images()[1], format!("queuebench/like-{server}:{tag}"));
            assert!(
                include_str!("../images/build-local.sh").contains(&format!("\n{server}_version={tag}\n"))
            );
        }
    }

    #[test]
    fn a_url_has_the_scheme_and_login_of_the_usual_clients() {
        for (server, url) in [
            ("redis", "redis://host:1"),
            ("postgres", "postgresql://postgres:word@host:1/postgres?sslmode=disable"),
            ("rabbitmq", "amqp://guest:guest@host:1"),
            ("etcd", "http://host:1"),
            ("kv", "http://host:1"),
        ] {
            assert_eq!(Server::named(server).url("host:1", Some("word")), url);
        }
    }
}
