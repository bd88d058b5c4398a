//! Planted faults must be found, sound histories must pass, and an independent checker must agree.

use proptest::prelude::*;
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

use super::history::{Completion, Entry, Kind};
use super::register::{Effect, Op};
use super::*;

mod in_parts;
mod without_revisions;

/// A sound history of `writes` writes to each of two keys by sequential processes, each read back at once.
fn sound(writes: i64) -> Vec<Entry> {
    let mut entries = Vec::new();
    for number in 0..writes {
        for (index, key) in ["a", "b"].into_iter().enumerate() {
            let at = u64::try_from(number).unwrap() * 100 + 10 * u64::try_from(index).unwrap();
            let revision = 2 * number + 2 + i64::try_from(index).unwrap();
            let value = format!("{key}-{number}");
            entries.push(put(key, &value, revision, at, at + 5));
            entries.push(get(key, Some(&value), Some(revision), at + 6, at + 8));
        }
    }
    entries
}

fn entry(operation: Kind, key: &str, start: u64, end: u64) -> Entry {
    Entry {
        process: 1,
        operation,
        key: key.to_owned(),
        argument: None,
        expected: None,
        outcome: Completion::Ok,
        value: None,
        revision: None,
        start,
        end: Some(end),
    }
}

fn put(key: &str, value: &str, revision: i64, start: u64, end: u64) -> Entry {
    Entry { argument: Some(value.to_owned()), revision: Some(revision), ..entry(Kind::Put, key, start, end) }
}

fn get(key: &str, value: Option<&str>, revision: Option<i64>, start: u64, end: u64) -> Entry {
    Entry { value: value.map(str::to_owned), revision, ..entry(Kind::Get, key, start, end) }
}

fn verdict(entries: &[Entry]) -> Verdict {
    judge(entries, 1_000_000).verdict
}

#[test]
fn a_sound_history_passes_without_a_search() {
    let judgement = judge(&sound(100), 1_000_000);
    assert_eq!((judgement.verdict, judgement.searched), (Verdict::Linearizable, 0), "{judgement:?}");
    assert_eq!((judgement.operations, judgement.keys), (400, 2));
}

#[test]
fn one_stale_read_among_many_is_caught() {
    let mut entries = sound(100);
    // Begins after write 50 was acknowledged, and sees write 49.
    entries.push(get("a", Some("a-49"), Some(100), 5_007, 5_009));
    let judgement = judge(&entries, 1_000_000);
    assert_eq!(judgement.verdict, Verdict::Violated);
    assert!(judgement.findings[0].contains("key a"), "{judgement:?}");
    // The same as a serializable read is allowed.
    entries.last_mut().unwrap().operation = Kind::GetStale;
    assert_eq!(verdict(&entries), Verdict::Linearizable);
}

#[test]
fn one_lost_write_is_caught_and_counted() {
    let mut entries = sound(10);
    // Acknowledged, and the last read does not show it.
    entries.push(put("a", "a-lost", 40, 2_000, 2_010));
    entries.push(get("a", Some("a-9"), Some(20), 3_000, 3_010));
    let judgement = judge(&entries, 1_000_000);
    assert_eq!((judgement.verdict, judgement.lost), (Verdict::Violated, 1), "{judgement:?}");
}

#[test]
fn an_unknown_write_may_show_later_or_never_but_not_vanish_again() {
    let unknown =
        Entry { outcome: Completion::Unknown, end: None, revision: None, ..put("a", "late", 0, 20, 0) };
    let before = [put("a", "x", 2, 0, 5), unknown];
    let with = |reads: &[Entry]| [&before[..], reads].concat();
    let old = |start| get("a", Some("x"), Some(2), start, start + 5);
    let new = |start| get("a", Some("late"), Some(3), start, start + 5);
    assert_eq!(verdict(&with(&[old(100), old(200)])), Verdict::Linearizable);
    assert_eq!(verdict(&with(&[old(100), new(200)])), Verdict::Linearizable);
    assert_eq!(verdict(&with(&[new(100), old(200)])), Verdict::Violated);
}

