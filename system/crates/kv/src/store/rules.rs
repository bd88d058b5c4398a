//! Tests of etcd's semantics for revisions, transactions, leases and compaction, on the state alone.

use super::*;
use crate::command::{
    Action, Alarm, Check, Compare, Delete, Operation, Order, Put, Range, Refusal, Relation, Revoke, SortBy,
    Step, Target, Txn,
};

fn apply(store: &mut Store, action: Action) -> CommandResult {
    tests::apply(store, &Command::from_action(action))
}

fn put(key: &'static str, value: &'static str) -> Put {
    Put { key: key.into(), value: value.into(), ..Put::default() }
}

fn range(key: &'static str, end: &'static str) -> Range {
    Range { key: key.into(), end: end.into(), ..Range::default() }
}

fn list(steps: impl IntoIterator<Item = Step>) -> Vec<Operation> {
    steps.into_iter().map(|step| Operation { step: Some(step) }).collect()
}

fn run(store: &mut Store, steps: impl IntoIterator<Item = Step>) -> CommandResult {
    apply(store, Action::Txn(Txn { success: list(steps), ..Txn::default() }))
}

fn keys(pairs: &[KeyValue]) -> Vec<&str> {
    pairs.iter().map(|pair| std::str::from_utf8(&pair.key).unwrap()).collect()
}

/// `a` to `d`; `b` was written twice and `c` removed and written again.
fn filled() -> Store {
    let mut store = Store::default();
    for (key, value) in [("a", "4"), ("b", "1"), ("c", "2"), ("d", "3"), ("b", "1")] {
        run(&mut store, [Step::Put(put(key, value))]);
    }
    run(&mut store, [Step::Delete(Delete { key: "c".into(), ..Delete::default() })]);
    run(&mut store, [Step::Put(put("c", "2"))]);
    store
}

#[test]
fn a_transaction_has_one_revision_and_reads_what_it_wrote() {
    let mut store = filled();
    let all = || Step::Range(range("a", "z"));
    let delete = Step::Delete(Delete { key: "a".into(), end: "c".into(), prev_kv: true });
    let new = Step::Put(Put { prev_kv: true, ..put("e", "5") });
    let old = Step::Put(Put { prev_kv: true, ..put("d", "6") });
    let answer = run(&mut store, [all(), delete, new, old, all()]);
    assert_eq!(answer.revision, 9);
    let [before, deleted, new, old, after] = &answer.outcomes[..] else { panic!("{answer:?}") };
    assert_eq!((keys(&before.pairs), before.count), (vec!["a", "b", "c", "d"], 4));
    assert_eq!((deleted.deleted, keys(&deleted.pairs)), (2, vec!["a", "b"]));
    assert_eq!((new.version, new.pairs.len()), (1, 0));
    assert_eq!((old.version, &old.pairs[0].value[..], old.pairs[0].mod_revision), (2, &b"3"[..], 5));
    assert_eq!(keys(&after.pairs), ["c", "d", "e"]);
    assert!(after.pairs[1..].iter().all(|pair| pair.mod_revision == 9));
    // Reads alone make no revision.
    assert_eq!(run(&mut store, [all()]).revision, 9);
}

#[test]
fn nested_compares_are_judged_before_anything_is_written() {
    let mut store = Store::default();
    let absent = Compare { key: "a".into(), ..Compare::default() };
    let inner = Txn {
        compares: vec![absent],
        success: list([Step::Put(put("b", "absent"))]),
        failure: list([Step::Put(put("b", "there"))]),
    };
    let answer = run(&mut store, [Step::Put(put("a", "1")), Step::Txn(inner)]);
    let branch = answer.outcomes[1].branch.as_ref().unwrap();
    assert!(branch.succeeded);
    assert_eq!((branch.outcomes[0].version, answer.revision), (1, 2));
    assert_eq!(store.get(&"b".into()).unwrap().value, "absent");
}

