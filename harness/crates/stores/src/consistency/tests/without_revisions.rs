//! The histories of a store that has no revisions, and those that repeat a value.

use rand::SeedableRng as _;
use rand_pcg::Pcg64Mcg;

use super::*;

fn write(value: &str, start: u64, end: u64) -> Entry {
    Entry { revision: None, ..put("a", value, 0, start, end) }
}

fn read(value: &str, start: u64, end: u64) -> Entry {
    get("a", Some(value), None, start, end)
}

fn swap(expected: &str, new: &str, start: u64, end: u64) -> Entry {
    Entry { operation: Kind::Cas, expected: Some(expected.to_owned()), ..write(new, start, end) }
}

/// Up to nine operations of a register, each at a moment within its time. A few have a wrong value.
fn small_history(random: &mut Pcg64Mcg, values: u64) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut state: Option<String> = None;
    let count: u64 = random.random_range(1..10);
    for number in 0..count {
        let at = 10 + 2 * number;
        let start = at - random.random_range(0..6);
        let end = at + random.random_range(0..6);
        let any = random.random_range(0..=count).checked_sub(1).map(|value| (value % values).to_string());
        let found = if random.random_range(0..4) == 0 { any } else { state.clone() };
        let new = (number % values).to_string();
        let mut entry = match random.random_range(0..8) {
            0..2 => write(&new, start, end),
            2..4 => Entry { expected: found, ..swap("", &new, start, end) },
            _ => Entry { value: found, ..read("", start, end) },
        };
        if entry.operation == Kind::Cas && entry.expected != state && random.random_range(0..3) > 0 {
            entry.outcome = Completion::Conflict;
        } else if entry.operation != Kind::Get {
            let is_unknown = random.random_range(0..5) == 0;
            if !is_unknown || random.random() {
                state = Some(new);
            }
            if is_unknown {
                entry = Entry { outcome: Completion::Unknown, end: None, ..entry };
            }
        }
        entries.push(entry);
    }
    entries
}

#[test]
fn the_verdict_agrees_with_an_independent_checker() {
    let mut random = Pcg64Mcg::seed_from_u64(1);
    let mut violated = 0;
    const HISTORIES: u32 = 20_000;
    for round in 0..HISTORIES {
        let is_unique = round % 4 > 0;
        let entries = small_history(&mut random, if is_unique { 10 } else { 3 });
        let mut values = Values::default();
        let ops: Vec<Op> = entries.iter().filter_map(|entry| op(entry, &mut values)).collect();
        let has_success = entries.iter().any(|entry| entry.outcome == Completion::Ok);
        let passed = if has_success { Verdict::Linearizable } else { Verdict::Undecided };
        let wanted = if theirs(&ops) { passed } else { Verdict::Violated };
        let judgement = judge(&entries, 1_000_000);
        assert_eq!(judgement.verdict, wanted, "{entries:#?}");
        assert!(judgement.lost == 0 || wanted == Verdict::Violated, "{entries:#?}");
        let has_swaps = entries.iter().any(|entry| entry.operation == Kind::Cas);
        assert!(judgement.searched == 0 || has_swaps || !is_unique, "{entries:#?}");
        violated += u32::from(wanted == Verdict::Violated);
    }
    assert!((HISTORIES / 5..HISTORIES * 4 / 5).contains(&violated), "{violated}");
}

/// The reads and writes of a correct store, of which about 200 overlap.
fn crowded(count: u64) -> Vec<Entry> {
    let mut random = Pcg64Mcg::seed_from_u64(2);
    let mut state = "first".to_owned();
    let mut entries = vec![write(&state, 0, 1)];
    for number in 0..count {
        let at = 1_000 + number;
        let start = at - random.random_range(0..200);
        let end = at + random.random_range(0..200);
        if random.random() {
            entries.push(read(&state, start, end));
            continue;
        }
        let mut entry = write(&format!("{number:x}"), start, end);
        if random.random_range(0..20) == 0 {
            entry = Entry { outcome: Completion::Unknown, end: None, ..entry };
        }
        if entry.outcome == Completion::Ok || random.random() {
            state = format!("{number:x}");
        }
        entries.push(entry);
    }
    entries
}

