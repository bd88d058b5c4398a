//! Reads the messages of a service from a template, JSON lines, a dump of `kcat -J`, or a folder.

use std::fs;
use std::io::{self, Read as _};
use std::path::Path;

use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::template::{Template, UnknownPlaceholder};
use super::{Draft, Values};
use crate::profile::text;
use crate::profile::validate::MAX_PAYLOAD_BYTES;
use crate::units::Size;

/// A trial holds all messages in memory.
const BYTES_MAX: u64 = 512 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it has no messages")]
    Empty,
    #[error("it has more than {}", Size(BYTES_MAX))]
    TooLarge,
    #[error("a message has more than {}", Size(MAX_PAYLOAD_BYTES))]
    LongMessage,
    #[error("{0}. The files of a folder go out as they are")]
    Template(#[from] UnknownPlaceholder),
    #[error("line {0}: {1}")]
    Line(usize, String),
}

/// The messages, and their format in words.
pub(super) fn read(path: &Path) -> Result<(Vec<Draft>, String), FileError> {
    let (drafts, one, many) =
        if fs::metadata(path)?.is_dir() { (of_folder(path)?, "file", "files") } else { of_file(path)? };
    if drafts.iter().any(|draft| draft.body.len() as u64 > MAX_PAYLOAD_BYTES) {
        return Err(FileError::LongMessage);
    }
    let format = match drafts.len() {
        0 => return Err(FileError::Empty),
        1 => format!("one {one}"),
        count => format!("{count} {many}, in turn"),
    };
    Ok((drafts, format))
}

fn with_body(body: Template) -> Draft {
    Draft { body, ..Draft::default() }
}

/// Hidden files and further folders are left out.
fn of_folder(folder: &Path) -> Result<Vec<Draft>, FileError> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.path().is_file() && !entry.file_name().as_encoded_bytes().starts_with(b".") {
            paths.push(entry.path());
        }
    }
    paths.sort();
    let mut room = BYTES_MAX;
    let mut drafts = Vec::new();
    for path in paths {
        let bytes = read_within(&path, room)?;
        room -= bytes.len() as u64;
        drafts.push(with_body(Template::fixed(bytes)));
    }
    Ok(drafts)
}

fn read_within(path: &Path, most: u64) -> Result<Vec<u8>, FileError> {
    // Each trial reads it again, which a pipe would not allow.
    if !path.is_file() {
        return Err(io::Error::other("it is not a regular file").into());
    }
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(most + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > most { Err(FileError::TooLarge) } else { Ok(bytes) }
}

/// The drafts, and what one and several of them are called.
fn of_file(path: &Path) -> Result<(Vec<Draft>, &'static str, &'static str), FileError> {
    let bytes = read_within(path, BYTES_MAX)?;
    // An editor's byte order mark or UTF-16 is not meant for the service.
    let text = text::read(path).ok();
    let content = text.as_ref().map_or(&bytes[..], String::as_bytes);
    if lines(content).next().is_some_and(|(_, first)| serde_json::from_slice::<DumpedPlace>(first).is_ok()) {
        let drafts =
            lines(content).map(|(number, line)| of_dump(line).map_err(|e| FileError::Line(number, e.0)));
        return Ok((drafts.collect::<Result<_, _>>()?, "message of a kcat dump", "messages of a kcat dump"));
    }
    let Some(text) = &text else { return Ok((vec![with_body(Template::fixed(bytes))], "binary file", "")) };
    if text.trim().is_empty() {
        return Err(FileError::Empty);
    }
    let is_named_so = path.extension().is_some_and(|end| end == "jsonl" || end == "ndjson");
    // The first line of one indented document is no JSON by itself.
    let has_lines = lines(content).nth(1).is_some()
        && lines(content)
            .next()
            .is_some_and(|(_, first)| first.trim_ascii().starts_with(b"{") && of_line(first).is_ok());
    if !is_named_so && !has_lines {
        return Ok((vec![with_body(Template::parse(text)?)], "template", ""));
    }
    let drafts = lines(content).map(|(number, line)| of_line(line).map_err(|e| FileError::Line(number, e.0)));
    Ok((drafts.collect::<Result<_, _>>()?, "JSON line", "JSON lines"))
}

/// The lines that are not blank, each with its number and without its end.
fn lines(content: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let all = (1..).zip(content.split(|byte| *byte == b'\n'));
    all.map(|(number, line)| (number, line.strip_suffix(b"\r").unwrap_or(line)))
        .filter(|(_, line)| !line.trim_ascii().is_empty())
}

struct BadLine(String);

impl From<serde_json::Error> for BadLine {
    fn from(error: serde_json::Error) -> Self {
        Self(error.to_string().replace(" at line 1 column ", " in column "))
    }
}

fn of_line(line: &[u8]) -> Result<Draft, BadLine> {
    let body =
        Template::parse(&String::from_utf8_lossy(line)).map_err(|unknown| BadLine(unknown.to_string()))?;
    let filled = body.fill(&mut Values::new(1));
    serde_json::from_slice::<IgnoredAny>(&filled)
        .map_err(|error| BadLine(format!("not JSON: {}", BadLine::from(error).0)))?;
    Ok(with_body(body))
}

/// The fields by which a line of `kcat -J` is known.
#[derive(Deserialize)]
#[expect(dead_code, reason = "only their presence counts")]
struct DumpedPlace {
    topic: IgnoredAny,
    partition: u32,
    offset: u64,
    payload: IgnoredAny,
}

/// kcat writes bytes as they are, so its strings need not be UTF-8.
#[derive(Deserialize)]
struct Dumped {
    key: Option<Bytes>,
    payload: Option<Bytes>,
    /// Names and values in turn.
    #[serde(default)]
    headers: Vec<Option<Bytes>>,
}

fn of_dump(line: &[u8]) -> Result<Draft, BadLine> {
    let Dumped { key, payload, headers } = serde_json::from_slice(line).map_err(|error| {
        BadLine(format!("{}; want a dump of `kcat -C -J`, without `-s`", BadLine::from(error).0))
    })?;
    let payload =
        payload.ok_or_else(|| BadLine("a tombstone cannot be sent; take the line out".to_owned()))?;
    let header = |pair: &[Option<Bytes>]| {
        (pair[0].clone().unwrap_or_default(), Template::fixed(pair[1].clone().unwrap_or_default()))
    };
    Ok(Draft {
        body: Template::fixed(payload),
        key: key.map(Template::fixed),
        headers: headers.chunks_exact(2).map(header).collect(),
    })
}
