//! The messages of a load test: their ids, and the bodies that a user's function makes for them.
//!
//! An id counts the messages of the whole run. It does not travel with the message, so the load on the server stays the
//! same. Producers and the handler share one process, and a table in it takes the place.

use std::collections::HashMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use tokio_util::sync::CancellationToken;

use crate::envelope::Envelope;
use crate::ledger::Ledger;
use crate::runtime::text_of_panic;

/// The user's function from an id to a body.
pub type MakeBody = Box<dyn Fn(u64) -> Vec<u8> + Send + Sync>;

#[derive(Clone)]
pub struct Messages {
    run: Arc<OfRun>,
    trial: Arc<OfTrial>,
}

struct OfRun {
    make_body: Option<MakeBody>,
    /// Only a handler asks for the id of a message that has arrived.
    keeps_ids: bool,
    next_id: AtomicU64,
    failure: OnceLock<String>,
    stop: CancellationToken,
}

#[derive(Default)]
struct OfTrial {
    subject: Arc<str>,
    is_warm_up: bool,
    /// By producer, and then by sequence.
    ids: Mutex<HashMap<u16, Vec<u64>>>,
}

/// Which message of a run a job is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origin {
    pub(crate) id: u64,
    pub(crate) subject: Arc<str>,
    pub(crate) is_warm_up: bool,
}

impl Messages {
    /// A panic of `make_body` cancels `stop`.
    pub fn new(make_body: Option<MakeBody>, has_handler: bool, stop: CancellationToken) -> Self {
        let run = OfRun {
            make_body,
            keeps_ids: has_handler,
            next_id: AtomicU64::new(0),
            failure: OnceLock::new(),
            stop,
        };
        Self { run: Arc::new(run), trial: Arc::default() }
    }

    /// The messages of one trial. Their ids follow those of the earlier trials.
    pub(crate) fn of_trial(&self, subject: &str, is_warm_up: bool) -> Self {
        let trial = OfTrial { subject: subject.into(), is_warm_up, ids: Mutex::default() };
        Self { run: Arc::clone(&self.run), trial: Arc::new(trial) }
    }

    pub fn makes_bodies(&self) -> bool {
        self.run.make_body.is_some()
    }

    /// Why the user's function ended the run.
    pub fn failure(&self) -> Option<&str> {
        self.run.failure.get().map(String::as_str)
    }

    /// Ends the run because the user's code is broken. The first reason stays.
    pub(crate) fn fail(&self, reason: String) {
        self.run.failure.get_or_init(|| reason);
        self.run.stop.cancel();
    }

    /// The ids of this trial's messages that were acknowledged, and that no consumer was done with. A warm-up has none.
    pub(crate) fn undelivered(&self, ledger: &Ledger) -> Vec<u64> {
        if self.trial.is_warm_up {
            return Vec::new();
        }
        let ids = self.trial.ids.lock().unwrap_or_else(PoisonError::into_inner);
        let mut undelivered = Vec::new();
        for (producer, sent) in &ledger.producers {
            let seen: Vec<_> =
                ledger.consumers.iter().filter_map(|consumer| consumer.seen_of(*producer)).collect();
            for (sequence, id) in (0..).zip(ids.get(producer).into_iter().flatten()) {
                if sent.acknowledged().contains(sequence) && !seen.iter().any(|seen| seen.contains(sequence))
                {
                    undelivered.push(*id);
                }
            }
        }
        undelivered
    }

    /// Gives an id to the producer's next sequence. Returns the body if the user's function makes it.
    #[inline(never)]
    pub(crate) fn next(&self, producer: u16) -> Option<Vec<u8>> {
        let id = self.run.next_id.fetch_add(1, Ordering::Relaxed);
        if self.run.keeps_ids {
            let mut ids = self.trial.ids.lock().unwrap_or_else(PoisonError::into_inner);
            ids.entry(producer).or_default().push(id);
        }
        let make_body = self.run.make_body.as_ref()?;
        if self.failure().is_some() {
            return None;
        }
        match catch_unwind(AssertUnwindSafe(|| make_body(id))) {
            Ok(body) => Some(body),
            Err(panic) => {
                let text = text_of_panic(&*panic);
                // After the stop signal no handler is called, so none gets the profile's body instead.
                self.fail(format!("`messages` panicked at message {id}: {text}"));
                None
            }
        }
    }

    /// `None` for a message that this trial did not send.
    pub(crate) fn origin(&self, message: &Envelope) -> Option<Origin> {
        let ids = self.trial.ids.lock().unwrap_or_else(PoisonError::into_inner);
        let id = *ids.get(&message.producer)?.get(usize::try_from(message.sequence).ok()?)?;
        Some(Origin { id, subject: Arc::clone(&self.trial.subject), is_warm_up: self.trial.is_warm_up })
    }
}

impl fmt::Debug for Messages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Messages").field("subject", &self.trial.subject).finish_non_exhaustive()
    }
}
