//! The kind of a subject: what its trials can prove, what the run knows of it, and the terms for it.
//!
//! Only this module reads a kind from a record. All other code asks for the property that it means. A new kind is a
//! variant of `Family`, and compiles only with a row in `Family::kind`.

use queuebench_model::{ResultFigures, Subject, Trial};

use super::Run;

mod terms;

use terms::Terms;

/// What shows that a subject did its work, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Proof {
    /// What its calls returned. The run does not know what they did.
    Calls,
    /// Its HTTP responses. It may have dropped any request after accepting it.
    Responses,
    /// How far its broker says that its group has come. It may have dropped any message.
    GroupOnly,
    /// A result for each message.
    Results,
    /// Each acknowledged message reached a consumer that reports to the run.
    Ledger,
    /// Each acknowledged write is read again after the load.
    ReadBack,
    /// The history of its operations is linearizable.
    History,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SubjectKind {
    pub(crate) proof: Proof,
    /// Whether its work ends at a consumer. Otherwise it answers requests.
    pub(crate) has_consumers: bool,
    /// Whether it acknowledges by a promise of its own. A function has none, and a service leaves that to its broker.
    pub(crate) has_promise: bool,
    /// Whether the run knows what an acknowledgement survives, and the settings that decide it.
    pub(crate) knows_promise: bool,
    /// Whether the run knows which processes and disks are the subject's.
    pub(crate) knows_cost: bool,
    /// Whether the run tells the subject's CPU time from other work on the machine, if only as a part of its own.
    pub(crate) sees_its_work: bool,
    /// Whether it is code of a load test. It then has no server or version, and cannot move to another machine.
    pub(crate) is_test_code: bool,
    /// Whether it is somebody's service. Its latency runs until it is done with a message, and the version is its broker's.
    pub(crate) is_service: bool,
    /// Whether it is a service that answers HTTP requests. Otherwise acknowledgements and rejections are its broker's.
    pub(crate) has_url: bool,
    /// Whether it gets the user's messages, and acts on each.
    pub(crate) acts_on_messages: bool,
    /// Whether every run asks if it keeps up, also beside an objective or a curve.
    pub(crate) leads_with_lag: bool,
    /// Whether it is our own queue in the process, which shows what the harness alone can do.
    pub(crate) is_yardstick: bool,
    /// Whether it writes each message to several queues.
    pub(crate) has_children: bool,
    /// Whether the record has the settings of its queue's client.
    pub(crate) knows_client: bool,
    /// Whether its workers are a command of the user's, whose cost and jobs the run counts.
    pub(crate) has_workers: bool,
    pub(crate) terms: &'static Terms,
}

#[derive(Clone, Copy)]
enum Family {
    Queue,
    InProcessQueue,
    Composite,
    Pipeline {
        has_children: bool,
    },
    Program,
    RespondingService,
    WatchedService,
    /// All messages that it did not finish are among its dead letters.
    DeadLettering {
        has_results: bool,
    },
    Service {
        has_uncounted_results: bool,
    },
    Store,
    TestStore,
    Cluster,
    Function,
}

fn has_url(subject: &Subject) -> bool {
    subject.backend == "service" && subject.settings.contains_key("url")
}

fn has_lost_only_dead_letters(subject: &Subject) -> bool {
    let mut with_loss = subject.trials.iter().filter(|trial| trial.delivery.lost > 0).peekable();
    with_loss.peek().is_some() && with_loss.all(Trial::lost_only_dead_letters)
}

impl Family {
    fn from_subject(subject: &Subject) -> Self {
        match subject.backend.as_str() {
            "memory" | "null" => Self::InProcessQueue,
            "composite" => Self::Composite,
            "service" if has_url(subject) && !subject.settings.contains_key("server") => {
                Self::RespondingService
            }
            "service" if has_lost_only_dead_letters(subject) => {
                Self::DeadLettering { has_results: subject.trials.iter().any(Trial::has_results) }
            }
            "service" if !subject.trials.iter().any(Trial::has_results) => Self::WatchedService,
            "service" => {
                let mut all =
                    subject.trials.iter().filter_map(|trial| trial.service.as_ref()?.results.as_ref());
                Self::Service { has_uncounted_results: all.any(ResultFigures::has_uncounted) }
            }
            "kv" | "etcd" => Self::Store,
            "store" => Self::TestStore,
            "cluster" => Self::Cluster,
            "operation" => Self::Function,
            name if let Some(queue) = name.strip_prefix("pipeline-") => {
                Self::Pipeline { has_children: queue == "composite" }
            }
            // A user's own backend may be called `program` too.
            _ if subject.trials.iter().any(|trial| trial.program.is_some()) => Self::Program,
            _ => Self::Queue,
        }
    }