#[test]
fn compare_and_set_must_have_found_what_it_claims() {
    let cas = |expected: &str, new: &str, outcome, revision, start| Entry {
        argument: Some(new.to_owned()),
        expected: Some(expected.to_owned()),
        outcome,
        revision,
        ..entry(Kind::Cas, "a", start, start + 5)
    };
    let first = put("a", "1", 2, 0, 5);
    let swap = cas("1", "2", Completion::Ok, Some(3), 10);
    assert_eq!(verdict(&[first.clone(), swap.clone()]), Verdict::Linearizable);
    let conflict = cas("1", "3", Completion::Conflict, None, 20);
    assert_eq!(verdict(&[first.clone(), swap.clone(), conflict.clone()]), Verdict::Linearizable);
    // Two swaps from the same value cannot both have succeeded.
    let second = cas("1", "3", Completion::Ok, Some(4), 20);
    assert_eq!(verdict(&[first.clone(), swap, second]), Verdict::Violated);
    // A conflict with nothing that could have caused it.
    assert_eq!(verdict(&[first, conflict]), Verdict::Violated);
}

#[test]
fn revisions_must_be_unique_and_grow_in_real_time() {
    let twice = [put("a", "1", 5, 0, 5), put("b", "2", 5, 10, 15)];
    assert_eq!(verdict(&twice), Verdict::Violated);
    let back = [put("a", "1", 6, 0, 5), put("b", "2", 5, 10, 15)];
    assert_eq!(verdict(&back), Verdict::Violated);
    let concurrent = [put("a", "1", 6, 0, 12), put("b", "2", 5, 10, 15)];
    assert_eq!(verdict(&concurrent), Verdict::Linearizable);
}

/// A correct store's history of `count` operations by many clients on one key. A response takes up to twenty times as
/// long as the store needs for an operation, and one in twenty never arrives.
fn busy_key(count: u32, seed: u64) -> Vec<Entry> {
    use rand::{RngExt as _, SeedableRng as _};
    let mut random = rand_pcg::Pcg64Mcg::seed_from_u64(seed);
    let (mut value, mut revision) = (None::<String>, 1);
    let mut past = vec![None];
    let mut entries = Vec::new();
    for number in 0..count {
        let at = 10_000 + u64::from(number) * 100;
        let (start, end) = (at - random.random_range(0..2_000), at + random.random_range(0..2_000));
        let (kind, is_unknown) = (random.random_range(0..10), random.random_range(0..20) == 0);
        let new = Some(format!("v{number}"));
        let back = if kind < 3 { 0 } else { random.random_range(0..3) };
        let expected = past_value(&past, back);
        let mut write = |expected: &Option<String>| {
            // Without an answer, it may or may not have been done.
            if is_unknown && number % 2 == 0 || *expected != value {
                return false;
            }
            revision += 1;
            value.clone_from(&new);
            past.push(new.clone());
            true
        };
        let mut made = match kind {
            0..3 => {
                write(&expected);
                Entry { argument: new, ..entry(Kind::Put, "busy", start, end) }
            }
            3..6 => {
                let outcome = if write(&expected) { Completion::Ok } else { Completion::Conflict };
                Entry { argument: new, expected, outcome, ..entry(Kind::Cas, "busy", start, end) }
            }
            _ => Entry { value: value.clone(), ..entry(Kind::Get, "busy", start, end) },
        };
        if made.outcome == Completion::Ok && (made.operation != Kind::Get || made.value.is_some()) {
            made.revision = Some(revision);
        }
        if is_unknown {
            made = Entry { outcome: Completion::Unknown, end: None, revision: None, value: None, ..made };
        }
        entries.push(made);
    }
    entries
}

fn past_value(past: &[Option<String>], back: usize) -> Option<String> {
    past[past.len().saturating_sub(back + 1)].clone()
}

