//! The released forms of a subject: the JSON of its settings, and two functions that return static data.
//!
//! The JSON is a table under the name of its kind, like `{"nats": {…}}`. What the run chooses stands beside that table,
//! so that a profile cannot set it.

use std::path::PathBuf;

use parking_lot::Mutex;
use queuebench_testcontainers::Server;
use serde::Deserialize;
use serde_json::{Value, json};

use super::program::{self, ProgramConfig};
use super::{Backend, ClientSettings, Kind, SubjectConfig, SubjectRequest, custom, service};
use crate::profile::Profile;
use crate::store::StoreAccess;

const PIPELINE: &str = "pipeline";
const STORE: &str = "store";
const CLUSTER: &str = "cluster";
/// No backend of a user's can have this name.
const FUNCTION: &str = "operation/";

/// The keys beside the table of a pipeline, a store or a program.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Beside {
    strategy: Option<queuebench_queue::composite::Strategy>,
    witnesses: Vec<queuebench_queue::QueueConfig>,
    given: bool,
    access: StoreAccess,
    queue: String,
    address: String,
    logs: Option<PathBuf>,
}

impl ClientSettings {
    /// Reads the `config` of a shard's specification.
    ///
    /// # Errors
    /// Says what is wrong in the table of its kind.
    pub fn from_json(json: &Value) -> serde_json::Result<Self> {
        let keys: Vec<&str> = json.as_object().into_iter().flatten().map(|(key, _)| key.as_str()).collect();
        if let [name] = keys[..]
            && let Some(custom) = custom::find(name)
        {
            return Ok(Self::Custom(custom, json[name].clone()));
        }
        if keys.contains(&service::NAME) {
            let config = Deserialize::deserialize(&json[service::NAME])?;
            return Ok(Self::Service { config, queue: Deserialize::deserialize(&json[service::BROKER])? });
        }
        let kind =
            [PIPELINE, STORE, CLUSTER, FUNCTION, program::NAME].into_iter().find(|kind| keys.contains(kind));
        let Some(kind) = kind else {
            return Ok(SubjectConfig::deserialize(json)?.queue().map_or(Self::Null, Self::Queue));
        };
        let Beside { strategy, witnesses, given, access, queue, address, logs } = Beside::deserialize(json)?;
        let table = &json[kind];
        Ok(match kind {
            PIPELINE => Self::Pipeline { config: Deserialize::deserialize(table)?, strategy, witnesses },
            STORE => Self::Store {
                config: Deserialize::deserialize(table)?,
                access: StoreAccess { is_external: given, ..access },
            },
            CLUSTER => Self::Cluster(Deserialize::deserialize(table)?),
            FUNCTION => Self::Function,
            _ => Self::Program(Box::new(ProgramConfig {
                queue,
                address,
                logs,
                ..Deserialize::deserialize(table)?
            })),
        })
    }

    /// It leaves out the secrets of a queue or a store.
    pub fn to_json(&self) -> Value {
        let mut json = match self {
            Self::Null => return json!(SubjectConfig::Null),
            Self::Queue(queue) => return json!(queue),
            Self::Custom(custom, settings) => return json!({ custom.name: settings }),
            Self::Service { config, queue } => json!({ service::NAME: config, service::BROKER: queue }),
            Self::Function => json!({ FUNCTION: {} }),
            Self::Cluster(config) => json!({ CLUSTER: config }),
            Self::Store { config, access } if access.is_external => {
                json!({ STORE: config, "given": true, "access": access })
            }
            Self::Store { config, .. } => json!({ STORE: config }),
            Self::Pipeline { config, strategy, witnesses } => {
                let witnesses = Some(witnesses).filter(|queues| !queues.is_empty());
                json!({ PIPELINE: config, "strategy": strategy, "witnesses": witnesses })
            }
            Self::Program(config) => json!({
                program::NAME: config,
                "queue": config.queue,
                "address": config.address,
                "logs": config.logs.as_ref().and_then(|folder| folder.to_str()),
            }),
        };
        if let Some(keys) = json.as_object_mut() {
            keys.retain(|_, value| !value.is_null());
        }
        json
    }
}

impl Backend {
    /// The servers that it needs. Empty for a cluster, which starts its own nodes.
    pub fn servers(self) -> &'static [Server] {
        static LISTS: Mutex<Vec<&[Server]>> = Mutex::new(Vec::new());
        match &self.0 {
            Kind::Composite(children) => keep(&LISTS, children.as_slice()),
            _ => self.fixed_servers(),
        }
    }
}

impl SubjectRequest {
    /// Why this subject cannot do what the profile asks of its consumers; `None` if it can.
    pub fn cannot_run(&self, profile: &Profile) -> Option<&'static str> {
        static REASONS: Mutex<Vec<&str>> = Mutex::new(Vec::new());
        Some(keep(&REASONS, &self.obstacle(profile)?))
    }
}

/// Keeps each distinct value once, for good. Only a user's own call comes here.
fn keep<T: PartialEq + ?Sized>(known: &Mutex<Vec<&'static T>>, value: &T) -> &'static T
where
    for<'v> Box<T>: From<&'v T>,
{
    let mut known = known.lock();
    if let Some(kept) = known.iter().find(|kept| **kept == value) {
        return kept;
    }
    let kept: &'static T = Box::leak(Box::from(value));
    known.push(kept);
    kept
}
