//! Options for a subject's servers: addresses, durability class, replicas and the folder of their data.

use std::path::PathBuf;

use queuebench_harness::subject::{Backend, BackendName, Deployment, Replicas, SubjectRequest};
use queuebench_queue::Durability;
use queuebench_stores::cluster::ClusterConfig;
use queuebench_testcontainers::{External, Server, Via};

use super::usage::{Remarks, Usage};

/// The environment variable that stands in for `--data-dir`.
pub(crate) const DATA_DIR_VARIABLE: &str = "QUEUEBENCH_DATA_DIR";

/// Where a run's servers come from.
#[derive(Clone, Debug)]
pub(crate) struct Sources {
    /// How servers may be started.
    pub(crate) via: Via,
    /// The servers that `--at` names by their kind. They run already.
    pub(crate) given: Vec<(Server, External)>,
}

impl Default for Sources {
    fn default() -> Self {
        Self { via: Via::Auto, given: Vec::new() }
    }
}

impl Sources {
    /// Returns the running server of this kind that `--at` names, or else the environment, which counts only with
    /// `--via auto`. Returns `None` if neither names one. The run does not control the settings of such a server.
    pub(crate) fn external(&self, server: Server) -> Option<External> {
        match self.given.iter().rfind(|(given, _)| *given == server) {
            Some((_, external)) => Some(external.clone()),
            None if self.via == Via::Auto => External::from_env(server),
            None => None,
        }
    }

    pub(super) fn is_external(&self, server: Server) -> bool {
        self.external(server).is_some()
    }

    /// Whether a server of the subject runs already, so that it may be in use by others.
    pub(super) fn is_foreign(&self, subject: &SubjectRequest) -> bool {
        subject.backend.server_kinds().iter().any(|server| self.is_external(*server))
            || subject.backend.finds_own_server()
            || has_own_address(subject)
            || subject.children().iter().any(has_own_address)
    }

    /// The servers of these subjects that run already.
    pub(crate) fn used_by(&self, subjects: &[SubjectRequest]) -> Vec<(Server, External)> {
        let mut used = Vec::new();
        for server in Server::ALL {
            let is_used = subjects.iter().any(|subject| subject.backend.server_kinds().contains(&server));
            if is_used && let Some(external) = self.external(server) {
                used.push((server, external));
            }
        }
        used
    }

    /// Returns the running servers of these subjects that an environment variable names, and `--at` does not.
    pub(crate) fn named_by_environment(&self, subjects: &[SubjectRequest]) -> Vec<(Server, External)> {
        let mut servers = self.used_by(subjects);
        servers.retain(|(server, _)| self.given.iter().all(|(given, _)| given != server));
        servers
    }
}

/// Whether the subject's key `at` names its server.
pub(super) fn has_own_address(subject: &SubjectRequest) -> bool {
    Deployment::from_request(subject).at.is_some()
}

/// Server options shared by `compare`, `run`, `capacity` and `plan`.
#[derive(Debug, Default)]
pub(crate) struct ServerOptions {
    /// Each entry is `SERVER=ADDRESS` or `SUBJECT=ADDRESS`. The front ends leave it as text, so that their errors
    /// cannot print a password.
    pub(crate) at: Vec<String>,
    /// [`apply`](Self::apply) adds the entries of `at` that name a kind of server.
    pub(crate) sources: Sources,
    pub(crate) allow_harm: bool,
    pub(crate) durability: Option<Durability>,
    pub(crate) replicas: Option<u8>,
    pub(crate) data_dir: Option<PathBuf>,
}

impl ServerOptions {
    /// The address that `--at` gives for this kind of server, as it was written.
    pub(crate) fn address_of(&self, server: Server) -> Option<String> {
        let mut given = self.at.iter().filter_map(|text| text.split_once('='));
        given.rfind(|(name, _)| name.parse().ok() == Some(server)).map(|(_, address)| address.to_owned())
    }

    /// Gives the subjects what `--at`, `--allow-harm` and `--replicas` say.
    pub(crate) fn apply(
        &mut self,
        subjects: &mut [SubjectRequest],
        remarks: Remarks<'_>,
    ) -> Result<(), Usage> {
        self.read_addresses(subjects)?;
        if self.allow_harm {
            for subject in subjects.iter_mut() {
                subject.overrides.entry(Deployment::ALLOW_HARM).or_insert(true.into());
            }
        }
        match self.replicas {
            Some(replicas) => set_replicas(subjects, replicas, remarks),
            None => Ok(()),
        }
    }

    /// Gives each address of `--at` to the subject that it names, or else to its kind of server.
    fn read_addresses(&mut self, subjects: &mut [SubjectRequest]) -> Result<(), Usage> {
        for text in &mut self.at {
            let (name, address) = text.split_once('=').unwrap_or_default();
            // A name that is both a subject's and a kind of server's means the kind of server.
            if name.parse::<Server>().is_err()
                && let Some(subject) = subjects.iter_mut().find(|subject| subject.name == name)
            {
                subject.overrides.insert("at".to_owned(), address.into());
                continue;
            }
            // Replaces an alias like `pg` by the backend's own name, which `server_at` knows.
            if let Ok(backend) = name.parse::<Backend>() {
                *text = format!("{backend}={address}");
            }
            let server = server_at(text).map_err(|reason| Usage::new(format!("--at: {reason}")))?;
            self.sources.given.push(server);
        }
        Ok(())
    }