    fn kind(self) -> SubjectKind {
        match self {
            Self::Queue => QUEUE,
            Self::InProcessQueue => SubjectKind { is_yardstick: true, ..QUEUE },
            Self::Composite => SubjectKind { has_children: true, ..QUEUE },
            Self::Pipeline { has_children } => SubjectKind { has_children, knows_client: false, ..QUEUE },
            Self::Program => SubjectKind { has_workers: true, terms: &terms::JOBS, ..QUEUE },
            Self::Service { has_uncounted_results: false } => SERVICE,
            Self::Service { has_uncounted_results: true } => {
                SubjectKind { terms: &terms::RESULTS_THAT_COUNT, ..SERVICE }
            }
            Self::RespondingService => {
                SubjectKind { proof: Proof::Responses, terms: &terms::RESPONSES, ..SERVICE }
            }
            Self::WatchedService => {
                SubjectKind { proof: Proof::GroupOnly, terms: &terms::GROUP_ONLY, ..SERVICE }
            }
            Self::DeadLettering { has_results: true } => {
                SubjectKind { terms: &terms::DEAD_LETTERS, ..SERVICE }
            }
            Self::DeadLettering { has_results: false } => {
                SubjectKind { proof: Proof::GroupOnly, terms: &terms::DEAD_LETTERS_OF_GROUP, ..SERVICE }
            }
            Self::Store => STORE,
            Self::TestStore => TEST_STORE,
            Self::Cluster => SubjectKind { proof: Proof::ReadBack, terms: &terms::READ_BACK, ..STORE },
            Self::Function => {
                SubjectKind { proof: Proof::Calls, has_promise: false, terms: &terms::CALLS, ..TEST_STORE }
            }
        }
    }
}

const QUEUE: SubjectKind = SubjectKind {
    proof: Proof::Ledger,
    has_consumers: true,
    has_promise: true,
    knows_promise: true,
    knows_cost: true,
    sees_its_work: true,
    is_test_code: false,
    is_service: false,
    has_url: false,
    acts_on_messages: false,
    leads_with_lag: false,
    is_yardstick: false,
    has_children: false,
    knows_client: true,
    has_workers: false,
    terms: &terms::MESSAGES,
};

const SERVICE: SubjectKind = SubjectKind {
    proof: Proof::Results,
    has_promise: false,
    knows_promise: false,
    knows_cost: false,
    sees_its_work: false,
    is_service: true,
    acts_on_messages: true,
    leads_with_lag: true,
    terms: &terms::RESULTS,
    ..QUEUE
};

const STORE: SubjectKind =
    SubjectKind { proof: Proof::History, has_consumers: false, terms: &terms::HISTORY, ..QUEUE };

const TEST_STORE: SubjectKind =
    SubjectKind { knows_promise: false, knows_cost: false, is_test_code: true, ..STORE };

impl SubjectKind {
    pub(crate) fn from_subject(subject: &Subject) -> Self {
        Self { has_url: has_url(subject), ..Family::from_subject(subject).kind() }
    }

    /// Whether the run reaches it only through a broker, which acknowledges and rejects in its place.
    pub(crate) fn is_behind_broker(self) -> bool {
        self.is_service && !self.has_url
    }

    /// What one table or sentence may say of two subjects. It has the weaker proof with its terms, knows what is known
    /// of both, and heeds what applies to either.
    fn with(self, other: Self) -> Self {
        let weaker = if other.proof < self.proof { other } else { self };
        Self {
            proof: weaker.proof,
            terms: weaker.terms,
            has_promise: self.has_promise && other.has_promise,
            knows_promise: self.knows_promise && other.knows_promise,
            knows_cost: self.knows_cost && other.knows_cost,
            knows_client: self.knows_client && other.knows_client,
            sees_its_work: self.sees_its_work && other.sees_its_work,
            is_yardstick: self.is_yardstick && other.is_yardstick,
            has_consumers: self.has_consumers || other.has_consumers,
            is_test_code: self.is_test_code || other.is_test_code,
            is_service: self.is_service || other.is_service,
            has_url: self.has_url && other.has_url,
            acts_on_messages: self.acts_on_messages || other.acts_on_messages,
            leads_with_lag: self.leads_with_lag || other.leads_with_lag,
            has_children: self.has_children || other.has_children,
            has_workers: self.has_workers || other.has_workers,
        }
    }
}

/// That of a queue.
impl Default for SubjectKind {
    fn default() -> Self {
        QUEUE
    }
}

impl Run {
    /// The kind of its subjects taken together; see [`SubjectKind::with`].
    pub(crate) fn kind(&self) -> SubjectKind {
        // A run whose subjects were all skipped still says what it compared.
        let of_command = || match self.compared.as_str() {
            "kv" => Family::Store.kind(),
            "cluster" => Family::Cluster.kind(),
            _ => Family::Queue.kind(),
        };
        self.subjects
            .iter()
            .map(SubjectKind::from_subject)
            .reduce(SubjectKind::with)
            .unwrap_or_else(of_command)
    }
}

#[cfg(test)]
mod tests {
    use queuebench_model::{Durability, Provisioner};

    use super::*;

    fn kind_of_run(backends: &[&str]) -> SubjectKind {
        let subject = |name: &&str| Subject::new(name, name, Provisioner::Native, Durability::Volatile);
        Run { subjects: backends.iter().map(subject).collect(), ..Run::default() }.kind()
    }

    #[test]
    fn a_run_claims_no_more_than_holds_for_each_subject() {
        let stores = kind_of_run(&["etcd", "store"]);
        assert_eq!((stores.proof, stores.knows_cost, stores.has_promise), (Proof::History, false, true));
        assert_eq!(kind_of_run(&["etcd", "cluster"]).terms.all_kept, None);
        assert!(kind_of_run(&["etcd", "nats"]).has_consumers);
        assert!(!kind_of_run(&["memory", "nats"]).is_yardstick);
    }

    #[test]
    fn a_service_proves_nothing_until_a_trial_has_read_its_results() {
        assert_eq!(kind_of_run(&["service"]).proof, Proof::GroupOnly);
    }
}
