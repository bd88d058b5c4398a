//! What happened to each job of a program, kept as evidence about those that end up lost, repeated, altered or held.

use std::collections::{HashMap, VecDeque};
use std::fmt;

use super::JobId;
use crate::clock::Nanos;
use crate::envelope::Envelope;

/// A job that is sent while so many are remembered gets no history. The ledger still counts it.
const JOBS_MAX: usize = 100_000;
/// A job that is done is forgotten after so many more, unless it was done again by then.
const DONE_MAX: usize = 20_000;
/// Of a job with more attempts, the first and the latest ones are kept.
const ATTEMPTS_MAX: usize = 8;

/// How an attempt ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AttemptEnd {
    Unreported,
    Done,
    Altered,
    Failed(Box<str>),
    /// The harness killed or stopped its worker.
    Signalled,
    /// Its process ended by itself, or closed the connection.
    HungUp,
}

impl fmt::Display for AttemptEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreported => f.write_str("no end reported"),
            Self::Done => f.write_str("done"),
            Self::Altered => f.write_str("done with an altered body"),
            Self::Failed(why) if why.is_empty() => f.write_str("failed"),
            Self::Failed(why) => write!(f, "failed: {why}"),
            Self::Signalled => f.write_str("interrupted: the run ended its worker"),
            Self::HungUp => f.write_str("interrupted: its process ended"),
        }
    }
}

pub(crate) struct PastAttempt {
    /// From 0.
    pub(crate) worker: u16,
    pub(crate) began: Nanos,
    pub(crate) ended: Option<Nanos>,
    pub(crate) end: AttemptEnd,
}

pub(crate) struct JobHistory {
    pub(crate) id: JobId,
    /// This time and the next are unknown for a job that was forgotten and came again.
    pub(crate) sent: Option<Nanos>,
    pub(crate) acknowledged: Option<Nanos>,
    /// Apart from the others, so that the usual job needs no allocation.
    first: Option<PastAttempt>,
    further: Vec<PastAttempt>,
}

impl JobHistory {
    pub(crate) fn attempts(&self) -> impl Iterator<Item = &PastAttempt> {
        self.first.iter().chain(&self.further)
    }
}

#[derive(Default)]
pub(crate) struct History {
    /// By producer and sequence.
    jobs: HashMap<(u16, u64), JobHistory>,
    done: VecDeque<(u16, u64)>,
}

impl History {
    pub(crate) fn get(&self, producer: u16, sequence: u64) -> Option<&JobHistory> {
        self.jobs.get(&(producer, sequence))
    }

    fn entry(&mut self, id: JobId, message: Envelope) -> Option<&mut JobHistory> {
        let key = (message.producer, message.sequence);
        if self.jobs.len() >= JOBS_MAX {
            return self.jobs.get_mut(&key);
        }
        let new = JobHistory { id, sent: None, acknowledged: None, first: None, further: Vec::new() };
        Some(self.jobs.entry(key).or_insert(new))
    }

    pub(super) fn send(&mut self, id: JobId, message: Envelope, at: Nanos) {
        if let Some(job) = self.entry(id, message) {
            job.sent = Some(at);
        }
    }

    pub(super) fn acknowledge(&mut self, message: &Envelope, at: Nanos) {
        if let Some(job) = self.jobs.get_mut(&(message.producer, message.sequence)) {
            job.acknowledged = Some(at);
        }
    }

    pub(crate) fn begin(&mut self, id: JobId, message: Envelope, worker: u16, began: Nanos) {
        let Some(job) = self.entry(id, message) else { return };
        let attempt = PastAttempt { worker, began, ended: None, end: AttemptEnd::Unreported };
        if job.first.is_none() {
            job.first = Some(attempt);
            return;
        }
        if job.further.len() + 1 == ATTEMPTS_MAX {
            job.further.remove(0);
        }
        job.further.push(attempt);
    }

    /// Ends the attempt that `worker` began at `began`.
    pub(crate) fn end(&mut self, message: &Envelope, worker: u16, began: Nanos, at: Nanos, end: AttemptEnd) {
        let Some(job) = self.jobs.get_mut(&(message.producer, message.sequence)) else { return };
        let mut attempts = job.first.iter_mut().chain(&mut job.further);
        if let Some(attempt) = attempts.find(|it| (it.worker, it.began, it.ended) == (worker, began, None)) {
            (attempt.ended, attempt.end) = (Some(at), end);
        }
    }

    /// Notes that a job is done for the first time, and forgets the oldest such job if nothing is wrong with it.
    pub(crate) fn retire(&mut self, message: &Envelope) {
        self.done.push_back((message.producer, message.sequence));
        if self.done.len() <= DONE_MAX {
            return;
        }
        let is_finish = |it: &&PastAttempt| matches!(it.end, AttemptEnd::Done | AttemptEnd::Altered);
        if let Some(oldest) = self.done.pop_front()
            && self.jobs.get(&oldest).is_some_and(|job| job.attempts().filter(is_finish).count() <= 1)
        {
            self.jobs.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_trial_forgets_only_the_jobs_that_were_done_once() {
        let (mut history, id) = (History::default(), JobId([0; JobId::BYTES]));
        for sequence in 0..2 * DONE_MAX as u64 {
            let job =
                Envelope { trial_id: 7, sequence, due: 0, key: 0, producer: 0, phase: 0, payload_bytes: 48 };
            history.send(id, job, 1);
            let attempts = match sequence {
                0 => continue,
                1 => 50,
                _ => 1,
            };
            for began in 0..attempts {
                history.begin(id, job, 3, began);
                history.end(&job, 3, began, began + 1, AttemptEnd::Done);
            }
            history.retire(&job);
        }
        let starts = |job| Some(history.get(0, job)?.attempts().map(|it| it.began).collect::<Vec<_>>());
        assert_eq!([0, 1, 2].map(starts), [Some(vec![]), Some(vec![0, 43, 44, 45, 46, 47, 48, 49]), None]);
        assert_eq!(history.jobs.len(), DONE_MAX + 2);
    }
}
