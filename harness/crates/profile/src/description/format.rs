//! A subject's settings as JSON, as `plan` stores them and as they reach a shard.
//!
//! The JSON is a table under the name of its kind, like `{"nats": {…}}`. What the run chooses stands beside that table,
//! so that a profile cannot set it.

use std::path::{Path, PathBuf};

use queuebench_queue::QueueConfig;
use queuebench_queue::composite::Strategy;
use queuebench_queue::nats::Secret;
use serde::Deserialize;
use serde_json::{Value, json};

use super::program::{self, ProgramConfig};
use super::{ClientSettings, Configured, custom, service};
use crate::store::StoreAccess;

/// The null subject has no table, and is this word alone.
const NULL: &str = "null";
const PIPELINE: &str = "pipeline";
const STORE: &str = "store";
const CLUSTER: &str = "cluster";
/// No backend of a user's can have this name.
const FUNCTION: &str = "operation/";

/// The keys beside the table of a pipeline, a store or a program.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Beside {
    strategy: Option<Strategy>,
    witnesses: Vec<QueueConfig>,
    broker: Option<Value>,
    given: bool,
    access: StoreAccess,
    queue: String,
    address: String,
    password: Option<Secret>,
    logs: Option<PathBuf>,
}

impl ClientSettings {
    /// Reads the `config` of a shard's specification.
    ///
    /// # Errors
    /// Says what is wrong in the table of its kind.
    pub fn from_json(json: &Value) -> serde_json::Result<Self> {
        if let Some(object) = json.as_object()
            && object.len() == 1
            && let Some((name, settings)) = object.iter().next()
            && let Some(custom) = custom::find(name)
        {
            return Ok(Self::Custom(custom, settings.clone()));
        }
        if let Some(table) = json.get(service::NAME) {
            let mut config: Box<service::ServiceConfig> = Deserialize::deserialize(table)?;
            config.token = json[service::TOKEN].as_str().map(|token| service::Token(token.to_owned()));
            let queue = Deserialize::deserialize(&json[service::BROKER])?;
            return Ok(Self::Service { config, queue });
        }
        if let Some(table) = json.get(PIPELINE) {
            let Beside { strategy, witnesses, broker, .. } = Beside::deserialize(json)?;
            let broker = match broker {
                Some(json) => Some(Box::new(Configured { client: Self::queue_from_json(&json)?, json })),
                None => None,
            };
            let config = Deserialize::deserialize(table)?;
            return Ok(Self::Pipeline { config, strategy, witnesses, broker });
        }
        if let Some(table) = json.get(STORE) {
            let Beside { given, access, .. } = Beside::deserialize(json)?;
            let access = StoreAccess { is_external: given, ..access };
            return Ok(Self::Store { config: Deserialize::deserialize(table)?, access });
        }
        if let Some(table) = json.get(CLUSTER) {
            return Ok(Self::Cluster(Deserialize::deserialize(table)?));
        }
        if json.get(FUNCTION).is_some() {
            return Ok(Self::Function);
        }
        if let Some(table) = json.get(program::NAME) {
            let Beside { queue, address, password, logs, .. } = Beside::deserialize(json)?;
            let config =
                ProgramConfig { queue, address, password, logs, ..ProgramConfig::deserialize(table)? };
            return Ok(Self::Program(Box::new(config)));
        }
        Self::queue_from_json(json)
    }

    /// Reads the settings of a built-in queue, or of the null subject.
    pub(super) fn queue_from_json(json: &Value) -> serde_json::Result<Self> {
        if json == NULL { Ok(Self::Null) } else { QueueConfig::deserialize(json).map(Self::Queue) }
    }

    /// The form that [`from_json`](Self::from_json) reads. It leaves out the secrets of a queue or a store.
    pub fn to_json(&self) -> Value {
        match self {
            Self::Null => json!(NULL),
            Self::Queue(queue) => json!(queue),
            Self::Custom(custom, settings) => json!({ custom.name: settings }),
            Self::Service { config, queue } => json!({ service::NAME: config, service::BROKER: queue }),
            Self::Function => json!({ FUNCTION: {} }),
            Self::Cluster(config) => json!({ CLUSTER: config }),
            Self::Store { config, access } if access.is_external => {
                json!({ STORE: config, "given": true, "access": access })
            }
            Self::Store { config, .. } => json!({ STORE: config }),
            Self::Pipeline { config, strategy, witnesses, broker } => {
                let mut json = json!({ PIPELINE: config });
                if let Some(strategy) = strategy {
                    json["strategy"] = json!(strategy);
                }
                if !witnesses.is_empty() {
                    json["witnesses"] = json!(witnesses);
                }
                if let Some(broker) = broker {
                    json["broker"] = broker.json.clone();
                }
                json
            }
            Self::Program(config) => {
                let mut json =
                    json!({ program::NAME: config, "queue": config.queue, "address": config.address });
                if let Some(password) = config.password() {
                    json["password"] = json!(password);
                }
                if let Some(logs) = config.logs.as_deref().and_then(Path::to_str) {
                    json["logs"] = json!(logs);
                }
                json
            }
        }
    }
}
