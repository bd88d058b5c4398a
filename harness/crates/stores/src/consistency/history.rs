//! A recorded history: one JSON object a line, one line an operation.

use std::fmt;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::path::Path;

use queuebench_os::text;
use serde::{Deserialize, Serialize};

/// `verify` holds a whole history in memory.
const BYTES_MAX: u64 = 16 << 30;
/// The longest line of a history. A file without line breaks would otherwise fill the memory.
const LINE_BYTES_MAX: usize = 64 << 20;

/// What a trial records for a value that none of its clients wrote.
pub(crate) const FOREIGN_VALUE: &str = "foreign";

/// The kind of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Sets the key to `argument`.
    Put,
    /// A linearizable read; `value` is what it saw. A range read is one such entry for each key that it covers.
    Get,
    /// A serializable read, which may be stale.
    GetStale,
    /// Sets the key to `argument` if it holds `expected`.
    Cas,
    /// Removes the key.
    Delete,
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Completion {
    /// Done.
    Ok,
    /// A compare-and-set that found something else than `expected`, and did nothing.
    Conflict,
    /// Certainly not done.
    Refused,
    /// May have been done at any time after `start`, or never.
    Unknown,
}

impl Completion {
    /// Whether the store gave no valid response.
    pub(crate) fn has_failed(self) -> bool {
        matches!(self, Self::Refused | Self::Unknown)
    }
}

/// One operation of one sequential process. A key whose values are each written once is checked fastest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// The process. It does one operation at a time, or reads several keys at once.
    pub process: u64,
    /// The kind of operation.
    pub operation: Kind,
    /// The key.
    pub key: String,
    /// The value written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub argument: Option<String>,
    /// Compare-and-set: the value that must be there; absent for "no such key".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
    /// How it ended.
    #[serde(rename = "result")]
    pub outcome: Completion,
    /// What a read saw; absent for "no such key".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The revision that a write made, or that of the value a read saw.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// When it began: nanoseconds on the machine's monotonic clock.
    pub start: u64,
    /// When its response arrived; absent for an unknown outcome.
    #[serde(default)]
    pub end: Option<u64>,
}

/// Writes a history.
///
/// # Errors
/// When the file cannot be written.
pub fn write<'a>(path: &Path, entries: impl IntoIterator<Item = &'a Entry>) -> io::Result<()> {
    let mut out = BufWriter::new(File::create(path)?);
    append(&mut out, entries)?;
    out.flush()
}

/// Adds operations to a history's file.
pub(crate) fn append<'a>(
    out: &mut BufWriter<File>,
    entries: impl IntoIterator<Item = &'a Entry>,
) -> io::Result<()> {
    for entry in entries {
        serde_json::to_writer(&mut *out, entry)?;
        out.write_all(b"\n")?;
    }
    Ok(())
}

/// Why a file is not a valid history.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// It cannot be read.
    #[error("cannot read it: {0}")]
    Read(#[from] io::Error),
    /// The file has no operations.
    #[error("it has no operation")]
    Empty,
    /// A line is not a valid operation.
    #[error("line {line} is not a valid operation: {reason}")]
    Line {
        /// The line number, from 1.
        line: usize,
        /// What is wrong with it, and in which field.
        reason: String,
    },
}

/// Reads a history.
///
/// # Errors
/// Names the invalid line and field.
pub fn read(path: &Path) -> Result<Vec<Entry>, HistoryError> {
    let mut entries = Vec::new();
    let mut file = BufReader::new(text::decoding(File::open(path)?, BYTES_MAX));
    let mut line = Vec::new();
    for index in 0.. {
        line.clear();
        if file.by_ref().take(LINE_BYTES_MAX as u64 + 1).read_until(b'\n', &mut line)? == 0 {
            break;
        }
        if line.len() > LINE_BYTES_MAX {
            let reason = format!("it is longer than {} MiB; want one operation a line", LINE_BYTES_MAX >> 20);
            return Err(HistoryError::Line { line: index + 1, reason });
        }
        // Where the files of several clients are joined, each one's byte order mark begins a line.
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line).trim_ascii_end();
        if line.is_empty() {
            continue;
        }
        if line.starts_with(b"[") {
            let reason = "it begins a JSON array; want one object a line".to_owned();
            return Err(HistoryError::Line { line: index + 1, reason });
        }
        let parsed = serde_json::from_slice::<Entry>(line).map_err(|error| without_line_number(&error));
        let entry = parsed.and_then(|entry| entry.check().map(|()| entry));
        entries.push(entry.map_err(|reason| HistoryError::Line { line: index + 1, reason })?);
    }
    if entries.is_empty() { Err(HistoryError::Empty) } else { Ok(entries) }
}

/// Drops the parser's line number from its message: it parses one line at a time, so that number is always 1.
fn without_line_number(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let place = format!(" at line {} column {}", error.line(), error.column());
    match text.strip_suffix(&place) {
        Some(what) => format!("{what} (column {})", error.column()),
        None => text,
    }
}

impl fmt::Display for Entry {
    /// Describes the operation, with the times that identify it in its file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "nothing".to_owned());
        match self.operation {
            Kind::Put => write!(f, "put of {}", value(&self.argument))?,
            Kind::Get => write!(f, "get of {}", value(&self.value))?,
            Kind::GetStale => write!(f, "serializable get of {}", value(&self.value))?,
            Kind::Cas => write!(f, "cas from {} to {}", value(&self.expected), value(&self.argument))?,
            Kind::Delete => f.write_str("delete")?,
        }
        match self.outcome {
            Completion::Ok => {}
            Completion::Conflict => f.write_str(", refused for another value")?,
            Completion::Refused => f.write_str(", refused")?,
            Completion::Unknown => f.write_str(", without an answer")?,
        }
        if let Some(revision) = self.revision {
            write!(f, " at revision {revision}")?;
        }
        write!(f, " (process {}, start {}", self.process, self.start)?;
        match self.end {
            Some(end) => write!(f, ", end {end})"),
            None => f.write_str(")"),
        }
    }
}

impl Entry {
    /// Checks the rules that deserialization does not.
    fn check(&self) -> Result<(), String> {
        let writes = matches!(self.operation, Kind::Put | Kind::Cas);
        let answered = matches!(self.outcome, Completion::Ok | Completion::Conflict);
        let rules = [
            (!writes || self.argument.is_some(), "`argument` is missing: it is the value that was written"),
            (
                self.operation != Kind::Get || self.argument.is_none() || self.value.is_some(),
                "a get has no `argument`: what it read is its `value`",
            ),
            (!answered || self.end.is_some(), "`end` is missing: only an unknown result has none"),
            (self.end.is_none_or(|end| end >= self.start), "`end` is before `start`"),
            (
                self.outcome != Completion::Conflict || self.operation == Kind::Cas,
                "`result` is conflict, which only a cas can have",
            ),
        ];
        rules.into_iter().find(|(kept, _)| !kept).map_or(Ok(()), |(_, rule)| Err(rule.to_owned()))
    }
}
