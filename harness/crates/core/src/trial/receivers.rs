//! Who gets the messages of a trial: our consumers, the workers of a user's program, or somebody's service.

use std::time::Duration;

use queuebench_model::{DeliveryEvidence, MessageEvidence, Trial};

use super::consumer::{Consumed, ConsumerTask};
use super::jobs::{Jobs, program, worker};
use super::service::{self, Seen};
use super::topic::Pending;
use super::{Topic, TrialError};
use crate::client::program::{History, Program};
use crate::client::service::{Notices, Service};
use crate::clock::{self, Nanos};
use crate::profile::Profile;

/// The receiving side of a trial. The trial calls these methods in the order in which they stand here.
pub(crate) trait Receivers: Send + Sync {
    /// Whether the receivers report jobs even if the profile has no `[consumer]`.
    fn always_have_jobs(&self) -> bool {
        false
    }

    /// Whether several receivers, and several producers, may run on one thread.
    fn share_threads(&self) -> bool {
        false
    }

    /// Returns how much time the receivers may need to get ready, beyond that for a subscription.
    fn start_up(&self) -> Duration {
        Duration::ZERO
    }

    /// Runs one consumer, until the trial stops it.
    fn run<'a>(
        &'a self,
        topic: &'a dyn Topic,
        jobs: Option<&'a Jobs>,
        task: ConsumerTask,
    ) -> Pending<'a, Consumed, TrialError>;

    /// Returns the warnings that the user should see while the load runs, or `None` if these receivers never have any.
    fn notices(&self) -> Option<&Notices> {
        None
    }

    /// Returns how much longer the trial must watch after a complete drain, since a message that is done may yet fail.
    fn time_to_linger(&self, _profile: &Profile) -> Duration {
        Duration::ZERO
    }

    /// Adds the receivers' own figures to the trial, before the ledger gives its verdict on delivery.
    fn describe(&self, _trial: &mut Trial) {}

    /// Adds what the watchers of a service have seen, after the ledger has given its verdict on delivery.
    fn add_seen(&self, _seen: Seen, _trial: &mut Trial, _profile: &Profile) {}

    /// Adds what the receivers know of each of these messages to its history. Times count from `origin`.
    fn add_evidence(&self, _messages: &mut [MessageEvidence], _origin: Nanos) {}
}

/// Our own consumers. With `[consumer]`, they work on each message as a job.
pub(super) struct Consumers;

impl Receivers for Consumers {
    fn share_threads(&self) -> bool {
        true
    }

    fn run<'a>(
        &'a self,
        topic: &'a dyn Topic,
        jobs: Option<&'a Jobs>,
        task: ConsumerTask,
    ) -> Pending<'a, Consumed, TrialError> {
        match jobs {
            Some(jobs) => Box::pin(worker::run(topic, jobs, task)),
            None => topic.consume(task),
        }
    }
}

impl Receivers for Program {
    fn always_have_jobs(&self) -> bool {
        true
    }

    fn start_up(&self) -> Duration {
        self.launcher.config.ready_timeout.0
    }

    fn run<'a>(
        &'a self,
        _: &'a dyn Topic,
        jobs: Option<&'a Jobs>,
        task: ConsumerTask,
    ) -> Pending<'a, Consumed, TrialError> {
        let jobs = jobs.expect("a program always has jobs");
        Box::pin(async { Ok(program::run(self, jobs, task).await) })
    }

    fn describe(&self, trial: &mut Trial) {
        self.add_figures(trial);
    }

    fn add_evidence(&self, messages: &mut [MessageEvidence], origin: Nanos) {
        let history = self.history.lock();
        for job in messages {
            add_history(job, &history, origin);
        }
    }
}

/// Fills in a job's id, times and attempts from the `history` that the user's program reported. If the program does not
/// know the job, the job is left without an id.
fn add_history(job: &mut MessageEvidence, history: &History, origin: Nanos) {
    // The program knows the job by an id of its own, so ours would mislead.
    job.id = None;
    let (Some(producer), Some(sequence)) = (job.producer, job.sequence) else { return };
    let Some(known) = history.get(producer, sequence) else { return };
    job.id = Some(known.id.to_string());
    // The program's times are exact, so the earliest and the latest are the same.
    if let Some(at) = known.sent {
        job.sent_s = Some([seconds_since(origin, at); 2]);
    }
    if let Some(at) = known.acknowledged {
        job.acknowledged_s = Some([seconds_since(origin, at); 2]);
    }
    let attempts = known.attempts().map(|attempt| DeliveryEvidence {
        to: format!("worker {}", attempt.worker + 1),
        outcome: attempt.end.to_string(),
        at_s: Some(seconds_since(origin, attempt.began)),
        ended_s: attempt.ended.map(|at| seconds_since(origin, at)),
        ..DeliveryEvidence::default()
    });
    job.deliveries = attempts.collect();
}

/// Returns the seconds from `origin` to `at`, cut to whole microseconds.
fn seconds_since(origin: Nanos, at: Nanos) -> f64 {
    (at.saturating_sub(origin) / 1_000) as f64 / 1e6
}

impl Receivers for Service {
    fn run<'a>(
        &'a self,
        _: &'a dyn Topic,
        _: Option<&'a Jobs>,
        task: ConsumerTask,
    ) -> Pending<'a, Consumed, TrialError> {
        Box::pin(async { Ok(service::run(self, task).await) })
    }

    fn notices(&self) -> Option<&Notices> {
        Some(&self.notices)
    }

    fn time_to_linger(&self, profile: &Profile) -> Duration {
        self.config.wait_after_last_message(profile).saturating_sub(self.under_way.quiet_time(clock::now()))
    }

    fn add_seen(&self, seen: Seen, trial: &mut Trial, profile: &Profile) {
        seen.describe(trial, self, profile);
    }

    fn add_evidence(&self, messages: &mut [MessageEvidence], _: Nanos) {
        for message in messages {
            let sender = message.producer.zip(message.sequence);
            message.id = sender.map(|(producer, sequence)| self.id_as_sent(producer, sequence));
        }
    }
}
