//! Cuts the power at every disk operation of the log, and checks what recovery finds.

use std::{
    collections::VecDeque,
    path::Path,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use openraft::{
    RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
    type_config::TypeConfigExt,
};
use proptest::prelude::*;
use queuebench_raft::{
    disk::{
        Disk as _,
        memory::{Fault, MemoryDisk},
    },
    log::{LogConfig, LogStore, OpenError},
    types::Types,
};
use queuebench_waiting::{DEADLINE, block_until};

use crate::storage::support::{Entry, Id, Vote, append, block_on, entries, entry, id, open, small_log, vote};

#[derive(Debug, Clone)]
enum Step {
    Append { count: u64, bytes: usize, wait: bool },
    Vote,
    Commit,
    Truncate { back: u64 },
    Purge { forward: u64 },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (1u64..6, 0usize..400, any::<bool>()).prop_map(|(count, bytes, wait)| Step::Append { count, bytes, wait }),
        2 => Just(Step::Vote),
        2 => Just(Step::Commit),
        1 => (1u64..4).prop_map(|back| Step::Truncate { back }),
        2 => (1u64..8).prop_map(|forward| Step::Purge { forward }),
    ]
}

/// What the log holds after some prefix of its records.
#[derive(Debug, Clone, Default, PartialEq)]
struct Model {
    vote: Option<Vote>,
    committed: Option<Id>,
    purged: Option<Id>,
    entries: VecDeque<Entry>,
}

impl Model {
    fn last(&self) -> Option<Id> {
        self.entries.back().map(|entry| entry.log_id).or(self.purged)
    }
}

/// Every state the log went through, record by record, and the oldest that may still be found.
#[derive(Debug)]
struct History {
    states: Vec<Model>,
    durable: usize,
}

impl History {
    fn new(start: Model) -> Self {
        Self { states: vec![start], durable: 0 }
    }

    fn now(&self) -> Model {
        self.states.last().unwrap().clone()
    }

    fn reached(&mut self, state: Model) {
        self.states.push(state);
    }

    fn all_durable(&mut self) {
        self.durable = self.states.len() - 1;
    }
}

async fn run(disk: &MemoryDisk, steps: &[Step], history: &mut History) -> std::io::Result<()> {
    let (mut log, handle) = open(disk).map_err(std::io::Error::other)?;
    let mut term = 1;
    let mut outcome = Ok(());
    for step in steps {
        outcome = one(&mut log, step, &mut term, history).await;
        if outcome.is_err() {
            break;
        }
    }
    handle.close();
    outcome
}

async fn one(log: &mut LogStore, step: &Step, term: &mut u64, history: &mut History) -> std::io::Result<()> {
    let mut state = history.now();
    match step {
        Step::Append { count, bytes, wait } => {
            let next = state.last().map_or(0, |last| last.index + 1);
            let new: Vec<Entry> = (next..next + count).map(|index| entry(*term, index, *bytes)).collect();
            for entry in &new {
                state.entries.push_back(entry.clone());
                history.reached(state.clone());
            }
            if *wait {
                append(log, new).await?;
                history.all_durable();
            } else {
                log.append(new, IOFlushed::noop()).await?;
            }
        }
        Step::Vote => {
            *term += 1;
            state.vote = Some(vote(*term));
            history.reached(state);
            log.save_vote(&vote(*term)).await?;
            history.all_durable();
        }
        Step::Commit => {
            state.committed = state.last();
            history.reached(state.clone());
            log.save_committed(state.committed).await?;
        }
        Step::Truncate { back } => {
            for _ in 0..*back {
                state.entries.pop_back();
            }
            history.reached(state.clone());
            *term += 1;
            log.truncate_after(state.last()).await?;
        }
        Step::Purge { forward } => {
            let upto = state.entries.iter().take(usize::try_from(*forward).unwrap()).last().map(|e| e.log_id);
            if let Some(upto) = upto {
                state.entries.retain(|entry| entry.log_id.index > upto.index);
                state.purged = Some(upto);
                history.reached(state);
                log.purge(upto).await?;
            }
        }
    }
    Ok(())
}

async fn found(disk: &MemoryDisk) -> Model {
    let (mut log, handle) = open(disk).expect("the log opens after power loss");
    let vote = log.get_log_reader().await.read_vote().await.unwrap();
    let committed = log.read_committed().await.unwrap();
    let purged = log.get_log_state().await.unwrap().last_purged_log_id;
    let entries = entries(&mut log).await.into();
    handle.close();
    Model { vote, committed, purged, entries }
}

