//! Follows a topic's `max.message.bytes` when it is lowered under a publisher.
//!
//! The broker refuses a whole batch that is over the limit, and librdkafka can neither split a batch nor change its
//! size. So the first such refusal pauses the window, and the refused messages are [`Held`]. A thread reads the new
//! limit and connects producers that keep it. Once the old ones have reported every message, it sends the held ones
//! again and ends the pause. It then looks for a raised limit, until that is back where it was.
//!
//! The pause lasts as long as connecting and the old producers' reports, which their timeouts bound. Held messages keep
//! their permits, so the window bounds their number.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use rdkafka::message::BorrowedMessage;

use super::arena::Arena;
use super::config::AROUND_PAYLOAD;
use super::in_flight_limit::InFlightLimit;
use super::producers::Producers;
use super::publisher::{Core, HandOver};
use super::reports::Reports;
use super::{KafkaConfig, admin, blocking, native};
use crate::message::Message;
use crate::{Outcome, Oversize, PublishError, QueueError, RejectReason, Token};

mod held;

use held::{Held, Refused};

/// How often a lowered limit is read again.
const RECHECK: Duration = Duration::from_secs(5);
/// The broker that answers may hear of a new limit later than the one that refused a batch.
const PROPAGATION: Duration = Duration::from_millis(250);
/// The polling interval while the old producers report their messages.
const STEP: Duration = Duration::from_millis(2);
/// The most that the lengths of a header's name and value take.
const AROUND_HEADER: usize = 10;

const WORDS: &str = "the broker refused the message's batch as too large";

/// The limits that a publisher's producers keep.
pub(super) struct TopicLimit {
    /// The settings with which the publisher was opened. The limit never rises above theirs.
    opened: KafkaConfig,
    batch_bytes: AtomicUsize,
    payload_bytes: AtomicUsize,
    /// Lets a delivery report skip the lock. A key's reports all come on one thread.
    is_holding: AtomicBool,
    state: Mutex<State>,
    wake: Condvar,
    core: OnceLock<Weak<Core>>,
}

#[derive(Default)]
struct State {
    held: Held,
    arena: Arena,
    has_thread: bool,
    is_stopped: bool,
    /// When a refusal last turned out not to come from a new limit. More of those must not pause the publisher again
    /// and again.
    unexplained_at: Option<Instant>,
}

/// Producers for a limit that has changed.
struct Replacement {
    config: KafkaConfig,
    producers: Producers,
}

impl TopicLimit {
    pub(super) fn new(config: &KafkaConfig) -> Self {
        Self {
            opened: config.clone(),
            batch_bytes: AtomicUsize::new(config.max_batch_bytes()),
            payload_bytes: AtomicUsize::new(config.longest_payload()),
            is_holding: AtomicBool::new(false),
            state: Mutex::default(),
            wake: Condvar::new(),
            core: OnceLock::new(),
        }
    }

    /// Names the publisher whose producers it replaces.
    pub(super) fn attach(&self, core: &Arc<Core>) {
        self.core.get_or_init(|| Arc::downgrade(core));
    }

    pub(super) fn payload_bytes(&self) -> usize {
        self.payload_bytes.load(Relaxed)
    }

    /// Whether `message` fits into a batch of its own, uncompressed.
    pub(super) fn check(&self, message: &Message) -> Result<(), Oversize> {
        Oversize::check(message.payload.len(), self.payload_bytes())?;
        let mut size = AROUND_PAYLOAD + message.payload.len() + message.key.len();
        if !message.id.is_empty() {
            size += AROUND_HEADER + native::MESSAGE_ID.len() + message.id.as_bytes().len();
        }
        for (name, value) in &message.headers {
            size += AROUND_HEADER + name.len() + value.len();
        }
        Oversize::check(size, self.batch_bytes.load(Relaxed))
    }

    /// Keeps a message whose batch was too large, unless the known limit explains that. Returns whether it did.
    #[cold]
    pub(super) fn hold(
        self: &Arc<Self>,
        token: Token,
        reported: &BorrowedMessage<'_>,
        window: &InFlightLimit,
    ) -> bool {
        let mut state = self.state.lock();
        if state.is_stopped || state.unexplained_at.is_some_and(|at| at.elapsed() < RECHECK) {
            return false;
        }
        let message = native::copy_reported(reported, &mut state.arena);
        if self.check(&message).is_err() {
            return false;
        }
        if !state.has_thread {
            let this = Arc::clone(self);
            if let Err(error) = blocking::spawn("limit", Box::new(move || this.follow())) {
                tracing::warn!(%error, "cannot ask for the topic's limit");
                return false;
            }
            state.has_thread = true;
        }
        let timeout = Duration::from_millis(self.opened.delivery_timeout_ms.into());
        let expires = Instant::now() + timeout.saturating_sub(native::message_age(reported));
        state.held.push(Refused { token, message, expires });
        self.is_holding.store(true, Relaxed);
        window.pause();
        self.wake.notify_one();
        true
    }

    pub(super) fn is_holding(&self) -> bool {
        self.is_holding.load(Relaxed)
    }

