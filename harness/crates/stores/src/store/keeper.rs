//! Gathers the records of a trial into its history, writes that to its file, and has it checked.
//!
//! A check takes CPU from the load, so a short trial is checked only at its end. A long one is checked in
//! [`Parts`] by a thread of its own, from its start on, so that all its figures are taken under the same conditions.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use queuebench_harness::clock::{self, Nanos};

use super::keys::KeyNames;
use super::recorder::{Record, Recorder, Workers};
use crate::consistency::history::{self, Completion};
use crate::consistency::{self, Examination, Parts};

/// A trial that is planned to take longer is checked in parts.
const SHORT_TRIAL_MAX: Duration = Duration::from_secs(120);
/// So is a shorter one, from so many operations on.
const WHOLE_MAX: usize = 2_000_000;
/// The operations of a part, unless more are held from earlier ones.
const PART: usize = 50_000;
/// The file has a history of up to so many operations, in about 600 MB. Of a longer one it has the rest.
const IN_FILE_MAX: usize = 4_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The most keys of the load that are written again after it.
const REWRITTEN_MAX: usize = 8;
/// The processes of the steps around the load are numbered from here, after those of the workers.
const FIRST_OF_STEPS: u64 = 1 << 32;
/// A process has its lane in so many low bits.
const LANE_BITS: u32 = 24;

/// The history of one trial.
pub(super) struct Keeper<'a> {
    names: Arc<KeyNames>,
    path: &'a Path,
    /// `None` once the history is too long for it.
    file: Option<BufWriter<File>>,
    in_file: usize,
    has_revisions: bool,
    is_in_parts: bool,
    /// The records that are not yet in `parts`, each with its process.
    waiting: Vec<(u64, Record)>,
    parts: Parts,
    steps: u64,
    touched: BTreeSet<u32>,
    /// By key, when the last write of the load began, and how it ended.
    last_writes: BTreeMap<u32, (Nanos, Completion)>,
}

impl<'a> Keeper<'a> {
    /// Begins the history at `path`, of a load that is `planned` to take so long.
    pub(super) fn create(
        path: &'a Path,
        names: Arc<KeyNames>,
        planned: Duration,
        has_revisions: bool,
    ) -> io::Result<Self> {
        if let Some(folder) = path.parent() {
            std::fs::create_dir_all(folder)?;
        }
        Ok(Self {
            names,
            path,
            file: Some(BufWriter::new(File::create(path)?)),
            in_file: 0,
            has_revisions,
            is_in_parts: planned > SHORT_TRIAL_MAX,
            waiting: Vec::new(),
            parts: Parts::default(),
            steps: 0,
            touched: BTreeSet::new(),
            last_writes: BTreeMap::new(),
        })
    }

