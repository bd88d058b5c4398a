//! The check in parts must give the verdict of the whole check, and hold few operations.

use rand::SeedableRng as _;
use rand_pcg::Pcg64Mcg;

use super::*;
use crate::consistency::parts::Bounds;

/// The time between the effects of two operations.
const STEP: u64 = 10;

/// A simulated store with its clients.
struct Simulation {
    random: Pcg64Mcg,
    keys: u64,
    /// How long before and after its effect an operation may run.
    slack: u64,
    has_revisions: bool,
    has_swaps: bool,
    /// One write in so many gets no response.
    unknown_every: u32,
    /// By key: each value that it has had, with its revision.
    versions: Vec<Vec<(String, i64)>>,
    revision: i64,
    /// The places of the writes without a response that are still on their way.
    delayed: Vec<usize>,
    entries: Vec<Entry>,
}

impl Simulation {
    fn from_seed(seed: u64) -> Self {
        let mut random = Pcg64Mcg::seed_from_u64(seed);
        let keys = random.random_range(1..4);
        Self {
            keys,
            slack: [4, 25, 60][random.random_range(0..3)],
            has_revisions: random.random(),
            has_swaps: random.random(),
            unknown_every: [6, 30][random.random_range(0..2)],
            versions: (0..keys).map(|_| Vec::new()).collect(),
            revision: 1,
            delayed: Vec::new(),
            entries: Vec::new(),
            random,
        }
    }

    fn one_in(&mut self, count: u32) -> bool {
        self.random.random_range(0..count) == 0
    }

    /// Lets a write take effect. Returns false for a swap that finds another value.
    fn apply(&mut self, write: &Entry) -> bool {
        let versions = &mut self.versions[write.key.parse::<usize>().unwrap()];
        if write.operation == Kind::Cas && write.expected.as_ref() != versions.last().map(|(value, _)| value)
        {
            return false;
        }
        self.revision += 1;
        versions.push((write.argument.clone().unwrap(), self.revision));
        true
    }

    /// Runs one operation, with a bug of the store if `is_faulty`.
    fn step(&mut self, is_faulty: bool) {
        if !self.delayed.is_empty() && self.one_in(15) {
            let place = self.delayed.swap_remove(self.random.random_range(0..self.delayed.len()));
            self.apply(&self.entries[place].clone());
        }
        let at = 1_000 + STEP * self.entries.len() as u64;
        let slack = if self.one_in(20) { 5 * self.slack } else { self.slack };
        let start = at - self.random.random_range(0..slack);
        let end = at + self.random.random_range(0..slack);
        let key = self.random.random_range(0..self.keys).to_string();
        let made = match self.random.random_range(0..10) {
            0..4 => self.read(entry(Kind::Get, &key, start, end), is_faulty),
            4 => self.read(entry(Kind::GetStale, &key, start, end), is_faulty),
            5..9 if self.has_swaps => self.write(entry(Kind::Cas, &key, start, end), is_faulty),
            _ => self.write(entry(Kind::Put, &key, start, end), is_faulty),
        };
        self.entries.push(Entry { revision: made.revision.filter(|_| self.has_revisions), ..made });
    }

    fn read(&mut self, mut read: Entry, is_faulty: bool) -> Entry {
        let farthest = if self.one_in(3) { 30 } else { 3 };
        let may_be_old = is_faulty || read.operation == Kind::GetStale;
        let back = if may_be_old { self.random.random_range(1..farthest) } else { 0 };
        if let Some((value, revision)) =
            self.versions[read.key.parse::<usize>().unwrap()].iter().rev().nth(back)
        {
            read.value = Some(value.clone());
            read.revision = Some(*revision);
        }
        if is_faulty && self.one_in(3) {
            // Any value: of another key, refused, without a response, or not yet written.
            read.value = Some(format!("v{}", self.random.random_range(0..self.entries.len() + 9)));
        }
        read
    }

