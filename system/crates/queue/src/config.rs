//! Settings that select a backend and open its queue.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::any::{AnyQueue, SingleQueue};
use super::client::{Client, ClientKind, Credentials, QueueSpec, Visit};
use super::composite::{Composite, CompositeConfig};
use super::{Abilities, Memory, MemoryConfig, QueueError};
use crate::message::Message;

macro_rules! configurations {
    ($($(#[cfg($gate:meta)])? $variant:ident($client:ty)),+ $(,)?) => {
        /// A backend and its settings. In TOML this is one table named after the backend:
        /// `memory = { capacity = 1000 }`.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        #[expect(missing_docs, reason = "a variant is named after the client whose settings it holds")]
        #[non_exhaustive]
        pub enum QueueConfig {
            Memory(MemoryConfig),
            $($(#[cfg($gate)])? $variant(Box<<$client as Client>::Config>),)+
            Composite(CompositeConfig<QueueConfig>),
        }

        impl QueueConfig {
            /// The names of all backends except the composite.
            pub const SINGLE: &'static [&'static str] =
                &[<Memory<Message> as Client>::NAME, $($(#[cfg($gate)])? <$client as Client>::NAME),+];

            /// The default settings of a new `backend` queue that fits `spec`; `None` if `backend` is not in
            /// [`SINGLE`](Self::SINGLE).
            pub fn fresh(backend: &str, spec: &QueueSpec<'_>) -> Option<Self> {
                if backend == <Memory<Message> as Client>::NAME {
                    return Some(Self::Memory(Memory::<Message>::fresh(spec)));
                }
                $($(#[cfg($gate)])? if backend == <$client as Client>::NAME {
                    return Some(Self::$variant(Box::new(<$client>::fresh(spec))));
                })+
                None
            }

            /// The keys in the settings of a single backend. Empty for another name.
            pub fn keys(backend: &str) -> Vec<&'static str> {
                if backend == <Memory<Message> as Client>::NAME {
                    return keys_of::<Memory<Message>>();
                }
                $($(#[cfg($gate)])? if backend == <$client as Client>::NAME {
                    return keys_of::<$client>();
                })+
                Vec::new()
            }

            /// Adds the credentials to a backend's JSON settings.
            pub fn admit(backend: &str, settings: &mut Value, credentials: &Credentials) {
                if backend == <Memory<Message> as Client>::NAME {
                    Memory::<Message>::admit(settings, credentials);
                }
                $($(#[cfg($gate)])? if backend == <$client as Client>::NAME {
                    <$client>::admit(settings, credentials);
                })+
            }

            /// Gives the queue and its children distinct names as queue `number` of several.
            pub fn among(&mut self, number: u16) {
                match self {
                    Self::Memory(config) => Memory::<Message>::among(config, number),
                    $($(#[cfg($gate)])? Self::$variant(config) => <$client>::among(config, number),)+
                    Self::Composite(config) => {
                        for child in &mut config.children {
                            child.among(number);
                        }
                    }
                }
            }

            /// See [`Client::changed_defaults`].
            pub fn changed_defaults(&self) -> Vec<String> {
                match self {
                    Self::Memory(config) => Memory::<Message>::changed_defaults(config),
                    $($(#[cfg($gate)])? Self::$variant(config) => <$client>::changed_defaults(config),)+
                    Self::Composite(config) => config.children.iter().flat_map(Self::changed_defaults).collect(),
                }
            }

            /// Calls `visitor` with the backend's client and its settings; `None` for a composite.
            pub fn visit<V: Visit>(&self, visitor: V) -> Option<V::Output> {
                match self {
                    Self::Memory(config) => Some(visitor.visit::<Memory<Message>>(config)),
                    $($(#[cfg($gate)])? Self::$variant(config) => Some(<$client>::choose(config, visitor)),)+
                    Self::Composite(_) => None,
                }
            }

            /// The client of each queue that has a server: one, or that of each child.
            pub fn client_kinds(&self) -> Vec<ClientKind> {
                match self {
                    Self::Memory(_) => Vec::new(),
                    $($(#[cfg($gate)])? Self::$variant(config) => vec![config.client],)+
                    Self::Composite(config) => config.children.iter().flat_map(Self::client_kinds).collect(),
                }
            }

            async fn open_single(self) -> Result<SingleQueue, QueueError> {
                match self {
                    Self::Memory(config) => Memory::open(config).map(SingleQueue::Memory),
                    $($(#[cfg($gate)])? Self::$variant(config) => {
                        <$client>::connect(*config).await.map(SingleQueue::$variant)
                    })+
                    Self::Composite(_) => unreachable!("validation refuses a composite inside a composite"),
                }
            }
        }
    };
}

with_clients!(configurations);

fn keys_of<C: Client>() -> Vec<&'static str> {
    crate::fields::names::<C::Config>().unwrap_or_default().to_vec()
}

struct Name;

impl Visit for Name {
    type Output = &'static str;

    fn visit<C: Client>(self, _: &C::Config) -> &'static str {
        C::NAME
    }
}

struct Check;

impl Visit for Check {
    type Output = Result<(), QueueError>;

    fn visit<C: Client>(self, config: &C::Config) -> Self::Output {
        C::check(config)
    }
}

struct StatedAbilities;

impl Visit for StatedAbilities {
    type Output = Abilities;

    fn visit<C: Client>(self, config: &C::Config) -> Abilities {
        C::abilities(config)
    }
}

struct KnowsIds;

impl Visit for KnowsIds {
    type Output = bool;

    fn visit<C: Client>(self, _: &C::Config) -> bool {
        C::KNOWS_IDS
    }
}

struct LongestPayload;

impl Visit for LongestPayload {
    type Output = Option<usize>;

    fn visit<C: Client>(self, config: &C::Config) -> Option<usize> {
        C::longest_payload(config)
    }
}

impl QueueConfig {
    /// The backend's name, as [`Queue::backend`](super::Queue::backend) returns it.
    pub fn backend(&self) -> &'static str {
        self.visit(Name).unwrap_or("composite")
    }

    /// Whether the backend deduplicates messages by id. A composite drops its children's duplicates itself.
    pub fn knows_ids(&self) -> bool {
        self.visit(KnowsIds).unwrap_or(true)
    }

    /// See [`Client::abilities`].
    pub fn abilities(&self) -> Abilities {
        match self {
            Self::Composite(config) => {
                Abilities::of_composite(&config.children.iter().map(Self::abilities).collect::<Vec<_>>())
            }
            single => single.visit(StatedAbilities).unwrap_or_default(),
        }
    }

    /// Changes the settings that two clients of one queue must not share. `client` names this one.
    #[allow(clippy::only_used_in_recursion, reason = "a build may lack Kafka")]
    pub fn distinguish(&mut self, client: &str) {
        #[cfg(feature = "kafka")]
        if let Self::Kafka(config) = self {
            crate::kafka::Kafka::distinguish(config, client);
        }
        if let Self::Composite(config) = self {
            for child in &mut config.children {
                child.distinguish(client);
            }
        }
    }

    /// These settings with consumers that poll every millisecond; `None` for a backend that cannot poll.
    pub fn with_fastest_polling(&self) -> Option<Self> {
        #[cfg(feature = "postgres")]
        if let Self::Postgres(config) = self {
            let mut config = config.clone();
            config.poll_interval_ms = Some(crate::Count::ONE);
            return Some(Self::Postgres(config));
        }
        None
    }

    /// The longest payload that the settings allow, where that is known without a server.
    pub fn longest_payload(&self) -> Option<usize> {
        match self {
            Self::Composite(config) => config.children.iter().filter_map(Self::longest_payload).min(),
            single => single.visit(LongestPayload).flatten(),
        }
    }

    /// Validates the settings, children included, without connecting.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn validate(&self) -> Result<(), QueueError> {
        let Self::Composite(config) = self else { return self.visit(Check).unwrap_or(Ok(())) };
        config.validate()?;
        for child in &config.children {
            if matches!(child, Self::Composite(_)) {
                return Err(QueueError::Setting {
                    backend: "composite",
                    setting: "children",
                    reason: "a composite cannot be the child of a composite: list its children here"
                        .to_owned(),
                });
            }
            child.validate()?;
        }
        Ok(())
    }

    /// Validates all settings, then connects. A composite opens its children in order. If one fails, it closes those
    /// that are already open.
    ///
    /// # Errors
    /// An invalid setting, or the backend's error if it cannot open the queue.
    pub fn open(self) -> impl Future<Output = Result<AnyQueue, QueueError>> + Send {
        crate::compiled_here(async move {
            self.validate()?;
            match self {
                Self::Composite(config) => {
                    Composite::open(config, Self::open_single).await.map(AnyQueue::Composite)
                }
                single => single.open_single().await.map(AnyQueue::Single),
            }
        })
    }
}

/// Why these settings of `backend` cannot be read, or are not valid.
#[cfg(test)]
#[allow(dead_code, reason = "a build may have no backend with a server")]
pub(crate) fn refusal(backend: &str, settings: &Value) -> String {
    match QueueConfig::deserialize(serde_json::json!({ backend: settings })) {
        Ok(queue) => queue.validate().expect_err("the settings are wrong").to_string(),
        Err(error) => error.to_string(),
    }
}

#[cfg(test)]
#[cfg(all(feature = "nats", feature = "kafka", feature = "stock-clients"))]
mod tests {
    use serde_json::json;

    use super::*;

    fn written(backend: &str, settings: &Value) -> Value {
        let queue = QueueConfig::deserialize(json!({ backend: settings })).unwrap();
        queue.validate().unwrap();
        json!(queue)[backend].take()
    }

    /// A baseline is compared by the settings in its record, so a further default would count as a difference.
    #[test]
    fn these_settings_are_written_only_where_they_are_set() {
        let kafka = json!({ "acks": 1, "adaptive_linger": false, "connections": 2, "group_type": "share", "group_settings": {} });
        let postgres =
            json!({ "client": "stock", "groups": 2, "kind": "pgmq", "poll_interval_ms": 5, "pool_size": 2 });
        for (backend, settings) in [
            ("kafka", kafka),
            ("nats", json!({ "schedules": true })),
            ("postgres", postgres),
            ("rabbitmq", json!({ "client": "stock", "delivery_limit": 5 })),
            ("rabbitmq", json!({ "delivery_limit": "server" })),
            ("redis", json!({ "client": "stock" })),
        ] {
            let defaults = written(backend, &json!({}));
            let changed = written(backend, &settings);
            for (key, value) in settings.as_object().unwrap() {
                assert_eq!(defaults.get(key), None, "{backend}.{key}");
                assert_eq!(changed.get(key), Some(value), "{backend}.{key}");
            }
        }
    }

    #[test]
    fn a_wrong_setting_of_nats_is_named() {
        for (settings, wanted) in [
            (json!({ "schedule": true }), ", `schedules`"),
            (json!({ "schedules": 1 }), "expected a boolean"),
            (json!({ "schedules": true, "max_bytes": 1_000_000 }), "max_bytes"),
            (json!({ "acks": 1 }), "unknown field `acks`"),
        ] {
            let error = refusal("nats", &settings);
            assert!(error.contains(wanted), "{error}");
        }
    }
}