    /// Runs the `load`, and takes the records of its `workers`.
    pub(super) fn during<T>(&mut self, workers: &Workers, load: impl FnOnce() -> T) -> io::Result<T> {
        let (is_loading, end_of_load) = mpsc::channel::<()>();
        let follow = move || {
            while end_of_load.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let recorded: usize =
                    workers.all().iter().map(|(_, worker)| worker.lock().records.len()).sum();
                self.is_in_parts |= recorded > WHOLE_MAX;
                if self.is_in_parts && recorded + self.waiting.len() >= PART {
                    let horizon = self.take_from(workers);
                    self.check_parts(horizon)?;
                }
            }
            self.take_from(workers);
            io::Result::Ok(())
        };
        std::thread::scope(|scope| {
            let thread =
                std::thread::Builder::new().name("history".to_owned()).spawn_scoped(scope, follow)?;
            let outcome = load();
            drop(is_loading);
            thread.join().map_err(|_| io::Error::other("the thread that checks it has panicked"))??;
            Ok(outcome)
        })
    }

    /// Takes the workers' records. Returns the horizon: all operations that began before it have been taken.
    fn take_from(&mut self, workers: &Workers) -> Nanos {
        let mut horizon = clock::now();
        for (index, worker) in workers.all() {
            let mut recorder = worker.lock();
            let records = std::mem::take(&mut recorder.records);
            horizon = recorder.running.iter().flatten().copied().fold(horizon, Nanos::min);
            self.has_revisions &= !recorder.doubts_revisions;
            drop(recorder);
            for write in records.iter().filter(|record| record.argument.is_some()) {
                let last = self.last_writes.entry(write.key).or_insert((write.start, write.outcome));
                if last.0 < write.start {
                    *last = (write.start, write.outcome);
                }
            }
            self.add(u64::from(index) << LANE_BITS, records);
        }
        horizon
    }

    /// Adds the records of a step before or after the load.
    pub(super) fn add_step(&mut self, step: Recorder) {
        self.add(FIRST_OF_STEPS + (self.steps << LANE_BITS), step.records);
        self.steps += 1;
    }

    fn add(&mut self, first_process: u64, records: Vec<Record>) {
        self.touched.extend(records.iter().map(|record| record.key));
        self.waiting
            .extend(records.into_iter().map(|record| (first_process + u64::from(record.lane), record)));
    }

    /// The keys with any operation so far.
    pub(super) fn touched(&self) -> &BTreeSet<u32> {
        &self.touched
    }

    /// Some keys whose last write in the load failed. Nothing shows yet that they will ever take another.
    pub(super) fn last_failed(&self) -> Vec<u32> {
        let failed = self.last_writes.iter().filter(|(_, (_, outcome))| outcome.has_failed());
        failed.map(|(key, _)| *key).take(REWRITTEN_MAX).collect()
    }

    /// Checks all whole parts of the operations that began before `horizon`.
    fn check_parts(&mut self, horizon: Nanos) -> io::Result<()> {
        self.waiting.sort_by_key(|(_, record)| record.start);
        loop {
            // Each check goes through all that is held, so a load on very many keys has longer parts.
            let length = PART.max(self.parts.held().len() / 2);
            match self.waiting.get(length) {
                Some(&(_, Record { start, .. })) if start <= horizon => {
                    self.hand_over(length)?;
                    self.parts.check(start);
                }
                _ => return Ok(()),
            }
        }
    }

    /// Moves the first `count` waiting records to the file and the check.
    fn hand_over(&mut self, count: usize) -> io::Result<()> {
        let mut entries = Vec::with_capacity(count);
        for (process, mut record) in self.waiting.drain(..count) {
            if !self.has_revisions {
                record.revision = None;
            }
            entries.push(record.entry(process, self.names.in_files(record.key)));
        }
        self.in_file += count;
        if self.in_file > IN_FILE_MAX && self.file.take().is_some() {
            std::fs::remove_file(self.path)?;
        }
        if let Some(file) = &mut self.file {
            history::append(file, &entries)?;
        }
        if !self.has_revisions {
            self.parts.forget_revisions();
        }
        self.parts.extend(entries);
        Ok(())
    }

    /// Hands all records over. No operation may be running.
    fn catch_up(&mut self) -> io::Result<()> {
        if self.is_in_parts {
            self.check_parts(Nanos::MAX)?;
        }
        self.waiting.sort_by_key(|(_, record)| record.start);
        self.hand_over(self.waiting.len())?;
        self.waiting.shrink_to_fit();
        Ok(())
    }

    /// Whether the last read of any key misses an acknowledged write.
    pub(super) fn misses_writes_at_the_end(&mut self) -> io::Result<bool> {
        self.catch_up()?;
        Ok(consistency::misses_writes_at_the_end(self.parts.held()))
    }

    /// Completes the file, and judges the history.
    pub(super) fn finish(&mut self) -> io::Result<Examination<'_>> {
        self.catch_up()?;
        let (mut examination, rest) = self.parts.examine_rest();
        match &mut self.file {
            Some(file) => file.flush()?,
            None => history::write(self.path, rest)?,
        }
        examination.judgement.keys = self.touched.len();
        Ok(examination)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use queuebench_harness::plan::{Plan, Shard};
    use queuebench_harness::profile::Profile;
    use queuebench_waiting::block_until;

    use super::*;
    use crate::consistency::history::Kind;
    use crate::consistency::{STEPS_MAX, Verdict, judge};
    use crate::store::recorder::SharedRecorder;
    use crate::store::response::{ReadValue, StoreResponse};
    use crate::store::subject::blank;

    const KEYS: usize = 8;

    /// A sound store: its revision, and the value of each key.
    type Store = Mutex<(i64, [Option<ReadValue>; KEYS])>;

    /// Runs and records the operation with this `number`. Every fifth is a write.
    fn operate(store: &Store, recorder: &SharedRecorder, number: usize) {
        let running = recorder.begin(0);
        let key = number % KEYS;
        let mut record = Record { start: running.start, ..blank(Kind::Get, 0, u32::try_from(key).unwrap()) };
        {
            let (revision, values) = &mut *store.lock().unwrap();
            if number.is_multiple_of(5) {
                *revision += 1;
                values[key] = Some(ReadValue { value: number as u64, revision: *revision });
                record = Record { kind: Kind::Put, argument: Some(number as u64), ..record };
                record.settle(&Ok(StoreResponse::Written(*revision)));
            } else {
                record.settle(&Ok(StoreResponse::Read(values[key])));
            }
        }
        record.end = clock::now();
        recorder.lock().keep(record);
    }

    /// Has two workers run `count` operations in a long trial, which must pass. Returns the history in its file.
    fn history_of_sound_store(count: usize) -> Vec<history::Entry> {
        let plan = Plan::new(&Profile::load("kv", |_| ()).unwrap(), 1, Shard::WHOLE).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        let names = Arc::new(KeyNames::new("t", &plan));
        let mut keeper = Keeper::create(file.path(), names, Duration::MAX, true).unwrap();
        let workers = Workers::default();
        let store = Store::default();
        let work = |index: u16| {
            let recorder = workers.add(index);
            for number in (index.into()..count).step_by(2) {
                // This store is faster than any check.
                block_until("the check has taken a part", || recorder.lock().records.len() <= PART);
                operate(&store, &recorder, number);
            }
        };
        let load = || {
            std::thread::scope(|scope| {
                scope.spawn(|| work(0));
                work(1);
            });
        };
        keeper.during(&workers, load).unwrap();
        assert!(keeper.in_file > 0, "a part is checked during the load");
        let judged = keeper.finish().unwrap().judgement;
        assert_eq!(
            (judged.verdict, judged.operations, judged.keys),
            (Verdict::Linearizable, count, KEYS),
            "{judged:?}"
        );
        assert!(keeper.parts.held().len() < 2 * PART);
        history::read(file.path()).unwrap()
    }

    #[test]
    fn no_part_ends_after_the_start_of_a_running_operation() {
        let plan = Plan::new(&Profile::load("kv", |_| ()).unwrap(), 1, Shard::WHOLE).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut keeper =
            Keeper::create(file.path(), Arc::new(KeyNames::new("t", &plan)), Duration::MAX, true).unwrap();
        let workers = Workers::default();
        let recorder = workers.add(0);
        let running = recorder.begin(3);
        let start = running.start;
        operate(&Store::default(), &recorder, 0);
        assert_eq!(keeper.take_from(&workers), start);
        drop(running);
        assert!(keeper.take_from(&workers) > start);
    }

    #[test]
    #[ignore = "needs minutes"]
    fn long_check_a_history_of_any_length_is_verified_and_its_file_stays_valid() {
        assert_eq!(history_of_sound_store(3 * PART).len(), 3 * PART);
        let rest = history_of_sound_store(IN_FILE_MAX + PART);
        assert!(rest.len() < 2 * PART);
        assert_eq!(judge(&rest, STEPS_MAX).verdict, Verdict::Linearizable);
    }
}
