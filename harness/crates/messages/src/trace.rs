//! Recorded traces: records with a timestamp, a key and a payload.
//!
//! A trace is JSON lines, a JSON array, or a table with a header. `recording` drives all format detection. An
//! ambiguous value stops the run with an error that names the line and the profile key that resolves it. No error
//! quotes a value, since a log may keep it. The whole trace is read into a compact form before the load starts.
//!
//! Commas, semicolons, tabs or bars may separate the columns of a table, or the character that `separator` names. With
//! `payload = { kind = "trace", … }` alone, the first record decides whether the trace has keys.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Unreadable, any_case};

mod csv_rows;
mod gaps;
mod json_rows;
mod key_names;
mod rates;
mod recording;
mod row;

pub use recording::Recording;

/// Where a trace is and how to read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Written")]
pub struct TraceSource {
    /// Relative to the profile's file.
    pub path: PathBuf,
    /// How records are written.
    pub format: TraceFormat,
    /// The ASCII character between the columns of a table. Without it, the header shows which.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub separator: Option<char>,
    /// Field with the time of the record. Records may lack it where no phase replays them at their own pace.
    pub timestamp: String,
    /// `unix-s`, `unix-ms`, `unix-us`, `unix-ns`, `spreadsheet-days`, `rfc3339`, or a pattern like `%Y/%m/%d %H:%M`,
    /// which is in UTC unless it has `%z`. `auto` detects the format.
    pub time_format: String,
    /// Field with the key; without one, messages carry no key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Field with the payload; without one, the whole record as JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
}

/// The TOML form of a `TraceSource`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    /// Relative to the profile. At most 512 MiB.
    path: PathBuf,
    /// `jsonl`, `json` or `csv`. Default: by the file's extension.
    #[serde(default, deserialize_with = "any_case::given")]
    format: Option<TraceFormat>,
    /// The character between the columns of a `csv`, like `";"` or `"\t"`. Default: the first of comma, semicolon, tab and
    /// bar that fits the header best.
    separator: Option<String>,
    /// The field with the time. Default `timestamp`. A time without an offset is UTC.
    #[serde(default = "timestamp")]
    timestamp: String,
    /// `unix-s`, `unix-ms`, `unix-us`, `unix-ns`, `spreadsheet-days`, `rfc3339`, or a pattern like `%d/%m/%Y %H:%M:%S %z`.
    /// Default: detected.
    #[serde(default = "auto")]
    time_format: String,
    /// The field with the key. Without it, the workload's `keys` apply.
    key: Option<String>,
    /// The field with the body. Without it, the body is the whole record as JSON.
    payload: Option<String>,
}

impl TryFrom<Written> for TraceSource {
    type Error = String;

    fn try_from(written: Written) -> Result<Self, String> {
        let Written { path, format, separator, timestamp, time_format, key, payload } = written;
        let format = format.or_else(|| TraceFormat::from_extension(&path)).ok_or_else(|| {
            format!(
                "the extension of {} does not identify the trace's `format`: jsonl, json or csv",
                path.display()
            )
        })?;
        let separator = separator.map(|text| parse_separator(&text, format)).transpose()?;
        Ok(Self { path, format, separator, timestamp, time_format, key, payload })
    }
}

/// Parses the key `separator`, which must be one ASCII character, and goes only with the format `csv`.
fn parse_separator(text: &str, format: TraceFormat) -> Result<char, String> {
    if format != TraceFormat::Csv {
        return Err("only a trace of the `format` csv has a `separator`".to_owned());
    }
    match text.parse::<char>() {
        Ok(separator) if separator.is_ascii() && !matches!(separator, '"' | '\n' | '\r') => Ok(separator),
        _ => Err(format!(
            "`separator` is {text:?}; want one ASCII character that is no quote or line break, like \";\" or \"\\t\""
        )),
    }
}

fn timestamp() -> String {
    "timestamp".to_owned()
}

fn auto() -> String {
    "auto".to_owned()
}

/// How the records of a trace are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TraceFormat {
    /// One JSON object per line.
    Jsonl,
    /// A JSON array of objects.
    Json,
    /// A table with a header line.
    Csv,
}

impl TraceFormat {
    fn from_extension(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "jsonl" | "ndjson" => Some(Self::Jsonl),
            "json" => Some(Self::Json),
            "csv" | "tsv" | "tab" => Some(Self::Csv),
            _ => None,
        }
    }
}

/// A trace in memory, ordered by time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    /// The distinct keys, in order of first appearance; one empty key where the source names no field.
    pub keys: Vec<Bytes>,
    /// The records, in time order.
    pub records: Vec<TraceRecord>,
}

/// One record of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceRecord {
    /// Nanoseconds since the first record.
    pub at_ns: u64,
    /// Index into [`Trace::keys`].
    pub key: u32,
    /// What to send.
    pub body: Bytes,
}

impl TraceSource {
    /// A source with the default fields `timestamp`, `payload` and, if `has_keys`, `key`. `None` if the extension does
    /// not identify a format.
    pub fn at(path: &Path, has_keys: bool) -> Option<Self> {
        Some(Self {
            path: path.to_owned(),
            format: TraceFormat::from_extension(path)?,
            separator: None,
            timestamp: timestamp(),
            time_format: auto(),
            key: if has_keys { Some("key".to_owned()) } else { None },
            payload: Some("payload".to_owned()),
        })
    }

    /// Whether the trace's first record cannot be read as it is, but can once no key field is asked for.
    pub fn lacks_key(&self) -> bool {
        !recording::begins_well(self) && recording::begins_well(&Self { key: None, ..self.clone() })
    }

    /// Reads the trace.
    ///
    /// # Errors
    /// Names the file and the line (or record) that cannot be read, and the field that is missing.
    pub fn load(&self) -> Result<Trace, Unreadable> {
        Ok(Recording::read(self, true, &mut |_| ())?.to_trace())
    }
}

#[cfg(test)]
mod tests;
