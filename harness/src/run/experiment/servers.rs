//! Options for a subject's servers: addresses, durability class, replicas and the folder of their data.

use std::path::PathBuf;

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Backend, BackendName, Deployment, Part, Replicas, SubjectRequest};
use queuebench_queue::Durability;
use queuebench_stores::cluster::ClusterConfig;
use queuebench_testcontainers::{External, Server, Via};

use super::assignment::{self, Assignment, Origin};
use super::usage::Usage;

/// The environment variable that stands in for `--data-dir`.
pub(crate) const DATA_DIR_VARIABLE: &str = "QUEUEBENCH_DATA_DIR";

/// Where a run's servers come from.
#[derive(Clone, Debug)]
pub(crate) struct Sources {
    /// How servers may be started.
    pub(crate) via: Via,
    /// The servers that `--at` names by their kind, each with its address as it was written. They run already.
    pub(crate) given: Vec<(Server, String)>,
}

impl Default for Sources {
    fn default() -> Self {
        Self { via: Via::Auto, given: Vec::new() }
    }
}

impl Sources {
    /// The address that `--at` gives for this kind of server, as it was written.
    pub(crate) fn address_of_kind(&self, server: Server) -> Option<&str> {
        self.given.iter().rfind(|(given, _)| *given == server).map(|(_, address)| address.as_str())
    }

    /// The address of a part's server, as it was written. `None` if the run starts that server.
    pub(crate) fn address_of_part<'a>(&'a self, part: &'a Part) -> Option<&'a str> {
        let Deployment { at, image, program, .. } = &part.deployment;
        if at.is_some() {
            at.as_deref()
        } else if image.is_some() || program.is_some() {
            None
        } else {
            self.address_of_kind(part.server)
        }
    }

    pub(crate) fn is_external(&self, server: Server) -> bool {
        self.address_of_kind(server).is_some()
    }

    /// Whether a server of the subject runs already, so that it may be in use by others.
    pub(super) fn is_foreign(&self, subject: &SubjectRequest) -> bool {
        subject.backend.server_kinds().iter().any(|server| self.is_external(*server))
            || subject.backend.finds_own_server()
            || has_own_address(subject)
            || subject.children().iter().any(has_own_address)
    }
}

/// Whether the subject's own table names its server.
pub(super) fn has_own_address(subject: &SubjectRequest) -> bool {
    Deployment::from_request(subject).at.is_some()
}

/// Server options shared by `compare`, `run`, `capacity` and `plan`.
#[derive(Debug, Default)]
pub(crate) struct ServerOptions {
    /// Each entry is `SERVER` or `SUBJECT`, with or without `=ADDRESS`. The front ends leave it as text, so that their
    /// errors cannot print a password.
    pub(crate) at: Vec<String>,
    /// [`apply`](Self::apply) adds the entries of `at` that name a kind of server.
    pub(crate) sources: Sources,
    pub(crate) allow_harm: bool,
    /// In bytes.
    pub(crate) room: Option<u64>,
    pub(crate) trust_profile: bool,
    pub(crate) durability: Option<Durability>,
    pub(crate) replicas: Option<u8>,
    pub(crate) data_dir: Option<PathBuf>,
}

impl ServerOptions {
    /// The name of the server or subject in each value of `--at`.
    pub(super) fn names_in_at(&self) -> impl Iterator<Item = &str> {
        self.at.iter().map(|text| split_at(text).0)
    }

    /// The address in each value of `--at`, as it was written. Call it after [`apply`](Self::apply).
    pub(crate) fn addresses_in_at(&self) -> Vec<String> {
        let written = self.at.iter().filter_map(|text| split_at(text).1);
        let of_kinds = self.sources.given.iter().map(|(_, address)| address.as_str());
        written.chain(of_kinds).map(str::to_owned).collect()
    }