    fn write(&mut self, mut write: Entry, is_faulty: bool) -> Entry {
        write.argument = Some(format!("v{}", self.entries.len()));
        if write.operation == Kind::Cas {
            let is_known = |known: &&Entry| {
                known.key == write.key
                    && known.outcome == Completion::Ok
                    && known.operation != Kind::GetStale
                    && known.end < Some(write.start)
            };
            let known = self.entries.iter().rev().find(is_known);
            write.expected = known.and_then(|known| known.argument.clone().or(known.value.clone()));
        }
        if self.one_in(self.unknown_every) {
            match self.random.random_range(0..3) {
                0 => self.delayed.push(self.entries.len()),
                1 => _ = self.apply(&write),
                _ => {}
            }
            return Entry { outcome: Completion::Unknown, end: None, ..write };
        }
        let bug = if is_faulty { self.random.random_range(1..5) } else { 0 };
        match bug {
            // It is acknowledged and lost.
            1 => self.revision += 1,
            // A swap does not compare, or fails without a reason.
            2 => _ = self.apply(&Entry { operation: Kind::Put, ..write.clone() }),
            3 if write.operation == Kind::Cas => return Entry { outcome: Completion::Conflict, ..write },
            _ if self.one_in(20) => return Entry { outcome: Completion::Refused, ..write },
            _ => {
                if bug == 4 {
                    self.revision -= self.random.random_range(1..4);
                }
                if !self.apply(&write) {
                    return Entry { outcome: Completion::Conflict, ..write };
                }
            }
        }
        Entry { revision: Some(self.revision), ..write }
    }

    /// A history of `count` operations in the order of their start, with a bug in the one at `fault`.
    fn history(mut self, count: usize, fault: Option<usize>) -> Vec<Entry> {
        for place in 0..count {
            self.step(fault == Some(place));
        }
        self.entries.sort_by_key(|entry| entry.start);
        self.entries
    }
}

/// Checks `entries` in parts of `length`. Returns the judgement, and the most operations that were held after a part.
fn in_parts(entries: &[Entry], length: usize, bounds: Bounds) -> (Judgement, usize) {
    let mut parts = Parts::within(bounds);
    let mut most_held = 0;
    for (number, part) in entries.chunks(length).enumerate() {
        parts.extend(part.to_vec());
        if let Some(next) = entries.get((number + 1) * length) {
            parts.check(next.start);
            most_held = most_held.max(parts.held().len());
        }
    }
    (parts.examine_rest().0.judgement, most_held)
}

/// Compares both checks on a history of `count` operations for each seed. In short ones, more bugs lie across a part's end.
fn assert_agreement(seeds: std::ops::Range<u64>, count: usize) {
    let mut violated = 0;
    for seed in seeds.clone() {
        let mut random = Pcg64Mcg::seed_from_u64(!seed);
        let fault = if seed % 4 == 0 { None } else { Some(random.random_range(count / 4..count)) };
        let entries = Simulation::from_seed(seed).history(count, fault);
        let whole = judge(&entries, STEPS_MAX);
        assert!(fault.is_some() || whole.verdict != Verdict::Violated, "seed {seed}: {whole:?}");
        let length = random.random_range(1..count / 4);
        let (judged, _) = in_parts(&entries, length, Bounds::default());
        assert_eq!(judged.verdict, whole.verdict, "seed {seed}: {judged:?}, {whole:?}");
        assert_eq!(judged.operations, entries.len());
        // A crowded key may hide a violation, but must not make one up.
        let (crowded, _) = in_parts(&entries, length, Bounds { crowd_max: 0, ..Bounds::default() });
        assert!(crowded.verdict <= whole.verdict, "seed {seed}: {crowded:?}");
        violated += usize::from(whole.verdict == Verdict::Violated);
    }
    assert!(violated > seeds.count() / 5, "{violated}");
}

