//! Keeps what a program prints: one bounded file for each producer and worker of a trial.

use std::collections::{HashMap, VecDeque};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

/// A file has so many of the first bytes, and as many of the last.
const KEPT_BYTES: usize = 128 * 1024;

/// The logs of one trial. Dropping it completes their files.
pub(super) struct Logs {
    folder: Option<PathBuf>,
    by_name: Mutex<HashMap<String, Arc<Mutex<Log>>>>,
}

impl Logs {
    /// Without a folder, nothing is written.
    pub(super) fn new(folder: Option<PathBuf>) -> Self {
        Self { folder, by_name: Mutex::default() }
    }

    /// All starts of one worker share a log.
    pub(super) fn named(&self, name: String) -> Arc<Mutex<Log>> {
        let path = self.folder.as_ref().map(|folder| folder.join(format!("{name}.log")));
        let mut by_name = self.by_name.lock();
        let log = by_name.entry(name).or_insert_with(|| Arc::new(Mutex::new(Log { path, ..Log::default() })));
        Arc::clone(log)
    }
}

impl Drop for Logs {
    fn drop(&mut self) {
        for log in self.by_name.lock().values() {
            log.lock().complete();
        }
    }
}

/// The beginning goes to the file at once. The end stays in memory until the trial is over. A log that cannot be written
/// does not fail the trial.
#[derive(Default)]
pub(super) struct Log {
    path: Option<PathBuf>,
    file: Option<File>,
    written: usize,
    left_out: usize,
    end: VecDeque<u8>,
}

impl Log {
    pub(super) fn append(&mut self, bytes: &[u8]) {
        let (beginning, rest) = bytes.split_at(bytes.len().min(KEPT_BYTES - self.written));
        self.written += beginning.len();
        let _ = self.write(beginning);
        self.end.extend(rest);
        let excess = self.end.len().saturating_sub(KEPT_BYTES);
        self.end.drain(..excess);
        self.left_out += excess;
    }

    fn complete(&mut self) {
        if self.left_out > 0 {
            let _ = self.write(format!("\n[queuebench] {} bytes left out\n", self.left_out).as_bytes());
        }
        let end = Vec::from(std::mem::take(&mut self.end));
        let _ = self.write(&end);
    }

    /// A program that prints nothing leaves no file.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(path) = self.path.take_if(|_| !bytes.is_empty()) {
            path.parent().map(fs::create_dir_all).transpose()?;
            self.file = Some(File::create(path)?);
        }
        self.file.as_mut().map_or(Ok(()), |file| file.write_all(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_output_keeps_its_beginning_and_its_end() {
        let folder = tempfile::tempdir().unwrap();
        let logs = Logs::new(Some(folder.path().join("trial")));
        logs.named("silent".to_owned());
        for text in ["first", &"x".repeat(3 * KEPT_BYTES), "last"] {
            logs.named("worker-1".to_owned()).lock().append(text.as_bytes());
        }
        drop(logs);
        let text = fs::read_to_string(folder.path().join("trial/worker-1.log")).unwrap();
        assert_eq!(text.replace('x', ""), "first\n[queuebench] 131081 bytes left out\nlast");
        assert!(text.len() < 2 * KEPT_BYTES + 50 && !folder.path().join("trial/silent.log").exists());
    }
}
