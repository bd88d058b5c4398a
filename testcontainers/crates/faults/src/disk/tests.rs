//! Tests the mounted file system, through the kernel, against a model that keeps full copies.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt as _;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use tempfile::TempDir;

use super::*;

struct Fixture {
    mount: Mount,
    at: TempDir,
    _backing: TempDir,
}

fn fixture() -> Fixture {
    let (backing, at) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mount = Mount::new(backing.path(), at.path()).unwrap();
    Fixture { mount, at, _backing: backing }
}

fn open(path: &Path) -> File {
    File::options().write(true).create(true).truncate(false).open(path).unwrap()
}

#[derive(Clone, Debug)]
enum Step {
    Write(u8, usize, usize, u8),
    Truncate(u8, usize),
    Flush(u8),
    Rename(u8, u8),
    Remove(u8),
    FlushDirectory,
    Cut,
}

fn step() -> impl Strategy<Value = Step> {
    let (file, size) = (|| 0..3_u8, || 1..3_000_usize);
    prop_oneof![
        4 => (file(), size(), size(), any::<u8>()).prop_map(|(file, at, size, byte)| Step::Write(file, at, size, byte)),
        1 => (file(), size()).prop_map(|(file, size)| Step::Truncate(file, size)),
        2 => file().prop_map(Step::Flush),
        1 => (file(), file()).prop_map(|(from, to)| Step::Rename(from, to)),
        1 => file().prop_map(Step::Remove),
        1 => Just(Step::FlushDirectory),
        2 => Just(Step::Cut),
    ]
}

#[derive(Clone, Default)]
struct Model {
    names: BTreeMap<u8, usize>,
    contents: BTreeMap<usize, Vec<u8>>,
}

#[test]
#[ignore = "needs FUSE"]
fn a_power_cut_leaves_exactly_what_was_flushed() {
    let Fixture { mount, at, .. } = &fixture();
    let mut runner = TestRunner::new(Config {
        cases: 64,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..Config::default()
    });
    let case = |steps: Vec<Step>| {
        let directory = tempfile::tempdir_in(at).unwrap();
        mount.disk.sync();
        let path = |file: u8| directory.path().join(file.to_string());
        let (mut now, mut durable) = (Model::default(), Model::default());
        for (number, step) in steps.into_iter().enumerate() {
            let mut id = |file| *now.names.entry(file).or_insert(number);
            match step {
                Step::Write(file, at, size, byte) => {
                    open(&path(file)).write_all_at(&vec![byte; size], at as u64).unwrap();
                    let content = now.contents.entry(id(file)).or_default();
                    content.resize(content.len().max(at + size), 0);
                    content[at..at + size].fill(byte);
                }
                Step::Truncate(file, size) => {
                    open(&path(file)).set_len(size as u64).unwrap();
                    now.contents.entry(id(file)).or_default().resize(size, 0);
                }
                Step::Flush(file) => {
                    open(&path(file)).sync_all().unwrap();
                    durable.contents.insert(id(file), now.contents.entry(id(file)).or_default().clone());
                    durable.names = now.names.clone();
                }
                Step::Rename(from, to) => {
                    prop_assert_eq!(fs::rename(path(from), path(to)).is_ok(), now.names.contains_key(&from));
                    if let Some(id) = now.names.remove(&from)
                        && now.names.insert(to, id).is_some()
                    {
                        durable.contents.insert(id, now.contents.entry(id).or_default().clone());
                    }
                }
                Step::Remove(file) => {
                    prop_assert_eq!(fs::remove_file(path(file)).is_ok(), now.names.remove(&file).is_some())
                }
                Step::FlushDirectory => {
                    File::open(&directory).unwrap().sync_all().unwrap();
                    durable.names = now.names.clone();
                }
                Step::Cut => {
                    mount.disk.cut_power(None).unwrap();
                    now = durable.clone();
                }
            }
            prop_assert_eq!(fs::read_dir(&directory).unwrap().count(), now.names.len());
            for (file, id) in &now.names {
                prop_assert_eq!(&fs::read(path(*file)).unwrap(), now.contents.entry(*id).or_default());
            }
        }
        Ok(())
    };
    runner.run(&prop::collection::vec(step(), 1..40), case).unwrap();
}

#[test]
#[ignore = "needs FUSE"]
fn a_torn_cut_keeps_what_was_flushed_and_whole_sectors_of_the_rest() {
    let Fixture { mount, at, .. } = &fixture();
    let path = at.path().join("log");
    fs::write(&path, [1; 700]).unwrap();
    mount.disk.sync();
    open(&path).write_all_at(&vec![2; 100_000], 700).unwrap();
    mount.disk.cut_power(Some(7)).unwrap();
    let left = fs::read(&path).unwrap();
    assert!(left.len() > 700 && left.len() < 100_700 && left.len().is_multiple_of(512), "{}", left.len());
    assert!(left[..700] == [1; 700] && left[700..].iter().all(|byte| *byte == 2));
}

#[test]
#[ignore = "needs FUSE"]
fn a_torn_cut_never_puts_truncated_bytes_among_later_appends() {
    let Fixture { mount, at, .. } = &fixture();
    let path = at.path().join("log");
    let appended = [vec![1; 700], vec![2; 9_000]].concat();
    let was_undone = |seed: &u64| {
        fs::write(&path, [1; 5_000]).unwrap();
        mount.disk.sync();
        open(&path).set_len(700).unwrap();
        open(&path).write_all_at(&appended[700..], 700).unwrap();
        mount.disk.cut_power(Some(*seed)).unwrap();
        let left = fs::read(&path).unwrap();
        assert!(left == [1; 5_000] || left.len() >= 700 && appended.starts_with(&left), "seed {seed}");
        left == [1; 5_000]
    };
    assert!((1..32).contains(&(0..32).filter(was_undone).count()));
}

#[test]
#[ignore = "needs FUSE"]
fn each_fault_reaches_the_writer_and_ends() {
    let Fixture { mount: Mount { disk, .. }, at, .. } = &fixture();
    let file = open(&at.path().join("log"));
    file.write_all_at(b"a", 0).unwrap();

    disk.inject(DiskFault::Full);
    file.write_all_at(b"b", 0).unwrap();
    assert_eq!(file.write_all_at(b"c", 1).unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert_eq!(disk.heal(), 2);

    disk.inject(DiskFault::Failing);
    assert_eq!(file.sync_all().unwrap_err().raw_os_error(), Some(rustix::io::Errno::IO.raw_os_error()));

    let (delay, begin) = (Duration::from_millis(50), std::time::Instant::now());
    disk.inject(DiskFault::Slow(delay));
    file.sync_all().unwrap();
    assert!(begin.elapsed() >= delay);

    disk.inject(DiskFault::Stalled);
    let writer = std::thread::spawn(move || file.write_all_at(b"c", 1));
    while disk.fault.lock().1 == 0 {
        std::thread::yield_now();
    }
    assert!(!writer.is_finished());
    disk.heal();
    writer.join().unwrap().unwrap();
}
