//! The application's data on one node: values with versions, and a log of them on disk.
//!
//! The highest version wins, so copies can be merged repeatedly and in any order. A record is written but not synced
//! before it is acknowledged: it survives a process crash, but not a machine crash.

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, BufRead, BufReader, Write},
    path::Path,
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// A versioned value, or a tombstone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) version: u64,
    pub(crate) value: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Line {
    key: String,
    #[serde(flatten)]
    record: Record,
}

#[derive(Debug)]
struct Inner {
    records: BTreeMap<String, Record>,
    log: File,
}

#[derive(Debug)]
pub(crate) struct Store(Mutex<Inner>);

/// The default version of a write: the current time, so that a later write wins.
pub(crate) fn now() -> u64 {
    u64::try_from(jiff::Timestamp::now().as_microsecond()).unwrap_or(0)
}

impl Store {
    /// Opens the store in a directory. Skips lines truncated by a crash.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let path = directory.join("kv.jsonl");
        let mut records = BTreeMap::new();
        if let Ok(file) = File::open(&path) {
            for line in BufReader::new(file).lines() {
                if let Ok(line) = serde_json::from_str::<Line>(&line?) {
                    merge(&mut records, &line.key, &line.record);
                }
            }
        }
        let mut log = OpenOptions::new().create(true).append(true).open(&path)?;
        // Terminate a truncated last line, so that it does not corrupt the next record.
        log.write_all(b"\n")?;
        Ok(Self(Mutex::new(Inner { records, log })))
    }

    /// Stores a record if it is newer than the stored one.
    pub(crate) fn put(&self, key: &str, record: &Record) -> io::Result<()> {
        let mut inner = self.0.lock();
        if merge(&mut inner.records, key, record) {
            let line = Line { key: key.to_owned(), record: record.clone() };
            let mut bytes = serde_json::to_vec(&line)?;
            bytes.push(b'\n');
            inner.log.write_all(&bytes)?;
        }
        Ok(())
    }

    pub(crate) fn get(&self, key: &str) -> Option<Record> {
        self.0.lock().records.get(key).cloned()
    }

    /// All records whose key matches the predicate.
    pub(crate) fn select(&self, fits: impl Fn(&str) -> bool) -> Vec<(String, Record)> {
        let inner = self.0.lock();
        let records = inner.records.iter().filter(|(key, _)| fits(key));
        records.map(|(key, record)| (key.clone(), record.clone())).collect()
    }

    /// How many keys have a value.
    pub(crate) fn len(&self) -> usize {
        self.0.lock().records.values().filter(|record| record.value.is_some()).count()
    }
}

fn merge(records: &mut BTreeMap<String, Record>, key: &str, record: &Record) -> bool {
    let newer = records.get(key).is_none_or(|old| old.version < record.version);
    if newer {
        records.insert(key.to_owned(), record.clone());
    }
    newer
}
