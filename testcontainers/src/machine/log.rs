//! The log file of a server or service: its bound, and its end for error messages.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::request::LogTail;

/// How many lines an error quotes.
const TAIL_LINES: usize = 20;
/// Bytes read from the end of the file.
const TAIL_BYTES: u64 = 64 * 1024;
/// Longer lines are cut, so that one cannot fill the terminal.
const LINE_CHARS: usize = 400;

/// How many logs a failed test shows.
const SHOWN_LOGS: usize = 12;

/// A longer log loses its middle.
const BYTES_MAX: u64 = 16 << 20;
/// How much of its start stays then, and of its end.
pub(crate) const KEPT_BYTES: u64 = 4 << 20;
const CUT: &[u8] = b"\n[queuebench cut the middle out of this log]\n";

/// Cuts the middle out of a log that has grown too long. Its writers must have opened it to append.
///
/// A server writes straight to the file, since a pipe would stall it whenever this process is slow. The price is that
/// a line written during the cut can be lost.
pub(crate) fn bound(path: &Path) {
    let cut = || {
        let mut file = File::options().read(true).write(true).open(path)?;
        let length = file.metadata()?.len();
        if length > BYTES_MAX {
            let mut end = CUT.to_vec();
            file.seek(SeekFrom::Start(length - KEPT_BYTES))?;
            (&file).take(2 * KEPT_BYTES).read_to_end(&mut end)?;
            // Shorten it first, so that new lines land behind the place of the old ones.
            file.set_len(KEPT_BYTES + end.len() as u64)?;
            file.write_all_at(&end, KEPT_BYTES)?;
        }
        std::io::Result::Ok(())
    };
    if let Err(error) = cut() {
        tracing::debug!(%error, file = %path.display(), "the log cannot be shortened");
    }
}

/// The last lines of the file at `path`; none if it cannot be read. `kept` says whether the file outlives the error.
pub(crate) fn tail(path: &Path, kept: bool) -> LogTail {
    LogTail { lines: tail_of(&end_of(path).unwrap_or_default()), path: kept.then(|| path.to_owned()) }
}

/// Prints the last lines of the log at `path`, or of the logs below that folder.
#[expect(clippy::print_stderr, reason = "the test harness captures this with the test's other output")]
pub fn show_logs(path: &Path) {
    eprint!("{}", last_lines_below(path));
}

/// The same, but only while a test fails. Call it from a `Drop`, before the logs are removed.
pub fn show_logs_if_panicking(path: &Path) {
    if std::thread::panicking() {
        show_logs(path);
    }
}

/// Quotes the logs that were written last, each under its path.
fn last_lines_below(path: &Path) -> String {
    let mut logs = logs_below(path);
    logs.sort_by_cached_key(|log| log.metadata().and_then(|metadata| metadata.modified()).ok());
    let mut text = String::new();
    for log in &logs[logs.len().saturating_sub(SHOWN_LOGS)..] {
        text.push_str(&format!("--- the last lines of {}\n", log.display()));
        for line in tail(log, true).lines {
            text.push_str(&line.replace(char::is_control, " "));
            text.push('\n');
        }
    }
    text
}

/// It follows no link, since `latest` would show a run's logs twice.
fn logs_below(path: &Path) -> Vec<PathBuf> {
    let Ok(metadata) = path.symlink_metadata() else { return Vec::new() };
    if metadata.is_dir() {
        let entries = path.read_dir().into_iter().flatten().flatten();
        entries.flat_map(|entry| logs_below(&entry.path())).collect()
    } else if metadata.is_file() && metadata.len() > 0 && path.extension().is_some_and(|end| end == "log") {
        vec![path.to_owned()]
    } else {
        Vec::new()
    }
}

/// The end of the file.
pub(crate) fn end_of(path: &Path) -> std::io::Result<String> {
    end_since(path, 0)
}

/// The same, but nothing before the byte `from`, unless the log was cut below that.
pub(crate) fn end_since(path: &Path, from: u64) -> std::io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    let from = if from <= length { from } else { 0 };
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES).max(from)))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The last lines of `text` that are not blank.
pub(crate) fn tail_of(text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..]
        .iter()
        .map(|line| line.trim_end().chars().take(LINE_CHARS).collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_twenty_lines_are_quoted_and_cut() {
        let text: String = (0..100).map(|n| format!("line {n}\n\n")).collect();
        let lines = tail_of(&text);
        assert_eq!(lines.len(), 20);
        assert_eq!(lines[0], "line 80");
        assert_eq!(lines[19], "line 99");
        assert_eq!(tail_of(&"x".repeat(5000))[0].len(), LINE_CHARS);
    }

    #[test]
    fn each_log_below_a_folder_is_quoted_once() {
        let dir = tempfile::tempdir().unwrap();
        let logs = dir.path().join("run/logs");
        std::fs::create_dir_all(&logs).unwrap();
        std::fs::write(logs.join("nats.log"), "ready\nno \x1b[1mspace\n").unwrap();
        std::fs::write(logs.join("empty.log"), "").unwrap();
        std::fs::write(dir.path().join("run/result.json"), "{}").unwrap();
        std::os::unix::fs::symlink("run", dir.path().join("latest")).unwrap();
        let wanted = format!("--- the last lines of {}/nats.log\nready\nno  [1mspace\n", logs.display());
        assert_eq!(last_lines_below(dir.path()), wanted);
        assert_eq!(last_lines_below(&logs.join("nats.log")), wanted);
    }

    #[test]
    fn a_file_larger_than_the_window_gives_its_end() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        std::fs::write(&path, format!("{}\nthe end\n", "y".repeat(200_000))).unwrap();
        assert_eq!(tail(&path, true).lines.last().unwrap(), "the end");
        assert!(tail(&dir.path().join("absent"), false).lines.is_empty());
    }
}
