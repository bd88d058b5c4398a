//! Opens a subject's queues, of any backend.
//!
//! The backend is chosen once per trial. Each queue becomes a [`Topic`], whose loops are monomorphized for that backend,
//! so the measured path has no dispatch. Only a composite dispatches per message, to its children.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, future, stream};
use queuebench_queue::client::{Client, Visit};
use queuebench_queue::{Abilities, Queue, QueueConfig, QueueError};
use tokio::runtime::Runtime;

use crate::client::null::Null;
use crate::client::pipeline::Pipeline;
use crate::description::pipeline::PipelineConfig;
use crate::runtime::block_on;
use crate::trial::{TOPICS_AT_ONCE, Topic, erase_with, for_each_topic};

/// The time limit to close, and to remove, each opened queue after a later one fails to open.
const CLEANUP_DEADLINE: Duration = Duration::from_secs(5);

/// Opened queues, in the order of their topics' numbers.
pub(super) type Topics = Vec<Arc<dyn Topic>>;

/// Opens one queue for each topic number in a range. If one cannot be opened, the others are closed and removed again.
pub(super) struct Opening<'a> {
    topics: Range<u16>,
    /// Runs the queues' connections.
    runtime: &'a Runtime,
    after_each: Box<dyn FnMut() -> Result<(), QueueError> + 'a>,
}

impl<'a> Opening<'a> {
    pub(super) fn new(topics: Range<u16>, runtime: &'a Runtime) -> Self {
        Self { topics, runtime, after_each: Box::new(|| Ok(())) }
    }

    /// Sets a function that is called each time a queue has opened. If `report` fails, the opening ends and cleans up
    /// as if a queue had failed to open.
    pub(super) fn after_each(self, report: impl FnMut() -> Result<(), QueueError> + 'a) -> Self {
        Self { after_each: Box::new(report), ..self }
    }

    /// Opens the queues of the null subject, which stores nothing.
    pub(super) fn open_null(self) -> Result<Topics, QueueError> {
        self.open_all(Abilities::default(), |_topic| future::ok(Null::default()))
    }

    /// Opens the pipeline, wrapped as a queue.
    pub(super) fn open_pipeline(self, config: &PipelineConfig) -> Result<Topics, QueueError> {
        self.open_all(Abilities::default(), |_topic| future::ready(Pipeline::open(config.clone())))
    }

    /// Opens the queues of a built-in backend, or of a composite, which combines several backends as its children.
    pub(super) fn open_queue(self, config: &QueueConfig) -> Result<Topics, QueueError> {
        if !matches!(config, QueueConfig::Composite(_)) {
            // This calls `Visit::visit` below with the type of the backend's client.
            return config.visit(self).expect("only a composite has no client of its own");
        }
        self.open_all(config.abilities(), |topic| {
            let mut config = config.clone();
            // `among` gives this topic's queue a name of its own.
            config.among(topic);
            async move { config.open().await }
        })
    }

    /// Opens a queue for each topic by calling `open_one` with its number, and blocks until all are open. If one fails,
    /// this closes and removes the others and returns the first error. `abilities` says what each of the queues can do.
    fn open_all<Q: Queue, F: Future<Output = Result<Q, QueueError>>>(
        mut self,
        abilities: Abilities,
        open_one: impl Fn(u16) -> F,
    ) -> Result<Topics, QueueError> {
        let runtime = self.runtime;
        let mut rest = self.topics.clone();
        let first = rest.next();
        let mut queues = Vec::new();
        let outcome = block_on(runtime, async {
            // The first queue is opened alone. It may create what all queues share, and a wrong setting then fails only
            // once.
            if let Some(first) = first {
                queues.push(Arc::new(open_one(first).await?));
                (self.after_each)()?;
            }
            self.open_side_by_side(rest, &open_one, &mut queues).await
        });
        // `erase_with` hides each queue's type behind the trait `Topic`.
        let topics = erase_with(&queues, abilities);
        if let Err(error) = outcome {
            discard(&topics, runtime);
            return Err(error);
        }
        Ok(topics)
    }

    /// Opens several topics at a time, and adds their queues to `opened`. After a failure it starts no further opening,
    /// but still awaits those under way, so that the caller can remove their queues. Returns the first error.
    async fn open_side_by_side<Q: Queue, F: Future<Output = Result<Q, QueueError>>>(
        &mut self,
        topics: Range<u16>,
        open_one: &impl Fn(u16) -> F,
        opened: &mut Vec<Arc<Q>>,
    ) -> Result<(), QueueError> {
        let has_failed = Cell::new(false);
        let until_failure = topics.take_while(|_topic| !has_failed.get());
        let mut results = stream::iter(until_failure).map(open_one).buffered(TOPICS_AT_ONCE);
        let mut first_error = Ok(());
        while let Some(result) = results.next().await {
            let outcome = match result {
                Ok(queue) => {
                    opened.push(Arc::new(queue));
                    (self.after_each)()
                }
                Err(error) => Err(error),
            };
            if outcome.is_err() && !has_failed.get() {
                has_failed.set(true);
                first_error = outcome;
            }
        }
        first_error
    }
}

impl Visit for Opening<'_> {
    type Output = Result<Topics, QueueError>;

    /// Opens all queues with the client `C`, which the backend has chosen for these settings.
    fn visit<C: Client>(self, config: &C::Config) -> Self::Output {
        self.open_all(C::abilities(config), |topic| {
            let mut config = config.clone();
            // `among` gives this topic's queue a name of its own.
            C::among(&mut config, topic);
            C::connect(config)
        })
    }
}

/// Closes and removes the queues that were opened before one failed. Errors are ignored, since the caller reports that
/// failure.
fn discard(topics: &[Arc<dyn Topic>], runtime: &Runtime) {
    let discarding = for_each_topic(topics, async |topic| {
        let _ = topic.close(CLEANUP_DEADLINE).await;
        let _ = tokio::time::timeout(CLEANUP_DEADLINE, topic.remove()).await;
    });
    block_on(runtime, discarding);
}