fn assert_decided_without_a_step(count: u64) {
    let mut entries = crowded(count);
    assert_eq!(judge(&entries, 0).verdict, Verdict::Linearizable);
    let is_written = |entry: &&Entry| entry.operation == Kind::Put && entry.outcome == Completion::Ok;
    let old = entries.iter().rev().filter(is_written).nth(500).unwrap().clone();
    entries.push(read(&old.argument.unwrap(), 1_000 + count, 1_001 + count));
    assert_eq!(judge(&entries, 0).verdict, Verdict::Violated);
}

#[test]
fn a_crowded_key_needs_no_search() {
    assert_decided_without_a_step(20_000);
}

#[test]
#[ignore = "needs several seconds"]
fn long_check_a_million_operations_need_no_search() {
    assert_decided_without_a_step(1_000_000);
}

#[test]
fn contended_swaps_need_no_search() {
    let mut entries = vec![write("0", 0, 1)];
    for round in 0..200 {
        let old = round.to_string();
        let at = 100 + 10 * round;
        entries.push(swap(&old, &(round + 1).to_string(), at - 50, at + 50));
        for loser in 0..20 {
            let lost = swap(&old, &format!("{round}-{loser}"), at - loser, at + loser);
            entries.push(Entry { outcome: Completion::Conflict, ..lost });
        }
    }
    assert_eq!(judge(&entries, 0).verdict, Verdict::Linearizable);
}

#[test]
fn a_value_may_be_written_again() {
    let again = [write("1", 10, 20), read("1", 30, 40), write("1", 50, 60)];
    assert_eq!(verdict(&again), Verdict::Linearizable);
    let with_revisions =
        [put("a", "1", 2, 10, 20), get("a", Some("1"), Some(2), 30, 40), put("a", "1", 3, 50, 60)];
    assert_eq!(verdict(&with_revisions), Verdict::Linearizable);
    assert_eq!(verdict(&[put("a", "1", 2, 10, 20), get("a", Some("1"), Some(3), 30, 40)]), Verdict::Violated);
    let stale = [write("1", 10, 20), write("2", 30, 40), read("1", 42, 44), write("1", 50, 60)];
    assert_eq!(verdict(&stale), Verdict::Violated);
}

#[test]
fn only_a_write_that_is_certainly_newer_than_the_last_read_counts_as_lost() {
    let entries = [write("1", 0, 10), write("2", 5, 15), write("3", 20, 25), read("1", 30, 35)];
    assert_eq!(judge(&entries, 0).lost, 1);
    assert_eq!(verdict(&[put("a", "1", 2, 0, 5), read("1", 10, 15)]), Verdict::Linearizable);
}

#[test]
fn each_anomaly_says_why_no_order_fits() {
    let refused = Entry { outcome: Completion::Refused, ..write("y", 10, 15) };
    let first = || write("x", 0, 5);
    for (entries, reason) in [
        (
            vec![first(), write("y", 10, 15), read("x", 20, 25), read("x", 30, 35)],
            "the put of B began after the put of A had ended, so B replaced A, yet the get of A began after the put \
             of B had ended, and no later get returned B, so that write is lost",
        ),
        (
            vec![first(), write("y", 10, 15), read("x", 20, 25), read("x", 30, 35), read("y", 40, 45)],
            "the put of B began after the put of A had ended, so B replaced A, yet the get of A began after the put \
             of B had ended",
        ),
        (
            vec![first(), write("y", 10, 90), read("y", 20, 25), read("x", 30, 35)],
            "the put of B began after the put of A had ended, so B replaced A, yet the get of A began after the get \
             of B had ended",
        ),
        (
            vec![first(), get("a", None, None, 10, 15)],
            "the get of nothing began after the put of A had ended, and nothing deleted the key, and no later get \
             returned A, so that write is lost",
        ),
        (
            vec![first(), refused, read("y", 20, 25)],
            "a get returned A, although the store had refused the put of A",
        ),
        (
            vec![first(), swap("x", "y", 10, 15), read("x", 20, 25)],
            "the get of A began after the swap from A to B had ended, yet A came before B, and no later get \
             returned B, so that write is lost",
        ),
        (
            vec![first(), swap("x", "y", 10, 15), swap("x", "z", 12, 25)],
            "the swap from A to B and the swap from A to C both succeeded, but a value can be replaced only once",
        ),
    ] {
        assert_eq!(examine(&entries, 0, Scope::Whole).anomalies[0].counterexample(0).reason, reason);
    }
}

