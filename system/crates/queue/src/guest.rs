//! What a server says about itself before it gets load, and the rules that follow from it.
//!
//! Each backend only reads its server ([`Findings`]). The rules are here, and are the same for all: which server is too
//! old, which queue belongs to somebody else, and which durability class is proven. Examining leaves nothing behind.

use futures_util::future::BoxFuture;
use serde_json::Value;

use crate::message::Message;
use crate::{Client, QueueConfig, QueueError};

pub mod budget;
pub mod limits;
mod proof;

pub use proof::{Flushing, Proof, Replication};

/// The names of all that runs create on a server begin with this.
pub const RUN_PREFIX: &str = "qb-";

/// Whether a run's group reads a queue that the user named. It then begins where the queue ended when it was opened, since
/// older messages would delay those of the load.
pub(crate) fn skips_old_messages(queue: &str, group: &str) -> bool {
    group.starts_with(RUN_PREFIX) && !queue.starts_with(RUN_PREFIX)
}

/// Messages that are kept for less than this may expire during a trial.
pub(crate) const SHORT_RETENTION_MS: u64 = 3_600_000;

/// The value of a fact that the server does not show to this user.
pub(crate) const UNREAD: &str = "cannot be read";

/// What a server is and allows, for one queue's settings. The texts are clauses for the user.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Findings {
    pub backend: &'static str,
    /// By topic, such as `version`, `memory` or `rights`.
    pub facts: Vec<(&'static str, String)>,
    pub proof: Proof,
    /// Why a run cannot work.
    pub obstacles: Vec<String>,
    /// How a run would harm others.
    pub hazards: Vec<String>,
    /// What the reader of a result should know.
    pub cautions: Vec<String>,
    /// The policies that drop acknowledged messages; `None` if they cannot be read.
    pub dropping_policies: Option<Vec<String>>,
    /// The queues of other runs; `None` if they cannot be listed.
    pub leftovers: Option<Vec<String>>,
    /// The settings that have no effect.
    pub unused: Vec<&'static str>,
    pub(crate) existing: Option<Existing>,
}

/// A queue that is there before the run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Existing {
    /// Such as "the stream `orders`".
    pub(crate) what: String,
    /// Its oldest message, empty if that cannot be read; `None` without messages.
    pub(crate) oldest: Option<Message>,
    /// Who reads it.
    pub(crate) readers: Vec<String>,
    /// Whether our consumers would take messages away.
    pub(crate) is_consumed: bool,
}

impl Findings {
    pub(crate) fn for_backend(backend: &'static str) -> Self {
        Self { backend, dropping_policies: Some(Vec::new()), ..Self::default() }
    }

    pub(crate) fn fact(&mut self, topic: &'static str, text: impl Into<String>) {
        self.facts.push((topic, text.into()));
    }

    pub(crate) fn drops(&mut self, policy: String) {
        self.dropping_policies.get_or_insert_default().push(policy);
    }

    /// Notes the version, and returns whether it is recent enough. One that cannot be read passes.
    pub(crate) fn version(&mut self, version: Option<&str>, (major, minor): (u32, u32)) -> bool {
        let version = version.unwrap_or(UNREAD);
        self.fact("version", version);
        let mut numbers = version.split(|c: char| !c.is_ascii_digit()).map_while(|part| part.parse().ok());
        let is_old =
            numbers.next().is_some_and(|first| (first, numbers.next().unwrap_or(0)) < (major, minor));
        if is_old {
            self.obstacles.push(format!("version {version} is too old: want {major}.{minor} or later"));
        }
        !is_old
    }

    /// Notes the name and the version of another maker's server that speaks the protocol. Its numbers say nothing of what
    /// it can do, so the caller tries the commands.
    pub(crate) fn compatible(&mut self, product: &str, version: Option<&str>) {
        self.fact(
            "version",
            version.map_or_else(|| product.to_owned(), |version| format!("{product} {version}")),
        );
    }

