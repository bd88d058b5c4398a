use prost::Message as _;

use super::*;
use crate::command::{Action, Command, CommandResult, Compact, Grant, Operation, Put, Refusal, Step, Txn};

/// A store with two versions each of `a` and `b`, the last of `b` its deletion, and one remembered answer, as it
/// was written before there were leases.
const FORMAT_1: &str = "\
    010000000000000005000000000000000000000000000000000000000000000007040000000000000200000000000000010000000000\
    000061020000000000000002000000000000000200000000000000010000000000000001010000000000000031030000000000000002\
    000000000000000200000000000000010100000000000000320100000000000000620200000000000000040000000000000004000000\
    000000000100000000000000010100000000000000780500000000000000000000000000000000000000000000000004000000000000\
    000200000000000000010000000000000061030000000000000001000000000000006104000000000000000100000000000000620500\
    000000000000010000000000000062010000000000000001000000000000007808000000000000000802100122020801";
/// From a log of the same time: id `y`; if the last change of `a` was at 3, `c` = 3 and `[a, b)` is removed.
const OLD_COMMAND: &str = "0a0179121d0a070a01611002200312080a060a0163120133120812060a0161120162";

fn bytes(digits: &str) -> Bytes {
    hex::decode(digits).unwrap().into()
}

fn apply(store: &mut Store, command: &Command) -> CommandResult {
    CommandResult::decode(store.apply(command.encode_bytes())).unwrap()
}

fn copy(store: &Store) -> Store {
    read(&mut &written(store)[..]).unwrap()
}

fn written(store: &Store) -> Vec<u8> {
    let mut written = Vec::new();
    write(store, &mut written).unwrap();
    written
}

#[test]
fn data_of_older_versions_is_read_and_applied() {
    let mut store = read(&mut &bytes(FORMAT_1)[..]).unwrap();
    let at = |store: &Store, revision| {
        let pairs = store.range(&"a".into(), &Bytes::from_static(&[0]), revision, 0).unwrap();
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        pairs.iter().map(|pair| text(&pair.key) + &text(&pair.value)).collect::<Vec<_>>()
    };
    assert_eq!(store.revision(), 5);
    assert_eq!(at(&store, 4), ["a2", "bx"]);
    assert_eq!(at(&store, 5), ["a2"]);
    let repeated = Command::put("a", "9").with_request_id("x");
    assert_eq!(apply(&mut store, &repeated).revision, 2);

    let answer = CommandResult::decode(store.apply(bytes(OLD_COMMAND))).unwrap();
    assert!(answer.succeeded);
    assert_eq!((answer.revision, answer.outcomes[0].version, answer.outcomes[1].deleted), (6, 1, 1));
    assert_eq!(at(&store, 0), ["c3"]);
    // From here on it is written in the current format, without loss.
    assert_eq!(written(&copy(&store)), written(&store));
    let compact = Command::from_action(Action::Compact(Compact { revision: 6, ..Compact::default() }));
    assert_eq!(apply(&mut store, &compact).refusal(), Refusal::None);
    assert_eq!((store.keys(), store.bytes()), (1, 258));
}

#[test]
fn cached_results_of_an_older_version_do_not_change_the_hash() {
    let put = Command::put("a", "1").with_request_id("x");
    let (mut old, mut new) = (Store::default(), Store::default());
    // It had no checksums.
    old.apply(put.encode_to_vec().into());
    apply(&mut new, &put);
    assert_ne!(written(&old), written(&new));
    assert_eq!(hash(&old), hash(&new));
    apply(&mut new, &Command::put("a", "1"));
    assert_ne!(hash(&old), hash(&new));
}

#[test]
fn leases_and_their_keys_round_trip() {
    let mut store = Store::default();
    apply(&mut store, &Command::from_action(Action::Grant(Grant { id: 7, ttl: 60 })));
    let put = |key: &'static str, lease| {
        let put = Step::Put(Put { key: key.into(), lease, ..Put::default() });
        Command::txn(Txn { success: vec![Operation { step: Some(put) }], ..Txn::default() })
    };
    for (key, lease) in [("a", 7), ("b", 7), ("c", 0), ("b", 0)] {
        apply(&mut store, &put(key, lease));
    }
    let copy = copy(&store);
    let lease = copy.lease(7).unwrap();
    assert_eq!((lease.ttl, lease.keys().collect::<Vec<_>>()), (60, vec![&Bytes::from("a")]));
    assert_eq!(written(&copy), written(&store));
}

#[test]
fn an_unknown_format_and_every_truncation_are_refused() {
    let whole = bytes(FORMAT_1);
    for length in 0..whole.len() {
        read(&mut &whole[..length]).unwrap_err();
    }
    let later = [&9u64.to_le_bytes()[..], &whole[8..]].concat();
    let error = read(&mut &later[..]).unwrap_err().to_string();
    assert_eq!(error, "the snapshot has format 9; known are 1 to 2");
}
