//! Typed access to the keys of `Subject::settings` and `Phase::extra` that describe a subject and its cost.

use serde_json::Value;

use crate::record::{Durability, Phase, Settings, Subject, Trial};

const FLUSHING: &str = "durability.flushing";
const REPLICATION: &str = "durability.replication";
const REPLICAS: &str = "durability.replicas";
const STATED: &str = "durability.stated";
const MESSAGE_IDS: &str = "message_ids";
const CHANGED_DEFAULTS: &str = "harness.changed_defaults";
const CLIENTS: &str = "harness.clients";
const FIXED_HEAP: &str = "harness.fixed_heap_bytes";
const FLUSH_TIME: &str = "harness.flush_us";
pub(super) const UNSENT: &str = "unsent";
const COST: [&str; 3] = ["phase_cpu_us_per_message", "disk_bytes_per_message", "network_bytes_per_message"];

/// What the harness knows about how it has set a subject up.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Setup {
    /// Whether messages carry ids; `None` if the backend has no use for them.
    pub has_ids: Option<bool>,
    /// Each setting that differs from its maker's default, with its value.
    pub changed_defaults: Vec<String>,
    /// `tuned` or `stock`, or both for a composite. Empty for a client that is not one of our queues.
    pub clients: Vec<String>,
    /// The memory that the servers reserve whatever the load.
    pub fixed_heap_bytes: Option<u64>,
}

/// The facts behind a subject's durability class.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct DurabilityFacts {
    /// Whether an acknowledgement waits for a flush; `None` if the server does not tell.
    pub waits_for_flush: Option<bool>,
    pub waits_for_replica: bool,
    pub replicas: usize,
    /// Whether the class is the user's word.
    pub is_stated: bool,
}

/// What a subject used per acknowledged message during one phase.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Cost {
    pub cpu_us: Option<f64>,
    pub disk_bytes: Option<f64>,
    pub network_bytes: Option<f64>,
}

impl Subject {
    #[doc(hidden)]
    pub fn set_setup(&mut self, setup: Setup) {
        let facts = [
            (MESSAGE_IDS, setup.has_ids.map(|has_ids| if has_ids { "unique" } else { "none" }.into())),
            (CHANGED_DEFAULTS, (!setup.changed_defaults.is_empty()).then(|| setup.changed_defaults.into())),
            (CLIENTS, (!setup.clients.is_empty()).then(|| setup.clients.into())),
            (FIXED_HEAP, setup.fixed_heap_bytes.map(Value::from)),
        ];
        self.settings.extend(facts.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
    }

    pub(crate) fn setup(&self) -> Setup {
        let words = |key: &str| {
            let list = self.settings.get(key).and_then(Value::as_array).into_iter().flatten();
            list.filter_map(Value::as_str).map(str::to_owned).collect()
        };
        Setup {
            has_ids: self.settings.get(MESSAGE_IDS).map(|ids| ids != "none"),
            changed_defaults: words(CHANGED_DEFAULTS),
            clients: words(CLIENTS),
            fixed_heap_bytes: self.settings.get(FIXED_HEAP).and_then(Value::as_u64),
        }
    }

    #[doc(hidden)]
    pub fn set_durability_facts(&mut self, facts: DurabilityFacts) {
        let when = |waits| if waits { "before-ack" } else { "after-ack" };
        let replication = if facts.replicas > 1 { when(facts.waits_for_replica) } else { "none" };
        self.settings.insert(FLUSHING.to_owned(), facts.waits_for_flush.map_or("unknown", when).into());
        self.settings.insert(REPLICATION.to_owned(), replication.into());
        self.settings.insert(REPLICAS.to_owned(), facts.replicas.into());
        self.settings.extend(facts.is_stated.then(|| (STATED.to_owned(), true.into())));
    }

    /// Records how long a flush takes in the folder of the subject's data.
    #[doc(hidden)]
    pub fn set_flush_time(&mut self, time: std::time::Duration) {
        self.settings.insert(FLUSH_TIME.to_owned(), ((time.as_secs_f64() * 1e7).round() / 10.0).into());
    }

    pub(crate) fn flush_time_us(&self) -> Option<f64> {
        self.settings.get(FLUSH_TIME)?.as_f64()
    }

    /// Withdraws what the subject's flushes promise, because they reach no disk.
    #[doc(hidden)]
    pub fn set_data_in_memory(&mut self) {
        self.settings.insert(FLUSHING.to_owned(), "after-ack".into());
        if self.durability == Durability::PowerLoss {
            self.durability = Durability::ProcessCrash;
        }
    }

    /// Whether an acknowledgement waits for a flush, and whether it waits for a replica; `None` if not recorded.
    pub(crate) fn waits_for(&self) -> [Option<bool>; 2] {
        [FLUSHING, REPLICATION].map(|key| {
            self.settings.get(key).filter(|when| *when != "unknown").map(|when| when == "before-ack")
        })
    }

    pub(crate) fn replicas(&self) -> u64 {
        self.settings.get(REPLICAS).and_then(Value::as_u64).unwrap_or(1)
    }

    /// Whether its load came from other machines.
    pub(crate) fn has_remote_load(&self) -> bool {
        self.settings.contains_key("harness.on")
    }

    /// The processors of a pipeline.
    pub(crate) fn processors(&self) -> Option<u32> {
        self.settings.get("processors")?.as_u64()?.try_into().ok()
    }

    /// Whether the durability class is the user's word, because the server does not tell it.
    pub(crate) fn is_durability_stated(&self) -> bool {
        self.settings.get(STATED).is_some_and(|stated| *stated == true)
    }
}

impl Phase {
    /// The scheduled sends that still waited when the phase gave up.
    pub(crate) fn unsent(&self) -> u64 {
        self.extra.get(UNSENT).and_then(Value::as_u64).unwrap_or(0)
    }

    /// Takes over the further figures of another shard. Counts add up.
    pub(crate) fn merge_extra(&mut self, shard: Settings) {
        for (key, value) in shard {
            let sum = self.extra.get(&key).and_then(Value::as_u64).zip(value.as_u64());
            self.extra.insert(key, sum.map_or(value, |(a, b)| (a + b).into()));
        }
    }

    #[doc(hidden)]
    pub fn set_cost(&mut self, cost: Cost) {
        let figures = COST.into_iter().zip([cost.cpu_us, cost.disk_bytes, cost.network_bytes]);
        self.extra.extend(figures.filter_map(|(key, value)| Some((key.to_owned(), value?.into()))));
    }

    #[doc(hidden)]
    pub fn cost(&self) -> Cost {
        let [cpu_us, disk_bytes, network_bytes] = COST.map(|key| self.extra.get(key)?.as_f64());
        Cost { cpu_us, disk_bytes, network_bytes }
    }
}

pub(super) const DISK_WRITES: &str = "disk_bytes_by_window";

impl Trial {
    /// Records the bytes that the subject wrote to disk in each window, from the first on.
    #[doc(hidden)]
    pub fn set_disk_writes(&mut self, bytes: &[f64]) {
        self.set_note(DISK_WRITES, bytes);
    }

    pub(crate) fn disk_writes(&self) -> Vec<f64> {
        self.note(DISK_WRITES).unwrap_or_default()
    }
}