#[test]
fn a_busy_key_is_decided_in_few_steps_for_any_write_outcomes() {
    for seed in 0..40 {
        let sound = busy_key(400, seed);
        let judgement = judge(&sound, 100_000);
        assert_eq!(judgement.verdict, Verdict::Linearizable, "seed {seed}: {:#?}", judgement.findings);
        // A late read that sees what the key held long ago, and a refusal that nothing explains.
        let old = sound.iter().find(|entry| entry.operation == Kind::Put && entry.revision.is_some());
        let old = old.expect("one in three is a put").clone();
        let stale = Entry { argument: None, value: old.argument.clone(), ..old.clone() };
        let stale = Entry { operation: Kind::Get, start: 60_000, end: Some(60_100), ..stale };
        let judgement = judge(&[&sound[..], &[stale]].concat(), 100_000);
        assert_eq!(judgement.verdict, Verdict::Violated, "seed {seed}");
        let told = judgement.findings.join(" ");
        assert!(told.contains("start 60000") && told.contains("is stale"), "{told}");
    }
}

#[test]
fn a_non_linearizable_history_is_reported_with_a_small_counterexample() {
    // Without revisions, only the order in time can tell.
    let mut entries: Vec<Entry> = sound(50).into_iter().filter(|entry| entry.key == "a").collect();
    entries.iter_mut().for_each(|entry| entry.revision = None);
    entries.push(get("a", Some("a-7"), None, 9_000, 9_001));
    let judgement = judge(&entries, 1_000_000);
    assert_eq!(judgement.verdict, Verdict::Violated);
    let told = &judgement.findings[0];
    assert!(told.contains("its 101 operations have no legal order"), "{told}");
    assert!(told.contains("get of a-7 (process 1, start 9000, end 9001)"), "{told}");
    assert!(told.matches("process").count() <= 3, "{told}");
}

#[test]
fn a_search_without_budget_is_undecided_and_not_passed() {
    // 30 concurrent writes have many orders, and a value that is written twice needs a search.
    let write = |n: u64| Entry { revision: None, ..put("a", &format!("{}", n % 30), 0, n, 1_000) };
    let mut entries: Vec<Entry> = (0..=30).map(write).collect();
    entries.extend((0..30).map(|n| get("a", Some(&format!("{n}")), None, 2_000 + 10 * n, 2_005 + 10 * n)));
    let judgement = judge(&entries, 10_000);
    assert_eq!(judgement.verdict, Verdict::Undecided, "{judgement:?}");
    assert!(judgement.findings.iter().any(|f| f.contains("undecided")));
}

#[test]
fn reading_a_value_that_was_never_written_is_a_violation() {
    let mut entries = sound(3);
    entries.push(Entry { operation: Kind::GetStale, ..get("a", Some("ghost"), None, 900, 905) });
    assert_eq!(verdict(&entries), Verdict::Violated);
}

#[test]
fn a_history_round_trips_through_its_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let entries = sound(5);
    history::write(file.path(), &entries).unwrap();
    assert_eq!(history::read(file.path()).unwrap(), entries);
}

#[test]
fn a_broken_history_is_refused_with_the_line_and_the_field() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let good = r#"{"process":1,"operation":"put","key":"a","argument":"1","result":"ok","start":5,"end":9}"#;
    let refused = |text: &str| {
        std::fs::write(file.path(), text).unwrap();
        history::read(file.path()).unwrap_err().to_string()
    };
    for (from, to, said) in [
        ("\"key\":\"a\",", "", "missing field `key`"),
        ("\"put\"", "\"push\"", "unknown variant `push`"),
        ("\"process\"", "\"proces\"", "unknown field `proces`"),
        ("\"argument\":\"1\",", "", "`argument` is missing"),
        (",\"end\":9", "", "`end` is missing"),
        ("\"end\":9", "\"end\":4", "`end` is before `start`"),
        ("\"ok\"", "\"conflict\"", "only a cas"),
        ("\"start\":5", "\"start\":-5", "invalid value"),
        ("}", "", "EOF"),
        ("{", "[{", "a JSON array"),
    ] {
        let error = refused(&format!("\u{feff}{good}\n\n{}\n", good.replace(from, to)));
        assert!(error.starts_with("line 3 is not a valid operation: ") && error.contains(said), "{error}");
        assert!(!error.contains("line 1"), "{error}");
    }
    assert_eq!(refused("\n"), "it has no operation");
    let endless = history::read("/dev/zero".as_ref()).unwrap_err().to_string();
    assert!(endless.starts_with("line 1 ") && endless.contains("longer than 64 MiB"), "{endless}");
}