    /// Notes that the broker has, or may have, a message with this key.
    #[cold]
    pub(super) fn note_stored(&self, key: &[u8]) {
        self.state.lock().held.note_stored(key);
    }

    /// Ends the thread, and rejects the held messages. No producer is replaced after this.
    pub(super) fn stop(&self, reports: &Reports) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        let held = std::mem::take(&mut state.held);
        drop(state);
        self.wake.notify_one();
        for (refused, _) in held.release() {
            reports.complete(refused.token, Outcome::Rejected(RejectReason::NotSent));
        }
    }

    fn follow(&self) {
        while self.wait() {
            let Some(core) = self.core.get().and_then(Weak::upgrade) else { return };
            let is_after_refusal = !self.state.lock().held.is_empty();
            let mut found = self.connect_if_changed(&core);
            if is_after_refusal && matches!(found, Ok(None)) {
                std::thread::sleep(PROPAGATION);
                found = self.connect_if_changed(&core);
            }
            if is_after_refusal || matches!(found, Ok(Some(_))) {
                core.window().pause();
                self.wait_for_reports(core.window());
                self.resume(&core, found);
            }
        }
    }

    /// Waits for a reason to read the limit. Returns false when the thread is to end.
    fn wait(&self) -> bool {
        let mut state = self.state.lock();
        if state.held.is_empty() && !state.is_stopped {
            if self.batch_bytes.load(Relaxed) == self.opened.max_batch_bytes() {
                state.has_thread = false;
                return false;
            }
            self.wake.wait_for(&mut state, RECHECK);
        }
        !state.is_stopped
    }

    fn connect_if_changed(&self, core: &Core) -> Result<Option<Replacement>, QueueError> {
        let Some(limit) = admin::max_message_bytes(&self.opened)? else { return Ok(None) };
        let mut config = self.opened.clone();
        let limit = limit.min(config.max_batch_bytes());
        config.topic_settings.insert("max.message.bytes".to_owned(), limit.to_string());
        if config.max_batch_bytes() == self.batch_bytes.load(Relaxed) {
            return Ok(None);
        }
        let producers = core.producers().connect_again(&config)?;
        Ok(Some(Replacement { config, producers }))
    }

    /// Waits until all messages in flight are held ones.
    fn wait_for_reports(&self, window: &InFlightLimit) {
        loop {
            let state = self.state.lock();
            if state.is_stopped || window.in_flight() <= state.held.len() {
                return;
            }
            drop(state);
            std::thread::sleep(STEP);
        }
    }

    /// Puts new producers in place, sends or rejects each held message, and ends the pause.
    fn resume(&self, core: &Core, found: Result<Option<Replacement>, QueueError>) {
        // Under the lock, so that closing either rejects a held message or finds it in the producers that it purges.
        let mut state = self.state.lock();
        if state.is_stopped {
            return;
        }
        let old = match found {
            Ok(Some(replacement)) => Ok(self.replace(core, replacement)),
            Ok(None) => {
                state.unexplained_at = Some(Instant::now());
                Err(RejectReason::TooLarge)
            }
            Err(error) => {
                tracing::warn!(topic = self.opened.topic, %error, "cannot follow the topic's limit");
                Err(RejectReason::Refused)
            }
        };
        self.is_holding.store(false, Relaxed);
        let mut rejected = Vec::new();
        for (refused, is_overtaken) in std::mem::take(&mut state.held).release() {
            let sent = match &old {
                Ok(_) => self.send_again(core, &refused, is_overtaken),
                Err(reason) => Err(*reason),
            };
            if let Err(reason) = sent {
                rejected.push((refused.token, reason));
            }
        }
        core.window().resume();
        drop(state);
        let reports = core.reports();
        for (token, reason) in rejected {
            reports.complete(token, reports.counters.errors.explain(Outcome::Rejected(reason), &WORDS));
        }
        // Dropping a producer joins its threads, so it comes last.
        drop(old);
    }

    fn replace(&self, core: &Core, Replacement { config, producers }: Replacement) -> Arc<Producers> {
        let limit = config.max_batch_bytes();
        let before = self.batch_bytes.swap(limit, Relaxed);
        self.payload_bytes.store(config.longest_payload(), Relaxed);
        tracing::warn!(topic = config.topic, before, limit, "the topic's max.message.bytes has changed");
        if limit < before {
            let words = format_args!("the topic's max.message.bytes was lowered to {limit}");
            core.reports().counters.errors.note("publishing", &words);
        }
        core.replace_producers(producers)
    }

    fn send_again(&self, core: &Core, refused: &Refused, is_overtaken: bool) -> Result<(), RejectReason> {
        if self.check(&refused.message).is_err() {
            return Err(RejectReason::TooLarge);
        }
        if is_overtaken || Instant::now() >= refused.expires {
            return Err(RejectReason::Refused);
        }
        match core.hand_over(&refused.message, refused.token) {
            Ok(HandOver::Taken) => Ok(()),
            Ok(HandOver::TryAgain) => Err(RejectReason::Full),
            Err(PublishError::TooLarge { .. }) => Err(RejectReason::TooLarge),
            Err(_) => Err(RejectReason::Refused),
        }
    }
}
