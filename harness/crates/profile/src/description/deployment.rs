//! The keys of `[subjects.NAME]` that choose a subject's servers rather than configure its client.

use std::path::PathBuf;

use queuebench_queue::Durability;
use queuebench_testcontainers::{Server, ServerSetup};

use super::overrides::Source;
use super::{Backend, Replicas, SettingsError, SubjectRequest};

pub(super) mod address;
pub(super) mod setup;

/// The fewest replicas that keep a majority when one dies.
const REPLICAS_FOR_NODE_LOSS: u8 = 3;
/// NATS allows no more.
const REPLICAS_MAX: i64 = 5;

impl Backend {
    /// Whether `replicas` sets the number of its servers: a queue's replicas, or a store's members.
    pub fn takes_replicas(self) -> bool {
        match self.traits().replicas {
            // One child of a composite is enough.
            Replicas::Copies if self.is_composite() => {
                self.server_kinds().iter().any(|server| server.has_replicas())
            }
            Replicas::Copies => self.has_replicas(),
            Replicas::Members => true,
            Replicas::Nodes | Replicas::None => false,
        }
    }
}

/// One server of a subject, with its replicas.
#[derive(Clone, Debug)]
pub struct Part {
    pub server: Server,
    pub deployment: Deployment,
    /// Whose settings describe the server: the subject's, or those of a composite's child.
    pub request: SubjectRequest,
    pub is_child: bool,
}

impl Part {
    /// The name of the composite's child whose server this is.
    pub fn child(&self) -> Option<&str> {
        if self.is_child { Some(&self.request.name) } else { None }
    }
}

impl SubjectRequest {
    /// The servers that the subject needs, in the order of a composite's children.
    pub fn parts(&self) -> Vec<Part> {
        let is_child = self.backend.is_composite();
        let requests = if is_child { self.children() } else { vec![self.clone()] };
        let mut parts: Vec<Part> = Vec::new();
        for request in requests {
            for &server in request.backend.server_kinds() {
                let mut deployment = Deployment::from_request(&request);
                while parts.iter().any(|part| part.server == server && part.deployment == deployment) {
                    deployment.twin += 1;
                }
                parts.push(Part { server, deployment, request: request.clone(), is_child });
            }
        }
        parts
    }

    /// The deployment of each of its [`parts`](Self::parts).
    pub fn deployments(&self) -> Vec<Deployment> {
        self.parts().into_iter().map(|part| part.deployment).collect()
    }
}

/// Subjects with equal deployments share their servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deployment {
    /// The address of a running server, as the user wrote it.
    pub at: Option<String>,
    pub image: Option<String>,
    pub program: Option<PathBuf>,
    pub replicas: u8,
    /// The class that the server is configured for.
    pub durability: Durability,
    pub setup: ServerSetup,
    /// Keeps apart the servers of a composite's children that are alike in all else. 0 for the first.
    pub twin: usize,
}

impl Deployment {
    /// These lines become part of `docs/reference/profile.md`. They also explain the `SETUP_KEYS`, and the keys that every
    /// table has.
    ///
    /// - `backend`: The kind of queue or store, if it is not `NAME`. Also `service` or `program`.
    /// - `durability`: What an acknowledgement must survive, as `--durability`.
    /// - `message_ids`: In place of the workload's.
    /// - `at`: The address of a running server, as `--at`. `"$REDIS_URL"` and the like take it from that server's variable.
    /// - `allow_harm`: `false` exempts this system from `--allow-harm`. `true` is refused without that flag.
    /// - `replicas`: 1 to 5 servers. A store has 3 by default, and a queue 1.
    /// - `version`: The release of the server, like `"2.11.3"`.
    /// - `image`: The container image to start, such as your own build. Needs `--allow-programs`.
    /// - `program`: The server's program, to start it without a container. Needs `--allow-programs`.
    /// - `server_settings`: A table of the server's own settings.
    /// - `server_file`: Your configuration file, relative to the profile.
    /// - `cores`: The cores that each server gets to itself.
    /// - `memory`: The memory limit of each server, like `"512MiB"`.
    pub(super) const KEYS: [&str; 5] = [Self::ALLOW_HARM, "at", "image", "program", "replicas"];
    /// The key that `--allow-harm` sets.
    pub const ALLOW_HARM: &str = "allow_harm";