fn check_every_cut(steps: &[Step], seed: u64) {
    let disk = MemoryDisk::new();
    block_on(run(&disk, steps, &mut History::new(Model::default()))).expect("no fault, no error");
    let total = disk.operations();
    let mut random = seed;
    for cut in 1..=total {
        let disk = MemoryDisk::new();
        disk.fail_at(cut, Fault::PowerLoss);
        let mut history = History::new(Model::default());
        let _ = block_on(run(&disk, steps, &mut history));
        let mut choose = |below| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % below
        };
        let disk = disk.after_power_loss(&mut choose);
        // The power fails again during recovery.
        disk.fail_at(choose(12) + 1, Fault::PowerLoss);
        drop(open(&disk));
        let disk = disk.after_power_loss(&mut choose);
        let after = block_on(found(&disk));
        assert!(
            history.states[history.durable..].contains(&after),
            "cut at {cut} of {total}: found {after:?}, which is no state since the last acknowledged one, {:?}",
            history.states[history.durable]
        );
        // The log continues from there, and the torn tail does not reappear.
        let mut history = History::new(after);
        let more = [Step::Append { count: 3, bytes: 40, wait: true }, Step::Vote];
        block_on(run(&disk, &more, &mut history)).expect("the repaired log takes more");
        assert_eq!(block_on(found(&disk)), history.now());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    /// Whenever the power goes, a restart finds exactly the state after some prefix of the records, and no
    /// shorter one than was acknowledged.
    #[test]
    fn nothing_acknowledged_is_lost_at_any_cut(steps in proptest::collection::vec(step(), 1..24), seed: u64) {
        check_every_cut(&steps, seed);
    }
}

/// A disk with a closed log of `count` entries, each flushed by itself.
fn disk_with_entries(count: u64, bytes: usize) -> MemoryDisk {
    let disk = MemoryDisk::new();
    let (mut log, handle) = open(&disk).unwrap();
    for index in 0..count {
        block_on(append(&mut log, vec![entry(1, index, bytes)])).unwrap();
    }
    handle.close();
    disk
}

#[test]
fn damage_in_the_middle_is_refused_with_file_and_offset() {
    let disk = disk_with_entries(5, 100);
    let path = Path::new("/wal/0000000000000001.log");
    // The second record: the header block, then one record of 25 + 24 + 1 + 100 bytes.
    disk.corrupt(path, 256 + 150 + 60, 0xee);
    match open(&disk) {
        Err(OpenError::Damaged { path: file, offset, .. }) => {
            assert_eq!(file, path);
            assert_eq!(offset, 256 + 150);
        }
        other => panic!("opened a damaged log: {other:?}"),
    }
}

#[test]
fn the_last_record_torn_is_repaired() {
    let disk = disk_with_entries(3, 100);
    disk.corrupt(Path::new("/wal/0000000000000001.log"), 256 + 2 * 150 + 60, 0xee);
    let after = block_on(found(&disk));
    assert_eq!(after.entries.iter().map(|e| e.log_id.index).collect::<Vec<_>>(), [0, 1]);
}

#[test]
fn a_failed_flush_stops_the_log_for_good() {
    for fault in [Fault::InputOutput, Fault::NoSpace] {
        let disk = MemoryDisk::new();
        block_on(async {
            let (mut log, handle) = open(&disk).unwrap();
            append(&mut log, vec![entry(1, 0, 10)]).await.unwrap();
            disk.fail_now(fault);
            append(&mut log, vec![entry(1, 1, 10)]).await.unwrap_err();
            disk.resume();
            append(&mut log, vec![entry(1, 2, 10)]).await.unwrap_err();
            log.save_vote(&vote(2)).await.unwrap_err();
            assert!(handle.failure().is_some());
            handle.close();
        });
        let after = block_on(found(&disk.after_power_loss(|_| 0)));
        assert_eq!(after.entries.len(), 1, "{fault:?}");
        assert_eq!(after.entries[0].log_id, id(1, 0));
    }
}

/// As on Linux: data whose flush failed is still readable, and the next flush succeeds without writing it.
#[test]
fn a_restart_after_a_failed_flush_believes_only_what_it_has_written_again() {
    let disk = MemoryDisk::new();
    let flushed = |disk: &MemoryDisk, index| {
        block_on(async {
            let (mut log, handle) = open(disk).unwrap();
            let appended = append(&mut log, vec![entry(1, index, 600)]).await;
            handle.close();
            appended
        })
    };
    flushed(&disk, 0).unwrap();
    block_on(async {
        let (mut log, handle) = open(&disk).unwrap();
        // The write succeeds, the flush after it does not.
        disk.fail_at(disk.operations() + 2, Fault::InputOutput);
        append(&mut log, vec![entry(1, 1, 600)]).await.unwrap_err();
        handle.close();
        disk.resume();
    });
    let restarted = block_on(found(&disk)).entries.len() as u64;
    flushed(&disk, restarted).unwrap();
    let after = block_on(found(&disk.after_power_loss(|_| 0)));
    assert_eq!(after.entries.len() as u64, restarted + 1);
}

