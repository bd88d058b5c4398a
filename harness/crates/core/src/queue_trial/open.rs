//! Opens a subject's queues, of any backend, and runs a task on them.
//!
//! The backend is chosen once per trial and the task is monomorphized for it, so the measured path has no dispatch.
//! Only a composite dispatches per message, to its children.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, future, stream};
use queuebench_queue::client::{Client, Visit};
use queuebench_queue::{Abilities, Queue, QueueConfig, QueueError};

use crate::client::null::Null;
use crate::client::pipeline::Pipeline;
use crate::description::{SettingsError, SubjectConfig};
use crate::runtime::block_on;
use crate::trial::{TOPICS_AT_ONCE, Topic, erase, for_each_topic};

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

    /// What to call whenever one of so many topics is open. After an error, no further topic is opened.
    #[doc(hidden)]
    fn watch_opening(&self, _topics: usize) -> Box<dyn FnMut() -> Result<(), QueueError> + '_> {
        Box::new(|| Ok(()))
    }
}

/// The time limit to close, and to remove, each opened queue after a later one fails to open.
const CLEANUP_DEADLINE: Duration = Duration::from_secs(5);

/// Opens the queue that `config` describes, once for each number in `topics`, and passes the queues to `task`. Their
/// connections run on `runtime`.
///
/// # Errors
/// When a queue cannot be opened; the others are closed and removed again.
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
            async move { config.open().await }
        }),
        (_, Some(queue)) => queue.visit(opening).expect("a composite is opened above"),
        (SubjectConfig::Pipeline(config), _) => {
            opening.with(Abilities::default(), |_| future::ready(Pipeline::open(config.clone())))
        }
        (_, None) => opening.with(Abilities::default(), |_| future::ok(Null::default())),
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
    fn with<Q: Queue, F: Future<Output = Result<Q, QueueError>>>(
        self,
        abilities: Abilities,
        one: impl Fn(u16) -> F,
    ) -> Result<T::Output, QueueError> {
        let mut opened: Vec<Arc<Q>> = Vec::new();
        let failure = RefCell::new(None);
        block_on(self.runtime, async {
            let mut on_opened = self.task.watch_opening(self.topics.len());
            let mut topics = self.topics.clone();
            // The first goes alone. It may create what all share, and a wrong setting is refused only once.
            while !topics.is_empty() && failure.borrow().is_none() {
                let count = if opened.is_empty() { 1 } else { topics.len() };
                // Those under way are awaited also after a failure, so that they can be removed.
                let wanted = topics.by_ref().take(count).take_while(|_| failure.borrow().is_none());
                let mut opening = stream::iter(wanted).map(&one).buffered(TOPICS_AT_ONCE);
                while let Some(queue) = opening.next().await {
                    let result = queue.map(|queue| opened.push(Arc::new(queue))).and_then(|()| on_opened());
                    if let Err(error) = result {
                        failure.borrow_mut().get_or_insert(error);
                    }
                }
            }
        });
        if let Some(error) = failure.into_inner() {
            discard(&erase(&opened), self.runtime);
            return Err(error);
        }
        Ok(self.task.run_with(opened, abilities))
    }
}

impl<T: Task> Visit for Opening<'_, T> {
    type Output = Result<T::Output, QueueError>;

    fn visit<C: Client>(self, config: &C::Config) -> Self::Output {
        self.with(C::abilities(config), |topic| {
            let mut config = config.clone();
            C::among(&mut config, topic);
            C::connect(config)
        })
    }
}

/// Closes and removes queues. Errors are ignored, since the caller reports an earlier one.
fn discard(topics: &[Arc<dyn Topic>], runtime: &tokio::runtime::Runtime) {
    let discarding = for_each_topic(topics, async |topic| {
        let _ = topic.close(CLEANUP_DEADLINE).await;
        let _ = tokio::time::timeout(CLEANUP_DEADLINE, topic.remove()).await;
    });
    block_on(runtime, discarding);
}
