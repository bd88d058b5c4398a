//! Options for a subject's servers: addresses, durability class, replicas and the folder of their data.

use std::path::PathBuf;

use queuebench_queue::Durability;
use queuebench_testcontainers::{External, Server, Via};

use super::{Remarks, Usage};
use crate::cluster::ClusterConfig;
use crate::subject::{Backend, Deployment, Replicas, SubjectRequest};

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

impl Sources {
    /// The running server that `--at` or the environment names, if any. Its settings are not under our control.
    pub(crate) fn external(&self, server: Server) -> Option<External> {
        match self.given.iter().rfind(|(given, _)| *given == server) {
            Some((_, external)) => Some(external.clone()),
            None if self.via == Via::Auto => External::from_env(server),
            None => None,
        }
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

    /// The servers of these subjects that run already, and that only a variable names.
    pub(crate) fn named_by_environment(&self, subjects: &[SubjectRequest]) -> Vec<(Server, External)> {
        let mut servers = self.used_by(subjects);
        servers.retain(|(server, _)| self.given.iter().all(|(given, _)| given != server));
        servers
    }
}

/// Server options shared by `compare`, `run`, `capacity` and `plan`.
#[derive(Debug, Default)]
pub(crate) struct ServerOptions {
    /// Each entry is `SERVER=ADDRESS` or `SUBJECT=ADDRESS`.
    pub(crate) at: Vec<String>,
    /// The entries of `at` that name a kind of server. [`apply`](Self::apply) fills it.
    pub(crate) servers: Vec<(Server, External)>,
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

    /// Parses `--at` and `--replicas` into `servers` and the subjects. The front ends leave the addresses as text, so
    /// that their errors cannot print a password.
    pub(crate) fn apply(
        &mut self,
        subjects: &mut [SubjectRequest],
        remarks: Remarks<'_>,
    ) -> Result<(), Usage> {
        for text in &mut self.at {
            let (name, address) = text.split_once('=').unwrap_or_default();
            match subjects.iter_mut().find(|subject| subject.name == name && name.parse::<Server>().is_err())
            {
                Some(subject) => drop(subject.overrides.insert("at".to_owned(), address.into())),
                None => {
                    if let Ok(backend) = name.parse::<Backend>() {
                        *text = format!("{backend}={address}");
                    }
                    self.servers
                        .push(server_at(text).map_err(|reason| Usage::new(format!("--at: {reason}")))?)
                }
            }
        }
        for subject in subjects.iter_mut().filter(|_| self.allow_harm) {
            subject.overrides.entry(Deployment::ALLOW_HARM).or_insert(true.into());
        }
        let Some(replicas) = self.replicas else { return Ok(()) };
        let has_nodes = |subject: &SubjectRequest| subject.backend.traits().replicas == Replicas::Nodes;
        for cluster in subjects.iter_mut().filter(|subject| has_nodes(subject)) {
            set_nodes(cluster, replicas, remarks);
        }
        if replicas == 1 {
            // Only a store has more by default.
            for store in
                subjects.iter_mut().filter(|subject| subject.backend.traits().replicas == Replicas::Members)
            {
                store.overrides.entry("replicas").or_insert(1.into());
            }
            return Ok(());
        }
        if !subjects.iter().any(|subject| subject.backend.takes_replicas() || has_nodes(subject)) {
            let able = Server::ALL.into_iter().filter(|server| server.has_replicas()).map(Server::name);
            let able = able.collect::<Vec<_>>().join(", ");
            return Err(Usage::naming(|names| {
                format!(
                    "{}: no system of this run supports replicas; the stores and the queues {able} do",
                    names.replicas
                )
            }));
        }
        for subject in subjects {
            if subject.backend.takes_replicas() {
                subject.overrides.entry("replicas").or_insert(replicas.into());
            } else if !has_nodes(subject) {
                remarks.warn(&format!("--replicas does not apply to {}", subject.name));
            }
        }
        Ok(())
    }
}

/// Gives a cluster `count` nodes, unless its table sets their number.
fn set_nodes(cluster: &mut SubjectRequest, count: u8, remarks: Remarks<'_>) {
    if cluster.overrides.contains_key("nodes") {
        return remarks
            .warn(&format!("--replicas does not apply to {}, whose table sets `nodes`", cluster.name));
    }
    cluster.overrides.insert("nodes".to_owned(), count.into());
    // A cluster with fewer nodes than its replication factor assigns no partitions.
    if u16::from(count) < ClusterConfig::default().replication_factor {
        cluster.overrides.entry("replication_factor").or_insert(count.into());
    }
}

/// The folder that the environment names, for a front end without the flag.
pub(crate) fn data_dir_of_environment() -> Result<Option<PathBuf>, Usage> {
    let folder = std::env::var(DATA_DIR_VARIABLE).ok().map(|text| data_dir(&text)).transpose();
    folder.map_err(|reason| Usage::new(format!("{DATA_DIR_VARIABLE}: {reason}")))
}

/// Checks that servers can use the folder. The run creates it if it is missing.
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

/// Reads `nats=nats://10.0.0.1:4222`.
pub(crate) fn server_at(text: &str) -> Result<(Server, External), String> {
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