    /// Gives the subjects what `--at`, `--allow-harm` and `--replicas` say.
    pub(crate) fn apply(
        &mut self,
        profile: &mut Profile,
        subjects: &mut [SubjectRequest],
    ) -> anyhow::Result<()> {
        let mut assignments = self.read_addresses(subjects)?;
        assignments.extend(self.harm_assignments(subjects)?);
        if let Some(replicas) = self.replicas {
            assignments.extend(replica_assignments(subjects, replicas)?);
        }
        assignment::apply_keeping_lines(&assignments, profile, subjects)
    }

    /// What `--allow-harm` gives the subjects. People share profiles, so one that allows harm by itself is refused.
    fn harm_assignments(&self, subjects: &[SubjectRequest]) -> Result<Vec<Assignment>, Usage> {
        let mut assignments = Vec::new();
        for (index, subject) in subjects.iter().enumerate() {
            if self.allow_harm {
                let allowed = Assignment::new(Deployment::ALLOW_HARM, true.into(), Origin::Flag);
                assignments.push(allowed.default_for_subject(index));
            } else if Deployment::allows_harm(subject)
                || subject.children().iter().any(Deployment::allows_harm)
            {
                return Err(Usage::new(format!(
                    "the profile gives {} `allow_harm = true`, and a profile cannot allow that; take the key out, or add \
                     --allow-harm if the data of others may be harmed",
                    subject.name.escape_debug()
                )));
            }
        }
        Ok(assignments)
    }

    /// Returns an assignment for each value of `--at` that names a subject. The others name a kind of server, which
    /// has no key, and go into `sources`.
    fn read_addresses(&mut self, subjects: &[SubjectRequest]) -> Result<Vec<Assignment>, Usage> {
        let mut assignments = Vec::new();
        for text in &self.at {
            let (name, address) = split_at(text);
            // A name that is both a subject's and a kind of server's means the kind of server.
            if name.parse::<Server>().is_err()
                && let Some(index) = subjects.iter().position(|subject| subject.name == name)
            {
                let address = match address {
                    Some(address) => address.to_owned(),
                    None => address_in_variable_of(&subjects[index])?,
                };
                assignments.push(Assignment::new("at", address.into(), Origin::Flag).for_subject(index));
                continue;
            }
            self.sources
                .given
                .push(named_server(text).map_err(|reason| Usage::new(format!("--at: {reason}")))?);
        }
        Ok(assignments)
    }