#[test]
fn a_single_writer_flushes_inline_and_sees_a_disk_failure() {
    let disk = MemoryDisk::new();
    let config = LogConfig { in_place: true, segment_bytes: 1 << 16, ..small_log() };
    let (mut log, handle) = LogStore::open(Arc::new(disk.clone()), config).unwrap();
    // Whether appending this entry returns to the caller while the disk hangs, which it does for `stall` at most.
    let returns_early = |log: &mut LogStore, index, stall| {
        disk.fail_now(Fault::Stall);
        let (back, is_back) = mpsc::channel();
        let disk = disk.clone();
        let watch = thread::spawn(move || {
            block_until("the flush hangs", || disk.stalls());
            let free = is_back.recv_timeout(stall).is_ok();
            disk.resume();
            free
        });
        block_on(async {
            let (done, durable) = Types::oneshot();
            log.append([entry(1, index, 10)], IOFlushed::signal(done)).await.unwrap();
            let _ = back.send(());
            durable.await.unwrap().unwrap();
        });
        watch.join().unwrap()
    };
    let append_alone = |log: &mut LogStore, next: &mut u64| {
        block_on(async {
            for _ in 0..20 {
                append(log, vec![entry(1, *next, 10)]).await.unwrap();
                *next += 1;
            }
        });
    };
    assert!(returns_early(&mut log, 0, DEADLINE), "the first flush ran inline");
    let mut next = 1;
    // More than once: where the machine is busy, a flush may look slow.
    block_until("a single writer flushes inline", || {
        append_alone(&mut log, &mut next);
        next += 1;
        !returns_early(&mut log, next - 1, Duration::from_millis(200))
    });
    assert!(returns_early(&mut log, next, DEADLINE), "a slow disk was flushed inline");
    next += 1;
    append_alone(&mut log, &mut next);
    block_on(async {
        disk.fail_now(Fault::InputOutput);
        append(&mut log, vec![entry(1, next, 10)]).await.unwrap_err();
        disk.resume();
        append(&mut log, vec![entry(1, next + 1, 10)]).await.unwrap_err();
    });
    assert!(handle.failure().is_some());
    handle.close();
    let after = block_on(found(&disk.after_power_loss(|_| 0)));
    assert_eq!(after.entries.len() as u64, next);
}

#[test]
fn one_flush_covers_all_that_queued_during_the_one_before() {
    let disk = MemoryDisk::new();
    block_on(async {
        let (mut log, handle) = open(&disk).unwrap();
        append(&mut log, vec![entry(1, 0, 10)]).await.unwrap();
        disk.fail_now(Fault::Stall);
        let mut waiting = Vec::new();
        let before = disk.syncs();
        for index in 1..=100 {
            let (done, durable) = Types::oneshot();
            log.append([entry(1, index, 10)], IOFlushed::signal(done)).await.unwrap();
            waiting.push(durable);
            if index == 1 {
                block_until("the first flush hangs", || disk.stalls());
            }
        }
        assert!(handle.flush_age().is_some());
        disk.resume();
        for durable in waiting {
            durable.await.unwrap().unwrap();
        }
        // The stalled flush, the one for the 99 others, and at most a few for segments begun meanwhile.
        let flushes = disk.syncs() - before;
        assert!(flushes <= 10, "{flushes} flushes for 100 appends");
        handle.close();
    });
}

#[test]
fn a_disk_that_hangs_while_old_segments_are_removed_is_noticed() {
    let disk = MemoryDisk::new();
    block_on(async {
        let (mut log, handle) = open(&disk).unwrap();
        for index in 0..60 {
            append(&mut log, vec![entry(1, index, 300)]).await.unwrap();
        }
        // After the purge was written and flushed.
        disk.fail_at(disk.operations() + 3, Fault::Stall);
        log.purge(id(1, 50)).await.unwrap();
        block_until("the removal hangs", || disk.stalls());
        assert!(handle.flush_age().is_some());
        disk.resume();
        append(&mut log, vec![entry(1, 60, 10)]).await.unwrap();
        handle.close();
    });
}

#[test]
fn the_power_loss_model_loses_what_was_not_synced() {
    let disk = MemoryDisk::new();
    let file = disk.create(Path::new("/d/f")).unwrap();
    disk.sync_dir(Path::new("/d")).unwrap();
    file.write_at(b"kept", 0).unwrap();
    file.sync().unwrap();
    file.write_at(b"lost", 4).unwrap();
    let mut bytes = [0; 4];
    let after = disk.after_power_loss(|_| 0);
    let file = after.open(Path::new("/d/f")).unwrap();
    assert_eq!(file.bytes().unwrap(), 4);
    file.read_at(&mut bytes, 0).unwrap();
    assert_eq!(&bytes, b"kept");
}

#[test]
fn a_missing_segment_is_refused() {
    let disk = disk_with_entries(60, 300);
    let names = disk.list(Path::new("/wal")).unwrap();
    assert!(names.len() > 3);
    for name in [&names[0], &names[1]] {
        let copy = disk.after_power_loss(|_| 0);
        copy.remove(&Path::new("/wal").join(name)).unwrap();
        assert!(matches!(open(&copy), Err(OpenError::Damaged { .. })), "{name} is missing");
    }
}