#[test]
fn the_check_in_parts_agrees_with_the_whole_check() {
    assert_agreement(0..50, 100);
    assert_agreement(0..400, 20);
}

#[test]
#[ignore = "needs half a minute"]
fn long_check_the_check_in_parts_agrees_on_many_histories() {
    assert_agreement(50..1_000, 100);
    assert_agreement(400..15_000, 20);
}

#[test]
fn few_operations_are_held_however_long_a_sound_history_is() {
    for seed in 0..6 {
        let simulation = Simulation { unknown_every: 200, ..Simulation::from_seed(seed) };
        let bounds = Bounds { crowd_max: 100, ..Bounds::default() };
        let (judged, most_held) = in_parts(&simulation.history(4_000, None), 100, bounds);
        assert_eq!(judged.verdict, Verdict::Linearizable, "seed {seed}: {judged:?}");
        assert!(most_held < 300, "seed {seed}: {most_held}");
    }
}

#[test]
fn a_write_without_a_response_stays_open_over_all_parts() {
    let open = Entry { outcome: Completion::Unknown, end: None, revision: None, ..put("a", "late", 0, 0, 0) };
    let late = get("a", Some("late"), Some(900), 20_000, 20_005);
    let mut entries = [vec![open], sound(100), vec![late]].concat();
    let (judged, most_held) = in_parts(&entries, 10, Bounds::default());
    assert!(judged.verdict == Verdict::Linearizable && most_held < 10, "{most_held}: {judged:?}");

    entries.push(get("a", Some("a-3"), Some(8), 20_010, 20_015));
    let (judged, _) = in_parts(&entries, 10, Bounds::default());
    assert!(judged.findings[0].contains("a-3, which was replaced long before"), "{judged:?}");
}

#[test]
fn a_violation_that_needs_an_old_operation_is_found() {
    let write = |value, start| Entry { revision: None, ..put("a", value, 0, start, start + 5) };
    let open = Entry { outcome: Completion::Unknown, end: None, ..write("open", 6) };
    let expected = Some("x".to_owned());
    let failed = Entry { operation: Kind::Cas, outcome: Completion::Conflict, expected, ..write("y", 10) };
    let read = |revision, start| get("a", Some("open"), revision, start, start + 5);
    for entries in [
        // Only the open write explains the failed swap, so it cannot take effect later.
        vec![
            write("x", 0),
            open.clone(),
            failed,
            write("z", 20),
            write("w", 30),
            write("v", 40),
            read(None, 50),
        ],
        // The highest revision of a write is that of a replaced value.
        vec![put("a", "x", 5, 0, 5), open, read(Some(6), 10), read(Some(6), 20), put("b", "y", 4, 30, 35)],
    ] {
        assert_eq!(
            [verdict(&entries), in_parts(&entries, 1, Bounds::default()).0.verdict],
            [Verdict::Violated; 2]
        );
    }
}

#[test]
fn what_exceeds_a_bound_is_undecided() {
    let old = Entry { operation: Kind::GetStale, ..get("a", Some("a-3"), Some(8), 20_000, 20_005) };
    let entries = [sound(100), vec![old]].concat();
    let remembering = |remembered_min| in_parts(&entries, 10, Bounds { remembered_min, ..Bounds::default() });
    assert_eq!(
        [remembering(200).0.verdict, remembering(20).0.verdict],
        [Verdict::Linearizable, Verdict::Undecided]
    );

    let mut entries = sound(100);
    entries.retain(|entry| entry.operation == Kind::Put);
    for write in &mut entries[10..] {
        *write = Entry { outcome: Completion::Unknown, end: None, revision: None, ..write.clone() };
    }
    let (judged, most_held) = in_parts(&entries, 10, Bounds { held_max: 50, ..Bounds::default() });
    assert!(judged.verdict == Verdict::Undecided && most_held < 80, "{most_held}: {judged:?}");
}