#[test]
fn a_failed_step_rolls_the_transaction_back() {
    let mut store = filled();
    apply(&mut store, Action::Compact(Compact { revision: 4, ..Compact::default() }));
    let cases = [
        (Step::Range(Range { revision: 3, ..range("a", "") }), Refusal::Compacted),
        (Step::Range(Range { revision: 9, ..range("a", "") }), Refusal::Future),
        (Step::Put(Put { lease: 5, ..put("x", "1") }), Refusal::LeaseNotFound),
        (Step::Put(Put { ignore_value: true, ..put("x", "") }), Refusal::KeyNotFound),
        (Step::Put(Put { ignore_value: true, ..put("a", "1") }), Refusal::Malformed),
        (Step::Range(range("", "")), Refusal::Malformed),
    ];
    for (step, refusal) in cases {
        let inner = Txn { success: list([step]), ..Txn::default() };
        let answer = run(&mut store, [Step::Put(put("a", "new")), Step::Txn(inner)]);
        assert_eq!((answer.refusal(), answer.revision), (refusal, 8));
        assert_eq!(store.get(&"a".into()).unwrap().value, "4");
    }
}

#[test]
fn ranges_filter_then_sort_then_cut() {
    let store = filled();
    let find = |range: Range| {
        let found = store.find(&range).unwrap();
        (keys(&found.pairs).join(""), found.more, found.count)
    };
    let all = || range("a", "\0");
    assert_eq!(find(all()), ("abcd".into(), false, 4));
    assert_eq!(find(Range { limit: 2, ..all() }), ("ab".into(), true, 4));
    assert_eq!(find(Range { limit: 4, ..all() }), ("abcd".into(), false, 4));
    assert_eq!(find(Range { limit: 1, order: Order::Descend.into(), ..all() }), ("d".into(), true, 4));
    let by = |sort_by: SortBy| Range { sort_by: sort_by.into(), ..all() };
    assert_eq!(find(by(SortBy::Value)).0, "bcda");
    assert_eq!(find(by(SortBy::Version)).0, "acdb");
    assert_eq!(find(by(SortBy::Create)).0, "abdc");
    assert_eq!(find(Range { order: Order::Descend.into(), ..by(SortBy::Mod) }).0, "cbda");
    assert_eq!(find(Range { min_mod_revision: 5, max_create_revision: 5, ..all() }), ("bd".into(), false, 4));
    assert_eq!(find(Range { revision: 7, ..all() }).0, "abd");
    assert_eq!(find(Range { count_only: true, limit: 1, ..all() }), (String::new(), false, 4));
    assert_eq!(find(range("c", "a")), (String::new(), false, 0));
    let only = store.find(&Range { keys_only: true, ..range("a", "") }).unwrap();
    assert_eq!((&only.pairs[0].value[..], only.pairs[0].version), (&b""[..], 1));
}

#[test]
fn compares_see_ranges_leases_and_absent_keys_as_etcd_does() {
    let mut store = filled();
    apply(&mut store, Action::Grant(Grant { id: 3, ttl: 1 }));
    run(&mut store, [Step::Put(Put { lease: 3, ..put("a", "1") })]);
    let holds = |key: &'static str, end: &'static str, target: Target, relation: Relation, number| {
        let (key, end) = (key.into(), end.into());
        let compare = Compare {
            key,
            end,
            target: target.into(),
            relation: relation.into(),
            number,
            value: Bytes::new(),
        };
        let txn = Txn { compares: vec![compare], ..Txn::default() };
        apply(&mut store.clone(), Action::Txn(txn)).succeeded
    };
    assert!(holds("a", "", Target::Lease, Relation::Equal, 3));
    assert!(holds("b", "\0", Target::Lease, Relation::Equal, 0));
    assert!(!holds("a", "\0", Target::Lease, Relation::Equal, 0));
    assert!(holds("a", "e", Target::Create, Relation::Greater, 1));
    assert!(!holds("a", "e", Target::Create, Relation::Greater, 2));
    assert!(holds("x", "z", Target::Version, Relation::Equal, 0));
    assert!(!holds("x", "", Target::Value, Relation::NotEqual, 0));
    assert!(!holds("x", "z", Target::Value, Relation::NotEqual, 0));
}

