//! Which release of a server is started: the usual one, the version that a user asks for, or a fork such as Valkey.
//!
//! A release that was asked for never comes from `PATH`, and is checked against what the started server reports.

use crate::install::Program;
use crate::recipe::releases::Releases;
use crate::request::{Server, ServerSetup, StartError, StartOptions};

impl Server {
    /// Why our own client cannot use the version that a user's `program` or `image` reports.
    pub fn too_old(self, reported: &str) -> Option<String> {
        let releases =
            self.recipe().releases().first().filter(|_| self.recipe().old_releases_fail_our_client())?;
        releases.too_old(reported)
    }

    /// The name of the fork of this server that `word` means, as `Valkey` for `valkey`.
    pub fn fork(self, word: &str) -> Option<&'static str> {
        self.forks().find(|name| name.eq_ignore_ascii_case(word))
    }

    pub fn forks(self) -> impl Iterator<Item = &'static str> {
        self.recipe().releases().iter().skip(1).map(|releases| releases.name)
    }
}

impl ServerSetup {
    /// Whether it asks for a version or a fork.
    pub fn names_release(&self) -> bool {
        self.version.is_some() || self.fork.is_some()
    }

    /// Refuses a version that is malformed or too old. Only fetching it shows whether it exists.
    pub fn check_release(&self, server: Server) -> Result<(), String> {
        self.release(server).map(drop)
    }

    /// The release that it asks for, if any.
    pub(crate) fn release(&self, server: Server) -> Result<Option<(&'static Releases, &str)>, String> {
        if !self.names_release() {
            return Ok(None);
        }
        let found = server.recipe().releases().iter().find(|it| self.fork.is_none_or(|fork| fork == it.name));
        let releases = found.ok_or_else(|| format!("{server} has no such release"))?;
        let version = self.version.as_deref().unwrap_or(releases.installer.version());
        releases.check(version).map(|()| Some((releases, version)))
    }

    /// The images that have the server: the official one, and then those of `images/build-local.sh`.
    pub(crate) fn images(&self, server: Server) -> Result<Vec<String>, StartError> {
        let usual = server.recipe().images();
        if let Some((releases, version)) = self.release(server).map_err(refused)? {
            let official = format!("{}{version}", releases.image);
            if !usual.contains(&official.as_str()) {
                let name = self.fork.unwrap_or(server.name()).to_lowercase();
                return Ok(vec![official, format!("queuebench/release-{name}:{version}")]);
            }
        }
        Ok(usual.iter().map(|&image| image.to_owned()).collect())
    }

    /// Checks the version that a started server reports. A fork has its name in front of it.
    pub(crate) fn check_reported(&self, server: Server, reported: &str) -> Result<(), StartError> {
        let Some((releases, _)) = self.release(server).map_err(refused)? else { return Ok(()) };
        let (fork, version) =
            reported.split_once(' ').map_or((None, reported), |(name, rest)| (Some(name), rest));
        // `7.2` means any `7.2.x`.
        let is_meant = |asked: &str| {
            version.strip_prefix(asked).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '+']))
        };
        if fork == self.fork && self.version.as_deref().is_none_or(is_meant) {
            return Ok(());
        }
        let asked =
            self.version.iter().fold(releases.name.to_owned(), |name, version| format!("{name} {version}"));
        let reported = if reported.is_empty() { "no version" } else { reported };
        Err(refused(format!("{asked} was asked for, but the started server reports {reported}")))
    }
}

/// The program of the release that was asked for; `None` if none was, or if the caller gave a program.
pub(crate) async fn install(server: Server, request: &StartOptions) -> Result<Option<Program>, StartError> {
    match request.needs.setup.release(server).map_err(refused)?.filter(|_| request.program.is_none()) {
        Some((releases, version)) => releases.installer.install(version, request).await.map(Some),
        None => Ok(None),
    }
}

fn refused(reason: String) -> StartError {
    StartError::Option { option: "version", reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REDIS: Server = Server::named("redis");

    fn setup(fork: Option<&'static str>, version: &str) -> ServerSetup {
        ServerSetup {
            fork,
            version: (!version.is_empty()).then(|| version.to_owned()),
            ..ServerSetup::default()
        }
    }

    #[test]
    fn a_version_is_whole_plain_and_recent() {
        for (server, version, wanted) in [
            ("nats", "2.10.22", ""),
            ("nats", "2.12.0-RC.1", ""),
            ("postgres", "12", ""),
            ("rabbitmq", "3.13", ""),
            ("nats", "2.8.4", "NATS 2.8.4 is too old; want 2.9 or newer"),
            ("redis", "6.2.6", "too old"),
            ("nats", "2.11", "want one like"),
            ("nats", "latest", "want one like"),
            ("nats", "2.11.1-/../x", "want one like"),
            ("kafka", "3.9.1-</version>", "want one like"),
            ("kv", "1.0.0", "no such release"),
        ] {
            let error = setup(None, version).check_release(Server::named(server)).err().unwrap_or_default();
            assert!(error.contains(wanted) && error.is_empty() == wanted.is_empty(), "{version}: {error}");
        }
    }

    #[test]
    fn a_given_program_is_too_old_only_if_no_trial_could_work() {
        assert_eq!(
            ["6.2.6", "7.0.0", "Valkey 9.1.0"].map(|it| REDIS.too_old(it).is_some()),
            [true, false, false]
        );
        assert_eq!(Server::named("rabbitmq").too_old("3.8.5"), None);
    }

    #[test]
    fn each_release_has_its_own_image_and_its_own_stand_in() {
        for server in Server::ALL.into_iter().filter(|it| !it.recipe().images().is_empty()) {
            let usual = setup(None, server.recipe().installer().version());
            assert_eq!(usual.images(server).unwrap(), server.recipe().images());
        }
        assert_eq!(
            setup(None, "2.11.1").images(Server::Nats).unwrap(),
            ["nats:2.11.1", "queuebench/release-nats:2.11.1"]
        );
        assert_eq!(
            setup(REDIS.fork("valkey"), "8.8").images(REDIS).unwrap(),
            ["valkey/valkey:8.8", "queuebench/release-valkey:8.8"]
        );
    }

    #[test]
    fn a_server_must_report_the_release_that_was_asked_for() {
        let valkey = REDIS.fork("valkey");
        for (fork, asked, reported, is_right) in [
            (None, "", "Valkey 9.1.0", true),
            (None, "7.2", "7.2.4", true),
            (None, "7.2.1", "7.2.11", false),
            (None, "7.2.4", "", false),
            (None, "7.2.5", "Valkey 7.2.5", false),
            (valkey, "", "Valkey 8.0.1", true),
            (valkey, "", "8.8.0", false),
            (valkey, "9.1.0", "Valkey 9.0.3", false),
        ] {
            assert_eq!(
                setup(fork, asked).check_reported(REDIS, reported).is_ok(),
                is_right,
                "{asked}, {reported}"
            );
        }
    }
}