    /// Returns a backend for each server that `--at` names, if any of them is not among the queues that are compared by
    /// default. Otherwise the list is empty.
    pub(super) fn unusual_backends(&self) -> Vec<BackendName> {
        let mut backends: Vec<BackendName> = Vec::new();
        for name in self.names_in_at() {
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

/// What `--replicas` sets: that many replicas, members or nodes for each subject that can have them, unless its
/// table in the profile sets the number. Fails if more than one is asked for and no subject can have them.
fn replica_assignments(subjects: &[SubjectRequest], replicas: u8) -> Result<Vec<Assignment>, Usage> {
    if replicas > 1 && !subjects.iter().any(can_have_replicas) {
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
    let mut assignments = Vec::new();
    for (index, subject) in subjects.iter().enumerate() {
        for key in keys_of_replicas(subject, replicas)? {
            let count = Assignment::new(key, replicas.into(), Origin::OtherFlag("replicas"));
            assignments.push(count.default_for_subject(index));
        }
    }
    Ok(assignments)
}

/// Whether the subject can have more than one replica, member or node.
pub(super) fn can_have_replicas(subject: &SubjectRequest) -> bool {
    subject.backend.takes_replicas() || subject.backend.traits().replicas == Replicas::Nodes
}

/// The keys of a subject that `--replicas COUNT` stands for.
fn keys_of_replicas(subject: &SubjectRequest, count: u8) -> Result<&'static [&'static str], Usage> {
    Ok(match subject.backend.traits().replicas {
        Replicas::Nodes if subject.overrides.contains_key("nodes") => {
            return Err(Usage::naming(|names| {
                format!("the table of {} sets `nodes`; take that out, or {}", subject.name, names.replicas)
            }));
        }
        // A cluster with fewer nodes than its replication factor assigns no partitions.
        Replicas::Nodes if u16::from(count) < ClusterConfig::default().replication_factor => {
            &["nodes", "replication_factor"]
        }
        Replicas::Nodes => &["nodes"],
        // Only a store has more than one by default, so `--replicas 1` changes nothing for other subjects.
        kind if count == 1 && kind != Replicas::Members => &[],
        _ if subject.backend.takes_replicas() => &["replicas"],
        _ => &[],
    })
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

/// Splits a value of `--at` into its name and its address, if it has one.
fn split_at(text: &str) -> (&str, Option<&str>) {
    match text.split_once('=') {
        Some((name, address)) => (name, Some(address)),
        None => (text, None),
    }
}

/// The address that `--at SUBJECT` stands for.
fn address_in_variable_of(subject: &SubjectRequest) -> Result<String, Usage> {
    if let [server] = subject.backend.server_kinds()
        && let Some(address) = server.address_in_variable()
    {
        return Ok(address);
    }
    let name = &subject.name;
    Err(Usage::new(format!("--at: no variable has the address of {name}; want {name}=ADDRESS")))
}

/// Parses a value of `--at`, like `nats=nats://10.0.0.1:4222`, into the kind of server and its checked address. That
/// of a plain `nats` is `$NATS_URL`, which only the machine that connects replaces by its value.
pub(crate) fn named_server(text: &str) -> Result<(Server, String), String> {
    const WANTED: &str =
        "want a server and its address, like nats=host:4222, or `nats` alone for the one in NATS_URL";
    let (name, address) = split_at(text);
    // An alias like `pg` stands for its backend.
    let name = name.parse::<Backend>().map_or(name, |backend| backend.name());
    let server = match name.parse::<Server>() {
        Ok(server) => server,
        // The text may be a bare address. An error must not print it, as it may hold a password.
        Err(_) if address.is_none() || name.contains([':', '@']) => return Err(WANTED.to_owned()),
        Err(error) => return Err(error.to_string()),
    };
    let address = match address {
        Some("") => return Err(format!("{server} has no address")),
        Some(address) => address.to_owned(),
        None => server.address_in_variable().unwrap_or_default(),
    };
    server.check_written_address(&address).map_err(|reason| format!("the address of {server}: {reason}"))?;
    Ok((server, address))
}

/// The server at a written address, with the address and the log-in that this machine's variables give it.
pub(crate) fn from_this_machine(server: Server, address: &str) -> Result<External, String> {
    let external = External::at_for(server, address);
    let external = external
        .ok_or_else(|| format!("a {server} takes no address, since its nodes are fresh for every trial"))?;
    external.check(server).map_err(|reason| format!("the address of {server}: {reason}"))?;
    Ok(external)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_runs_already_is_given_by_its_name_and_address() {
        for (text, server, address) in [
            ("kafka=a:9092,b:9092", "kafka", "a:9092,b:9092"),
            ("redis", "redis", "$REDIS_URL"),
            ("pg", "postgres", "$POSTGRES_URL"),
        ] {
            assert_eq!(named_server(text), Ok((server.parse().unwrap(), address.to_owned())));
        }
        for (text, wants) in [
            ("host:4222", "like nats=host:4222"),
            ("hush", "like nats=host:4222"),
            ("rabit=host:5672", "`rabit` is not one of nats, kafka"),
            ("nats=", "nats has no address"),
            ("nats=$HOME", "$NATS_URL"),
            ("cluster=a:1", "fresh for every trial"),
            ("cluster", "fresh for every trial"),
        ] {
            let refusal = named_server(text).unwrap_err();
            assert!(refusal.contains(wants) && !refusal.contains("hush"), "{refusal}");
        }
    }
}
