//! Opens a subject's queues, of any backend, and runs a task on them.
//!
//! The backend is chosen once per trial and the task is monomorphized for it, so the measured path has no dispatch.
//! Only a composite dispatches per message, to its children.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use queuebench_queue::client::{Client, Visit};
use queuebench_queue::{Abilities, Options, Queue, QueueConfig, QueueError};

use crate::client::null::Null;
use crate::client::pipeline::Pipeline;
use crate::description::{SettingsError, SubjectConfig};
use crate::runtime::block_on;
use crate::trial::{Topic, erase};

/// Work that is generic over the queue type.
pub trait Task {
    /// The task's result.
    type Output;

    /// Runs the task. `topics` has one queue per topic, and at least one.
    fn run<Q: Queue>(self, topics: Vec<Arc<Q>>) -> Self::Output;

    /// The same, with what the backend states for the queues' settings.
    fn run_with<Q: Queue>(self, topics: Vec<Arc<Q>>, _abilities: Abilities) -> Self::Output
    where
        Self: Sized,
    {
        self.run(topics)
    }
}

/// The time limit to close, and to remove, each opened queue after a later one fails to open.
const CLEANUP_DEADLINE: Duration = Duration::from_secs(5);

/// Opens the queue that `config` describes, once for each number in `topics`, and passes the queues to `task`. Their
/// connections run on `runtime`.
///
/// # Errors
/// When a queue cannot be opened; those opened before it are closed and removed again.
pub fn with_queues<T: Task>(
    subject: &str,
    config: &SubjectConfig,
    topics: Range<u16>,
    runtime: &tokio::runtime::Runtime,
    task: T,
) -> Result<T::Output, SettingsError> {
    let failed = |source| SettingsError::Queue { subject: subject.to_owned(), source };
    let opening = Opening { topics, runtime, task };
    match (config, config.queue()) {
        (_, Some(composite @ QueueConfig::Composite(_))) => opening.with(composite.abilities(), |topic| {
            let mut config = composite.clone();
            config.among(topic);
            block_on(runtime, config.open())
        }),
        (_, Some(queue)) => queue.visit(opening).expect("a composite is opened above"),
        (SubjectConfig::Pipeline(config), _) => {
            opening.with(Abilities::default(), |_| Pipeline::open(config.clone()))
        }
        (_, None) => opening.with(Abilities::default(), |_| Ok(Null::default())),
    }
    .map_err(failed)
}

/// A task, with the topics and runtime for opening its queues.
pub(crate) struct Opening<'a, T> {
    pub(crate) topics: Range<u16>,
    pub(crate) runtime: &'a tokio::runtime::Runtime,
    pub(crate) task: T,
}

impl<T: Task> Opening<'_, T> {
    fn with<Q: Queue>(
        self,
        abilities: Abilities,
        one: impl Fn(u16) -> Result<Q, QueueError>,
    ) -> Result<T::Output, QueueError> {
        let mut opened: Vec<Arc<Q>> = Vec::new();
        for topic in self.topics {
            let queue = one(topic).inspect_err(|_| discard(&erase(&opened), self.runtime))?;
            opened.push(Arc::new(queue));
        }
        Ok(self.task.run_with(opened, abilities))
    }
}

impl<T: Task> Visit for Opening<'_, T> {
    type Output = Result<T::Output, QueueError>;

    fn visit<C: Client>(self, config: &C::Config) -> Self::Output {
        self.visit_with::<C>(config, Options::NONE)
    }

    fn visit_with<C: Client>(self, config: &C::Config, options: &Options) -> Self::Output {
        let runtime = self.runtime;
        self.with(C::abilities(config, options), |topic| {
            let mut config = config.clone();
            C::among(&mut config, topic);
            block_on(runtime, C::connect_with(config, options.clone()))
        })
    }
}

/// Closes and removes queues. Errors are ignored, since the caller reports an earlier one.
fn discard(topics: &[Arc<dyn Topic>], runtime: &tokio::runtime::Runtime) {
    block_on(runtime, async {
        for topic in topics {
            let _ = topic.close(CLEANUP_DEADLINE).await;
            let _ = tokio::time::timeout(CLEANUP_DEADLINE, topic.remove()).await;
        }
    });
}
