//! Which jobs of a program are not done yet, and which of them a worker may still be working on. It uses no clock.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use crate::clock::Nanos;
use crate::envelope::Envelope;
use crate::ledger::SeqSet;

/// The jobs of one producer.
#[derive(Default)]
struct Stream {
    acknowledged: SeqSet,
    done: SeqSet,
    done_again: SeqSet,
}

/// The attempts at one job whose end no worker has reported.
#[derive(Default)]
struct Open {
    attempts: u32,
    planned_end: Nanos,
}

#[derive(Default)]
pub(crate) struct Outstanding {
    streams: HashMap<u16, Stream>,
    /// By producer and sequence.
    open: HashMap<(u16, u64), Open>,
    /// Jobs that are acknowledged and not done.
    pub(super) missing: u64,
    /// Jobs that were done more than once, however often.
    pub(super) done_twice: u64,
}

impl Outstanding {
    /// A worker may finish a job before its producer hears from the server.
    pub(super) fn acknowledge(&mut self, job: &Envelope) {
        let stream = self.streams.entry(job.producer).or_default();
        stream.acknowledged.insert(job.sequence);
        self.missing += u64::from(!stream.done.contains(job.sequence));
    }

    pub(crate) fn begin_attempt(&mut self, job: &Envelope, planned_end: Nanos) {
        let open = self.open.entry((job.producer, job.sequence)).or_default();
        open.attempts += 1;
        open.planned_end = open.planned_end.max(planned_end);
    }

    pub(crate) fn end_attempt(&mut self, job: &Envelope) {
        if let Entry::Occupied(mut open) = self.open.entry((job.producer, job.sequence)) {
            open.get_mut().attempts -= 1;
            if open.get().attempts == 0 {
                open.remove();
            }
        }
    }

    pub(crate) fn finish(&mut self, job: &Envelope) {
        let stream = self.streams.entry(job.producer).or_default();
        if stream.done.insert(job.sequence) {
            self.missing -= u64::from(stream.acknowledged.contains(job.sequence));
        } else {
            self.done_twice += u64::from(stream.done_again.insert(job.sequence));
        }
    }

    pub(crate) fn is_done(&self, producer: u16, sequence: u64) -> bool {
        self.streams.get(&producer).is_some_and(|stream| stream.done.contains(sequence))
    }

    /// The jobs that are worth waiting for. An attempt that raised without a `failed` looks like a slow one, so it counts
    /// until another attempt has done its job and all were to end before `overdue`.
    pub(super) fn in_work(&self, overdue: Nanos) -> u64 {
        let awaited =
            self.open.iter().filter(|(job, open)| open.planned_end > overdue || !self.is_done(job.0, job.1));
        awaited.count() as u64
    }

    /// The jobs that are not done, and have an attempt without an end.
    pub(super) fn unended(&self) -> u64 {
        self.in_work(Nanos::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: Envelope =
        Envelope { trial_id: 7, sequence: 4, due: 0, key: 0, producer: 1, phase: 0, payload_bytes: 48 };

    #[test]
    fn an_attempt_that_raised_is_awaited_only_until_another_has_done_its_job() {
        let mut jobs = Outstanding::default();
        jobs.acknowledge(&JOB);
        jobs.begin_attempt(&JOB, 10);
        assert_eq!((jobs.missing, jobs.in_work(1_000), jobs.unended()), (1, 1, 1));
        jobs.begin_attempt(&JOB, 20);
        jobs.end_attempt(&JOB);
        jobs.finish(&JOB);
        assert_eq!((jobs.missing, jobs.in_work(19), jobs.in_work(20), jobs.unended()), (0, 1, 0, 0));
    }

    #[test]
    fn a_job_counts_once_however_often_and_early_it_is_done() {
        let mut jobs = Outstanding::default();
        (0..51).for_each(|_| jobs.finish(&JOB));
        jobs.acknowledge(&JOB);
        assert_eq!((jobs.missing, jobs.done_twice), (0, 1));
    }
}