/// The same register for the checker of the crate `todc-utils`.
struct RegisterSpecification;

impl Specification for RegisterSpecification {
    type State = u32;
    type Operation = Effect;

    fn init() -> u32 {
        0
    }

    fn apply(effect: &Effect, state: &u32) -> (bool, u32) {
        effect.apply(*state).map_or((false, *state), |next| (true, next))
    }
}

fn theirs(ops: &[Op]) -> bool {
    let mut times: Vec<(u64, bool, usize)> = Vec::new();
    for (index, op) in ops.iter().enumerate() {
        times.push((op.start, false, index));
        times.push((op.end, true, index));
    }
    times.sort_unstable();
    let actions = times.into_iter().map(|(_, is_return, index)| {
        let effect = ops[index].effect;
        (index, if is_return { Action::Response(effect) } else { Action::Call(effect) })
    });
    WGLChecker::<RegisterSpecification>::is_linearizable(History::from_actions(actions.collect()))
}

fn any_op() -> impl Strategy<Value = Op> {
    let value = 0..3_u32;
    let effect = prop_oneof![
        (1..3_u32).prop_map(Effect::Write),
        value.clone().prop_map(Effect::Read),
        (value.clone(), 1..3_u32).prop_map(|(expected, new)| Effect::Swapped { expected, new }),
        value.clone().prop_map(|expected| Effect::Kept { expected }),
        (value, 1..3_u32).prop_map(|(expected, new)| Effect::MaySwap { expected, new }),
    ];
    (0..30_u64, 1..15_u64, effect, proptest::bool::weighted(0.1)).prop_map(|(start, length, effect, open)| {
        Op { start, end: if open { u64::MAX } else { start + length }, revision: None, effect }
    })
}

proptest! {
    /// Our search and an independent checker agree on every small history.
    #[test]
    fn the_search_agrees_with_an_independent_checker(ops in proptest::collection::vec(any_op(), 1..9)) {
        prop_assert_eq!(search::linearizable(&ops, 1_000_000), Some(theirs(&ops)));
    }

    /// What had ended before the operation at a dead end has an order.
    #[test]
    fn no_earlier_operation_lacks_an_order_than_the_dead_end(ops in proptest::collection::vec(any_op(), 1..9)) {
        if let Some(Found::DeadEnd(stuck)) = search::search(&ops, 1_000_000) {
            let until = |end: u64| -> Vec<Op> {
                let so_far = |op: &Op| match op.effect {
                    _ if op.end <= end => Some(*op),
                    Effect::Read(_) | Effect::Kept { .. } => None,
                    Effect::Swapped { expected, new } => {
                        Some(Op { end: u64::MAX, effect: Effect::MaySwap { expected, new }, ..*op })
                    }
                    _ => Some(Op { end: u64::MAX, ..*op }),
                };
                ops.iter().filter_map(so_far).collect()
            };
            let before = until(ops[stuck].end - 1);
            prop_assert!(before.is_empty() || theirs(&before));
        }
    }

    /// The search accepts whatever the revision order accepts.
    #[test]
    fn the_search_accepts_what_the_revision_order_accepts(
        ops in proptest::collection::vec((any_op(), proptest::option::of(0..6_i64)), 1..9)
    ) {
        let ops: Vec<Op> = ops.into_iter().map(|(op, revision)| Op { revision, ..op }).collect();
        if revision_order::proves(&ops) {
            prop_assert_eq!(search::linearizable(&ops, 1_000_000), Some(true));
        }
    }
}