#[test]
fn a_write_that_no_read_finds_is_lost_although_its_key_is_written_again() {
    let missed = [write("1", 0, 5), write("2", 10, 15), read("1", 20, 25), read("1", 30, 35)];
    let again = [write("3", 50, 55), read("3", 60, 65)];
    let judgement = judge(&[&missed[..], &again].concat(), 0);
    assert_eq!(judgement.lost, 1);
    assert!(judgement.findings[0].contains("the acknowledged write of 2 is lost"), "{judgement:?}");
    assert_eq!(judge(&[&missed[..3], &again].concat(), 0).lost, 0, "one read may have been stale");

    // A store that serves a stale read of another key may have served these too.
    let stale = [&missed[..], &[read("2", 40, 45)]].concat();
    let stale: Vec<Entry> = stale.into_iter().map(|entry| Entry { key: "b".to_owned(), ..entry }).collect();
    assert_eq!(judge(&[&missed[..], &again, &stale].concat(), 0).lost, 0);
}

#[test]
fn a_write_is_not_lost_while_lag_or_its_replacement_explains_its_absence() {
    let nothing = |start| get("a", None, None, start, start + 2);
    let gap = [write("1", 0, 5), write("2", 20, 60), nothing(30), nothing(40), read("2", 70, 75)];
    let judgement = judge(&gap, 0);
    assert_eq!((judgement.verdict, judgement.lost), (Verdict::Violated, 0));

    // The second write takes 100 to show.
    let lagging =
        [write("1", 0, 5), write("2", 10, 20), read("1", 30, 35), read("2", 120, 125), write("3", 200, 210)];
    let lost =
        |last_read: u64| judge(&[&lagging[..], &[read("2", last_read, last_read + 5)]].concat(), 0).lost;
    assert_eq!([lost(300), lost(1_000)], [0, 1]);
}

#[test]
fn a_revision_that_goes_back_is_the_only_finding() {
    let writes = [put("a", "1", 1, 0, 5), put("a", "2", 5, 10, 15), put("a", "3", 3, 20, 25)];
    let judgement = judge(&[&writes[..], &[get("a", Some("3"), Some(3), 30, 35)]].concat(), 1_000);
    assert!(
        matches!(&judgement.findings[..], [only] if only.starts_with("revisions went back: 3")),
        "{judgement:?}"
    );
}

#[test]
fn a_history_without_a_success_is_undecided() {
    let unknown = Entry { outcome: Completion::Unknown, end: None, ..write("1", 0, 5) };
    let refused = Entry { outcome: Completion::Refused, value: None, ..read("", 10, 15) };
    assert_eq!(verdict(&[unknown, refused]), Verdict::Undecided);
}

#[test]
fn with_repeated_values_the_finding_names_the_first_operation_that_no_order_explains() {
    let mut entries: Vec<Entry> = (0..30).map(|n| write(&(n % 2).to_string(), n * 10, n * 10 + 5)).collect();
    entries.extend([read("0", 7_777, 7_780), write("0", 8_000, 8_005), read("1", 9_000, 9_005)]);
    let finding = &judge(&entries, 1_000_000).findings[0];
    assert!(finding.contains("no order explains the get of 0"), "{finding}");
    assert!(finding.contains("start 290") && finding.ends_with("start 7777, end 7780)"), "{finding}");
}