    /// Whether the subject may get load that can harm the data of others.
    pub fn allows_harm(request: &SubjectRequest) -> bool {
        request.overrides.get(Self::ALLOW_HARM).and_then(toml::Value::as_bool) == Some(true)
    }

    /// Reads the deployment keys of a subject. It ignores wrong values, which [`configure_at`](super::configure_at)
    /// reports.
    pub fn from_request(request: &SubjectRequest) -> Self {
        let asked = request.stated_durability().or(request.durability);
        let replicas = replica_count(request, asked);
        Self {
            at: address::from_request(request),
            image: request.text_setting("image").map(str::to_owned),
            program: request.text_setting("program").map(PathBuf::from),
            replicas,
            durability: durability_of_servers(request.backend, asked, replicas),
            setup: setup::from_request(request),
            twin: 0,
        }
    }

    /// The default durability class for this number of replicas.
    pub fn usual_durability(&self) -> Durability {
        usual_durability(self.replicas)
    }

    /// Checks the value of each of the `KEYS` that the subject has.
    pub(super) fn check(source: Source<'_>) -> Result<(), SettingsError> {
        let SubjectRequest { backend, overrides, .. } = source.request;
        for key in Self::KEYS {
            let Some(value) = overrides.get(key) else { continue };
            let checked = match key {
                Self::ALLOW_HARM if value.is_bool() => Ok(()),
                Self::ALLOW_HARM => Err("must be true or false".to_owned()),
                "replicas" => check_replicas(*backend, value),
                _ => check_choice_of_server(*backend, key, value),
            };
            checked.map_err(|reason| source.refuse_key(&[key], reason))?;
        }
        address::check_setting_of_client(source)
    }
}

/// The subject's key `replicas`, or else as many as the durability that was `asked` for needs.
fn replica_count(request: &SubjectRequest, asked: Option<Durability>) -> u8 {
    if let Some(stated) = request.overrides.get("replicas").and_then(toml::Value::as_integer)
        && let Ok(count) = u8::try_from(stated)
    {
        return count;
    }
    let is_store = request.backend.traits().replicas == Replicas::Members;
    let must_survive_node_loss = is_store || asked == Some(Durability::NodeLoss);
    if must_survive_node_loss && request.backend.takes_replicas() { REPLICAS_FOR_NODE_LOSS } else { 1 }
}

/// The class that a backend's servers are configured for.
fn durability_of_servers(backend: Backend, asked: Option<Durability>, replicas: u8) -> Durability {
    // Stores always flush.
    if backend.traits().replicas == Replicas::Members {
        return Durability::PowerLoss;
    }
    if let Some(asked) = asked {
        return asked;
    }
    // A server that is safer by default stays so.
    let mut class = usual_durability(replicas);
    for server in backend.server_kinds() {
        class = class.max(server.default_durability());
    }
    class
}

fn usual_durability(replicas: u8) -> Durability {
    if replicas >= REPLICAS_FOR_NODE_LOSS { Durability::NodeLoss } else { Durability::ProcessCrash }
}

fn check_replicas(backend: Backend, value: &toml::Value) -> Result<(), String> {
    match value.as_integer() {
        Some(1) => Ok(()),
        Some(2..=REPLICAS_MAX) if backend.takes_replicas() => Ok(()),
        Some(2..=REPLICAS_MAX) => Err(format!("{backend} cannot have replicas; want 1")),
        _ => Err(format!("must be from 1 to {REPLICAS_MAX}")),
    }
}

/// Checks `at`, `image` or `program`.
fn check_choice_of_server(backend: Backend, key: &str, value: &toml::Value) -> Result<(), String> {
    let text = value.as_str().unwrap_or_default();
    if text.is_empty() {
        return Err("must be a non-empty string".to_owned());
    }
    // A user's own client reads its address itself.
    if key == "at" && backend.is_custom() {
        return Ok(());
    }
    if backend.is_composite() {
        return Err("needs a system with one kind of server: give it in the table of a child".to_owned());
    }
    let &[server] = backend.server_kinds() else {
        return Err(format!("needs a system with one kind of server, which {backend} is not"));
    };
    if key == "at" {
        server.check_written_address(text)?;
    }
    Ok(())
}
