use super::*;
use crate::{
    disk::memory::{Fault, MemoryDisk},
    types::LeaderId,
};

const CONTENT: usize = 3 * CHUNK_BYTES / 2;

fn store(disk: &MemoryDisk) -> SnapshotStore {
    SnapshotStore::open(Arc::new(disk.clone()), "/snap".into()).unwrap()
}

fn last(index: u64) -> LogId {
    LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index }
}

fn write(store: &SnapshotStore, index: u64) -> SnapshotFile {
    let meta = SnapshotMeta { last_log_id: Some(last(index)), ..SnapshotMeta::default() };
    let mut writer = store.begin(&SnapshotHead { meta }).unwrap();
    writer.write_all(&content(index)).unwrap();
    writer.finish().unwrap()
}

fn content(index: u64) -> Vec<u8> {
    vec![u8::try_from(index).unwrap(); CONTENT]
}

fn read(file: &SnapshotFile) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    SnapshotReader::new(file)?.read_to_end(&mut content).map(|_| content)
}

fn bytes(file: &SnapshotFile) -> Vec<u8> {
    let mut bytes = vec![0; usize::try_from(file.bytes).unwrap()];
    file.file.read_at(&mut bytes, 0).unwrap();
    bytes
}

#[test]
fn a_damaged_file_is_refused_wherever_the_damage_is() {
    let disk = MemoryDisk::new();
    let file = write(&store(&disk), 5);
    assert_eq!(read(&file).unwrap(), content(5));
    let whole = bytes(&file);
    // Magic, head, first chunk, second chunk, closing mark.
    for at in [3, 30, 1000, CHUNK_BYTES + 1000, whole.len() - 3] {
        disk.corrupt(&file.path, at, whole[at] ^ 1);
        let error = read(&file).unwrap_err().to_string();
        assert!(error.starts_with("snapshot /snap/0000000000000005-"), "{error}");
        assert!(error.contains("is damaged at offset"), "{error}");
        disk.corrupt(&file.path, at, whole[at]);
    }
    assert_eq!(read(&file).unwrap(), content(5));
}

#[test]
fn a_transfer_completes_or_restarts_after_a_power_loss() {
    let sent = bytes(&write(&store(&MemoryDisk::new()), 9));
    for survives in [0, 1, u64::MAX] {
        let disk = MemoryDisk::new();
        write(&store(&disk), 5);
        let mut partial = store(&disk).partial(Some(&last(9)), sent.len() as u64).unwrap();
        partial.push(&sent[..CHUNK_BYTES]).unwrap();
        disk.fail_now(Fault::PowerLoss);
        partial.push(&sent[CHUNK_BYTES..]).unwrap_err();

        let disk = disk.after_power_loss(|bound| survives.min(bound - 1));
        let store = store(&disk);
        let (head, _) = store.newest().unwrap().unwrap();
        assert_eq!(head.meta.last_log_id, Some(last(5)), "a part of a snapshot does not count");
        // Unflushed data may survive only in part. `finish` detects that, and the whole snapshot is sent again.
        let received = (0..2).find_map(|_| {
            let mut partial = store.partial(Some(&last(9)), sent.len() as u64).unwrap();
            let have = usize::try_from(partial.have()).unwrap();
            partial.push(&sent[have..]).unwrap();
            partial.finish().ok()
        });
        assert_eq!(read(&received.unwrap()).unwrap(), content(9));
        assert_eq!(store.newest().unwrap().unwrap().0.meta.last_log_id, Some(last(9)));
    }
}

#[test]
fn a_received_snapshot_that_could_not_be_flushed_is_sent_again() {
    let sent = bytes(&write(&store(&MemoryDisk::new()), 9));
    let disk = MemoryDisk::new();
    let store = store(&disk);
    let receive = |failing: bool| {
        let mut partial = store.partial(Some(&last(9)), sent.len() as u64).unwrap();
        partial.push(&sent[usize::try_from(partial.have()).unwrap()..]).unwrap();
        if failing {
            disk.fail_now(Fault::InputOutput);
        }
        let finished = partial.finish();
        disk.resume();
        finished
    };
    receive(true).unwrap_err();
    receive(false).unwrap();
    let after = self::store(&disk.after_power_loss(|_| 0));
    assert_eq!(read(&after.newest().unwrap().unwrap().1).unwrap(), content(9));
}

#[test]
fn parts_of_another_snapshot_are_removed() {
    let disk = MemoryDisk::new();
    let store = store(&disk);
    store.partial(Some(&last(3)), 100).unwrap().push(&[1; 50]).unwrap();
    assert_eq!(store.partial(Some(&last(3)), 100).unwrap().have(), 50);
    assert_eq!(store.partial(Some(&last(4)), 100).unwrap().have(), 0);
    assert_eq!(store.partial(Some(&last(3)), 100).unwrap().have(), 0);
}