#[test]
fn revoking_a_lease_deletes_its_keys_at_one_revision() {
    let mut store = filled();
    let grant = |id| Action::Grant(Grant { id, ttl: 10 });
    assert_eq!(apply(&mut store, grant(1)).revision, 8);
    assert_eq!(apply(&mut store, grant(1)).refusal(), Refusal::LeaseExists);
    apply(&mut store, grant(2));
    let attach = |key, lease| Step::Put(Put { lease, ..put(key, "x") });
    run(&mut store, [attach("d", 1), attach("a", 1), attach("b", 1), attach("c", 1)]);
    // Moved, let go of, kept with another value, removed.
    run(&mut store, [attach("b", 2)]);
    run(&mut store, [attach("c", 0)]);
    run(&mut store, [Step::Put(Put { ignore_lease: true, ..put("d", "y") })]);
    assert_eq!(store.lease(1).unwrap().keys().collect::<Vec<_>>(), ["a", "d"]);
    assert_eq!(store.get(&"d".into()).unwrap().lease, 1);
    let revoked = apply(&mut store, Action::Revoke(Revoke { id: 1 }));
    assert_eq!((revoked.revision, revoked.outcomes[0].deleted), (13, 2));
    assert_eq!(keys(&store.find(&range("a", "\0")).unwrap().pairs), ["b", "c"]);
    assert_eq!(apply(&mut store, Action::Revoke(Revoke { id: 1 })).refusal(), Refusal::LeaseNotFound);
    run(&mut store, [Step::Delete(Delete { key: "b".into(), ..Delete::default() })]);
    assert_eq!(apply(&mut store, Action::Revoke(Revoke { id: 2 })).revision, 14);
    assert_eq!(store.leases().count(), 0);
}

#[test]
fn a_deletion_at_the_compacted_revision_is_kept_for_watchers() {
    let mut store = filled();
    let compact = |revision| Action::Compact(Compact { revision, watchable: true });
    apply(&mut store, compact(7));
    let history = |store: &Store| {
        store.keys.get(&Bytes::from("c")).unwrap().iter().map(|v| v.mod_revision).collect::<Vec<_>>()
    };
    assert_eq!(history(&store), [7, 8]);
    assert_eq!(store.changes.front(), Some(&(7, "c".into())));
    apply(&mut store, compact(8));
    assert_eq!(history(&store), [8]);
}

#[test]
fn only_a_hash_mismatch_raises_the_corruption_alarm() {
    let mut store = filled();
    let check = |number, format, hash| Action::Check(Check { number, format, hash });
    apply(&mut store, check(0, 0, 0));
    // Neither a hash of another format nor a late answer raises the alarm.
    for answer in
        [check(1, 2, 7), check(1, 2, 7), check(1, 3, 8), check(0, 0, 0), check(1, 2, 9), check(2, 2, 5)]
    {
        apply(&mut store, answer);
    }
    assert_eq!((store.checks(), store.is_corrupt()), ((2, 1), false));
    apply(&mut store, check(2, 2, 7));
    assert!(store.is_corrupt());
    let write = || Action::Txn(Txn { success: list([Step::Put(put("a", "1"))]), ..Txn::default() });
    assert_eq!(apply(&mut store, write()).refusal(), Refusal::Corrupt);
    apply(&mut store, check(0, 0, 0));
    assert!(store.is_corrupt(), "only clearing it clears it");
    apply(&mut store, Action::Alarm(Alarm { no_space: false }));
    assert_eq!(apply(&mut store, write()).refusal(), Refusal::None);
}