    /// Notes those of the server's queues that runs created.
    pub(crate) fn queues<'a>(&mut self, names: impl IntoIterator<Item = &'a str>) {
        let leftovers = self.leftovers.get_or_insert_default();
        leftovers.extend(names.into_iter().filter(|name| name.starts_with(RUN_PREFIX)).map(str::to_owned));
        leftovers.sort_unstable();
        leftovers.dedup();
    }

    /// Notes the parameters of an address that are not among `used`.
    pub(crate) fn parameters(&mut self, address: &crate::address::Address, used: &[&str]) {
        let unused = address.parameters.keys().filter(|name| !used.contains(&name.as_str()));
        self.cautions.extend(unused.map(|name| format!("the address's parameter `{name}` has no effect")));
    }

    /// Refuses a queue that belongs to somebody else. `is_ours` recognises the messages of runs.
    fn judge_existing(&mut self, is_ours: fn(&Message) -> bool) {
        let Some(Existing { what, oldest, mut readers, is_consumed }) = self.existing.take() else { return };
        readers.retain(|reader| !reader.starts_with(RUN_PREFIX));
        match oldest {
            Some(_) if is_consumed => self.obstacles.push(format!(
                "{what} has messages that this run did not send and would remove: name a new one, or none"
            )),
            None if is_consumed => self.hazards.push(format!(
                "{what} was there before the run, which would remove the messages that others add to it: name a new one, or none"
            )),
            Some(message) if !is_ours(&message) => {
                self.hazards
                    .push(format!("{what} has the messages of others, and the load would be added to them"));
            }
            _ => {}
        }
        if !readers.is_empty() {
            self.hazards.push(format!(
                "the load would reach the readers of {what}: {}. queuebench adds a stamp to each message, and would not measure those readers. To measure them with unchanged messages, use `queuebench load`",
                readers.join(", ")
            ));
        }
    }
}

/// What the user has decided about a queue.
#[derive(Clone, Copy, Debug)]
pub struct Choices<'a> {
    /// The settings that the user named.
    pub named: &'a [&'a str],
    /// Whether the server was given by its address.
    pub is_given: bool,
    /// Whether the load has delayed messages.
    pub delays: bool,
    /// The consumer groups of the load.
    pub groups: u16,
}

/// A backend whose server may belong to somebody else.
pub(crate) trait Guest: Client {
    /// The name of the stream, topic, table or exchange.
    fn queue_name(config: &Self::Config) -> &str;

    fn examine<'a>(config: &'a Self::Config) -> BoxFuture<'a, Result<Findings, QueueError>>;

    /// Deletes the queue and these groups of it, where they exist.
    fn discard<'a>(config: &'a Self::Config, groups: &'a [String]) -> BoxFuture<'a, Result<(), QueueError>>;

    /// The defaults that depend on the user's choices.
    fn defaults(_settings: &Value, _choices: Choices<'_>) -> Vec<(&'static str, Value)> {
        Vec::new()
    }
}

macro_rules! guests {
    ($($(#[cfg($gate:meta)])? $variant:ident($client:ty)),+ $(,)?) => {
        /// Asks the server of each part of a queue what it is and allows. `is_ours` recognises the messages of runs.
        pub async fn examine(queue: &QueueConfig, is_ours: fn(&Message) -> bool) -> Result<Vec<Findings>, QueueError> {
            let mut all: Vec<Findings> = Vec::new();
            for part in parts(queue) {
                match part {
                    $($(#[cfg($gate)])? QueueConfig::$variant(config) => all.push(<$client>::examine(config).await?),)+
                    _ => {}
                }
            }
            for findings in &mut all {
                findings.judge_existing(is_ours);
            }
            Ok(all)
        }

        /// Whether each part of the queue has a name that begins with `trial`, and so is not one that the user chose.
        pub fn is_named_after(queue: &QueueConfig, trial: &str) -> bool {
            parts(queue).iter().all(|part| match part {
                $($(#[cfg($gate)])? QueueConfig::$variant(config) => <$client>::queue_name(config).starts_with(trial),)+
                _ => true,
            })
        }

        /// Deletes what a trial could not remove itself. Only a queue whose name begins with `trial` is touched.
        pub async fn discard(queue: &QueueConfig, trial: &str, groups: &[String]) -> Result<(), QueueError> {
            let mut results: Vec<Result<(), QueueError>> = Vec::new();
            for part in parts(queue) {
                match part {
                    $($(#[cfg($gate)])? QueueConfig::$variant(config) if <$client>::queue_name(config).starts_with(trial) => {
                        results.push(<$client>::discard(config, groups).await);
                    })+
                    _ => {}
                }
            }
            results.into_iter().collect()
        }

        /// Fits the settings that the user did not name to those that the user did.
        pub fn complete(backend: &str, settings: &mut Value, choices: Choices<'_>) {
            $($(#[cfg($gate)])? if backend == <$client as Client>::NAME {
                for (name, value) in <$client>::defaults(settings, choices) {
                    if !choices.named.contains(&name) {
                        settings[name] = value;
                    }
                }
            })+
        }
    };
}

with_clients!(guests);

fn parts(queue: &QueueConfig) -> &[QueueConfig] {
    match queue {
        QueueConfig::Composite(composite) => &composite.children,
        single => std::slice::from_ref(single),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_old_a_server_is_named_as_such() {
        for (version, passes) in
            [("3.8", true), ("3.10.1", true), ("18beta1", true), ("", true), ("3.7.28", false)]
        {
            let mut findings = Findings::default();
            assert_eq!(findings.version(Some(version), (3, 8)), passes, "{version}");
            assert_eq!(findings.obstacles.concat().contains("too old: want 3.8 or later"), !passes);
        }
    }
}