    /// Returns a backend for each server that `--at` names, if any of them is not among the queues that are compared by
    /// default. Otherwise the list is empty.
    pub(super) fn unusual_backends(&self) -> Vec<BackendName> {
        let mut backends: Vec<BackendName> = Vec::new();
        for (name, _) in self.at.iter().filter_map(|text| text.split_once('=')) {
            if let Ok(backend) = name.parse::<BackendName>()
                && backends.iter().all(|earlier| earlier.name != backend.name)
            {
                backends.push(backend);
            }
        }
        let are_usual = backends.iter().all(|named| Backend::COMPARED.contains(&named.backend));
        if are_usual { Vec::new() } else { backends }
    }
}

/// Applies `--replicas`: gives that many replicas, members or nodes to each subject that can have them, unless its
/// table in the profile sets the number. Fails if more than one is asked for and no subject can have them.
fn set_replicas(subjects: &mut [SubjectRequest], replicas: u8, remarks: Remarks<'_>) -> Result<(), Usage> {
    let can_have_more = subjects.iter().any(|subject| {
        subject.backend.takes_replicas() || subject.backend.traits().replicas == Replicas::Nodes
    });
    if replicas > 1 && !can_have_more {
        let able: Vec<_> =
            Server::ALL.into_iter().filter(|server| server.has_replicas()).map(Server::name).collect();
        return Err(Usage::naming(|names| {
            format!(
                "{}: no system of this run supports replicas; the stores and the queues {} do",
                names.replicas,
                able.join(", ")
            )
        }));
    }
    for subject in subjects {
        let kind = subject.backend.traits().replicas;
        if kind == Replicas::Nodes {
            set_nodes(subject, replicas, remarks);
            continue;
        }
        // Only a store has more than one by default, so `--replicas 1` changes nothing for other subjects.
        if replicas == 1 && kind != Replicas::Members {
            continue;
        }
        if subject.backend.takes_replicas() {
            subject.overrides.entry("replicas").or_insert(replicas.into());
        } else {
            remarks.warn(&format!("--replicas does not apply to {}", subject.name));
        }
    }
    Ok(())
}

/// Gives a cluster `count` nodes, unless its table sets their number.
fn set_nodes(cluster: &mut SubjectRequest, count: u8, remarks: Remarks<'_>) {
    if cluster.overrides.contains_key("nodes") {
        remarks.warn(&format!("--replicas does not apply to {}, whose table sets `nodes`", cluster.name));
        return;
    }
    cluster.overrides.insert("nodes".to_owned(), count.into());
    // A cluster with fewer nodes than its replication factor assigns no partitions.
    if u16::from(count) < ClusterConfig::default().replication_factor {
        cluster.overrides.entry("replication_factor").or_insert(count.into());
    }
}

/// Reads and checks the folder in `QUEUEBENCH_DATA_DIR`, for a front end that has no `--data-dir`. Returns `None` if
/// the variable is not set.
pub(crate) fn data_dir_of_environment() -> Result<Option<PathBuf>, Usage> {
    let Ok(text) = std::env::var(DATA_DIR_VARIABLE) else { return Ok(None) };
    data_dir(&text).map(Some).map_err(|reason| Usage::new(format!("{DATA_DIR_VARIABLE}: {reason}")))
}

/// Returns the absolute path of the folder `text`, if servers can keep their data there. The folder need not exist: the
/// run creates it.
pub(crate) fn data_dir(text: &str) -> Result<PathBuf, String> {
    let folder = std::path::absolute(text).map_err(|error| error.to_string())?;
    if folder.to_string_lossy().contains(|c: char| ",:".contains(c) || c.is_control()) {
        return Err("want a path without `,`, `:` or control characters: Kafka and Docker split paths there"
            .to_owned());
    }
    let existing = folder.ancestors().find(|part| part.exists()).unwrap_or(&folder);
    if !existing.is_dir() || rustix::fs::access(existing, rustix::fs::Access::WRITE_OK).is_err() {
        return Err(format!("{} is not a folder that you can write to", existing.display()));
    }
    Ok(folder)
}

/// Parses a value of `--at`, like `nats=nats://10.0.0.1:4222`, into the kind of server and its checked address.
pub(crate) fn server_at(text: &str) -> Result<(Server, External), String> {
    // With `:` or `@` before the `=`, the text is a bare address. An error must not print it, as it may hold a
    // password.
    let named = text.split_once('=').filter(|(server, _)| !server.contains([':', '@']));
    let (server, address) = named.ok_or("want a server and its address, like nats=host:4222")?;
    let server = server.parse::<Server>().map_err(|error| error.to_string())?;
    if address.is_empty() {
        return Err(format!("{server} has no address"));
    }
    let external = External::at_for(server, address);
    let external = external.ok_or_else(|| format!("the nodes of a {server} are fresh for every trial"))?;
    external.check(server).map_err(|reason| format!("the address of {server}: {reason}"))?;
    Ok((server, external))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_runs_already_is_given_by_its_name_and_address() {
        let (server, external) = server_at("kafka=a:9092,b:9092").unwrap();
        assert_eq!((server, external.address.as_str()), (Server::Kafka, "a:9092,b:9092"));
        for (text, wants) in [
            ("host:4222", "like nats=host:4222"),
            ("rabbit=host:5672", "`rabbit` is not one of nats, kafka"),
            ("nats=", "nats has no address"),
            ("cluster=a:1", "fresh for every trial"),
        ] {
            let refusal = server_at(text).unwrap_err();
            assert!(refusal.contains(wants), "{refusal}");
        }
    }
}
