//! Settings that select a backend and open its queue.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::any::{AnyQueue, SingleQueue};
use super::client::{Client, ClientKind, Credentials, QueueSpec, Visit};
use super::composite::{Composite, CompositeConfig};
use super::{Abilities, Memory, MemoryConfig, Options, QueueError, WithOptions};
use crate::message::Message;

macro_rules! configurations {
    ($($(#[cfg($gate:meta)])? $variant:ident($client:ty)),+ $(,)?) => {
        /// A backend and its settings. In TOML this is one table named after the backend:
        /// `memory = { capacity = 1000 }`.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case", from = "Written")]
        #[expect(missing_docs, reason = "a variant is named after the client whose settings it holds")]
        #[non_exhaustive]
        pub enum QueueConfig {
            Memory(MemoryConfig),
            $($(#[cfg($gate)])? $variant(Box<<$client as Client>::Config>),)+
            Composite(CompositeConfig<QueueConfig>),
            /// One of the others, with settings that its configuration has no field for.
            #[serde(untagged)]
            WithOptions(Box<WithOptions>),
        }

        /// A [`QueueConfig`] as it is written, with the options among the other settings.
        #[derive(Deserialize)]
        #[serde(rename = "QueueConfig", rename_all = "kebab-case")]
        enum Written {
            Memory(MemoryConfig),
            $($(#[cfg($gate)])? $variant(crate::options::Table<$client>),)+
            Composite(CompositeConfig<QueueConfig>),
        }

        impl From<Written> for QueueConfig {
            fn from(written: Written) -> Self {
                match written {
                    Written::Memory(config) => Self::Memory(config),
                    $($(#[cfg($gate)])? Written::$variant(crate::options::Table(config, options)) => {
                        let plain = Self::$variant(config);
                        options.into_iter().fold(plain, |queue, (key, value)| queue.with_option(&key, value))
                    })+
                    Written::Composite(config) => Self::Composite(config),
                }
            }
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

            /// The keys in the settings of a single backend, its options included. Empty for another name.
            #[doc(hidden)]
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
                        config.children.iter_mut().for_each(|child| child.among(number));
                    }
                    Self::WithOptions(both) => both.queue.among(number),
                }
            }

            /// See [`Client::distinguish`].
            #[doc(hidden)]
            pub fn distinguish(&mut self, client: &str) {
                match self {
                    Self::Memory(config) => Memory::<Message>::distinguish(config, client),
                    $($(#[cfg($gate)])? Self::$variant(config) => <$client>::distinguish(config, client),)+
                    Self::Composite(config) => {
                        config.children.iter_mut().for_each(|child| child.distinguish(client));
                    }
                    Self::WithOptions(both) => both.queue.distinguish(client),
                }
            }

            /// Calls `visitor` with the backend's client and its settings; `None` for a composite.
            pub fn visit<V: Visit>(&self, visitor: V) -> Option<V::Output> {
                let (queue, options) = self.split();
                let visitor = PassingOptions(visitor, options);
                Some(match queue {
                    Self::Memory(config) => visitor.visit::<Memory<Message>>(config),
                    $($(#[cfg($gate)])? Self::$variant(config) => <$client>::choose_with(config, options, visitor),)+
                    Self::Composite(_) | Self::WithOptions(_) => return None,
                })
            }

            fn check_options(&self) -> Result<(), QueueError> {
                match self.split() {
                    $($(#[cfg($gate)])? (Self::$variant(_), options) => options.expect_known::<$client>(),)+
                    (_, options) if options == Options::NONE => Ok(()),
                    (queue, _) => {
                        let reason = "it has none".to_owned();
                        Err(QueueError::Setting { backend: queue.backend(), setting: "options", reason })
                    }
                }
            }

            async fn open_single(self) -> Result<SingleQueue, QueueError> {
                match self.split() {
                    (Self::Memory(config), _) => Memory::open(config.to_owned()).map(SingleQueue::Memory),
                    $($(#[cfg($gate)])? (Self::$variant(config), options) => {
                        <$client>::connect_with((**config).clone(), options.clone()).await.map(SingleQueue::$variant)
                    })+
                    _ => unreachable!("validation refuses a composite inside a composite"),
                }
            }
        }
    };
}

with_clients!(configurations);

fn keys_of<C: Client>() -> Vec<&'static str> {
    [crate::fields::of::<C::Config>().unwrap_or_default(), C::OPTIONS].concat()
}

/// Carries the options past a backend's choice of client.
struct PassingOptions<'a, V>(V, &'a Options);

impl<V: Visit> Visit for PassingOptions<'_, V> {
    type Output = V::Output;

    fn visit<C: Client>(self, config: &C::Config) -> V::Output {
        self.0.visit_with::<C>(config, self.1)
    }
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

    fn visit_with<C: Client>(self, config: &C::Config, options: &Options) -> Self::Output {
        C::check_with(config, options)
    }
}

struct StatedAbilities;

impl Visit for StatedAbilities {
    type Output = Abilities;

    fn visit<C: Client>(self, config: &C::Config) -> Abilities {
        self.visit_with::<C>(config, Options::NONE)
    }

    fn visit_with<C: Client>(self, config: &C::Config, options: &Options) -> Abilities {
        C::abilities(config, options)
    }
}

struct KnowsIds;

impl Visit for KnowsIds {
    type Output = bool;

    fn visit<C: Client>(self, _: &C::Config) -> bool {
        C::KNOWS_IDS
    }
}

struct ChangedDefaults;

impl Visit for ChangedDefaults {
    type Output = Vec<String>;

    fn visit<C: Client>(self, config: &C::Config) -> Vec<String> {
        C::changed_defaults(config)
    }

    fn visit_with<C: Client>(self, config: &C::Config, options: &Options) -> Vec<String> {
        C::changed_defaults_with(config, options)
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

    /// See [`Client::changed_defaults`].
    #[doc(hidden)]
    pub fn changed_defaults(&self) -> Vec<String> {
        match self {
            Self::Composite(config) => config.children.iter().flat_map(Self::changed_defaults).collect(),
            single => single.visit(ChangedDefaults).unwrap_or_default(),
        }
    }

    /// The client of each queue that has a server: one, or that of each child.
    #[doc(hidden)]
    pub fn client_kinds(&self) -> Vec<ClientKind> {
        match self {
            Self::Memory(_) => Vec::new(),
            Self::Composite(config) => config.children.iter().flat_map(Self::client_kinds).collect(),
            single => {
                // Some backends have a field for it, and the others an option.
                let settings = serde_json::to_value(single).unwrap_or_default();
                vec![ClientKind::deserialize(&settings[single.backend()]["client"]).unwrap_or_default()]
            }
        }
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
        self.check_options()?;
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
