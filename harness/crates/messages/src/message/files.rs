//! Reads the messages of a service from a template, JSON lines, a dump of `kcat -J`, or a folder.
//!
//! A file is read once, into one buffer. Its messages are slices of that.

use std::borrow::Cow;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::dump::{self, Dump};
use super::encoding::{self, Content};
use super::json_lines::{self, JsonLines};
use super::lines::BadLine;
use super::template::{OtherLength, Template, UnknownPlaceholder, is_plain_text};
use super::{Draft, surprises};
use crate::message::MAX_PAYLOAD_BYTES;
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
    #[error("a message has more than {most}. The file {0}", most = Size(MAX_PAYLOAD_BYTES))]
    LongBySurprise(String),
    #[error("{0}. The files of a folder go out as they are")]
    Template(#[from] UnknownPlaceholder),
    #[error(transparent)]
    KeyOrHeader(UnknownPlaceholder),
    #[error(transparent)]
    Line(#[from] BadLine),
    #[error(transparent)]
    Length(#[from] OtherLength),
    #[error(
        "message {number} has no value for `{placeholder}`; want JSON with a text or a number in that field"
    )]
    Field { number: usize, placeholder: String },
}

/// The messages of a file or a folder.
#[derive(Debug)]
pub(super) enum Drafts {
    Template(Draft),
    Binary(Draft),
    Folder(Vec<Draft>),
    JsonLines(JsonLines),
    Dump(Dump),
    /// There is no file, as for a GET.
    NoBody,
}

impl Drafts {
    /// Reads the messages of a file or folder, and fails if there are none. With `fills_binary`, placeholders are also
    /// filled in a binary file and in the files of a folder.
    pub(super) fn read(path: &Path, fills_binary: bool) -> Result<Self, FileError> {
        let path = &crate::RunnerFiles::locate(path);
        let drafts = if fs::metadata(path)?.is_dir() {
            Self::Folder(read_folder(path, fills_binary)?)
        } else {
            read_file(path, fills_binary)?
        };
        if drafts.len() == 0 { Err(FileError::Empty) } else { Ok(drafts) }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Template(_) | Self::Binary(_) | Self::NoBody => 1,
            Self::Folder(files) => files.len(),
            Self::JsonLines(lines) => lines.len(),
            Self::Dump(dump) => dump.len(),
        }
    }

    pub(super) fn get(&self, index: usize) -> Cow<'_, Draft> {
        match self {
            Self::Template(draft) | Self::Binary(draft) => Cow::Borrowed(draft),
            Self::Folder(files) => Cow::Borrowed(&files[index]),
            Self::JsonLines(lines) => Cow::Owned(Draft::with_body(lines.get(index))),
            Self::Dump(dump) => Cow::Owned(dump.get(index)),
            Self::NoBody => Cow::Owned(Draft::default()),
        }
    }

    /// Describes the messages for the user, like `3 JSON lines, in turn`.
    pub(super) fn format(&self) -> String {
        let (one, many) = match self {
            Self::Template(_) => ("template", ""),
            Self::Binary(_) => ("binary file", ""),
            Self::Folder(_) => ("file", "files"),
            Self::JsonLines(_) => ("JSON line", "JSON lines"),
            Self::Dump(_) => ("message of a kcat dump", "messages of a kcat dump"),
            Self::NoBody => ("request without a body", ""),
        };
        match self.len() {
            1 => format!("one {one}"),
            count => format!("{count} {many}, in turn"),
        }
    }

    /// Returns a warning if the file at `path` goes out in a way that the user may not expect. The caller puts the
    /// file's name in front of it.
    pub(super) fn surprise(&self, path: &Path) -> Option<String> {
        match self {
            Self::Template(draft) => surprises::in_text(&draft.body, path),
            Self::JsonLines(lines) if lines.len() == 1 => surprises::in_text(&lines.get(0), path),
            Self::JsonLines(lines) => surprises::in_first_line(&lines.get(0)),
            Self::Binary(draft) if draft.body.has_placeholders() => None,
            Self::Binary(draft) => surprises::in_binary(draft.body.text()),
            Self::Folder(_) | Self::Dump(_) | Self::NoBody => None,
        }
    }
}

/// Lists the messages of a folder: its files, in the order of their names. Hidden files and subfolders are left out.
pub fn message_files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.path().is_file() && !entry.file_name().as_encoded_bytes().starts_with(b".") {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

/// Reads each file of a folder as one message. `fills` says whether placeholders in the files are filled.
fn read_folder(folder: &Path, fills: bool) -> Result<Vec<Draft>, FileError> {
    let mut room = BYTES_MAX;
    let mut drafts = Vec::new();
    for path in message_files(folder)? {
        let bytes = read_within(&path, room)?;
        room -= bytes.len() as u64;
        drafts.push(binary_draft(bytes, fills)?);
    }
    Ok(drafts)
}

/// Makes a message of binary `bytes`. Its placeholders are filled only if `fills` is true.
fn binary_draft(bytes: Vec<u8>, fills: bool) -> Result<Draft, OtherLength> {
    Ok(Draft::with_body(if fills { Template::parse_binary(bytes)? } else { Template::fixed(bytes) }))
}

/// Reads a whole regular file, and fails if it has more than `most` bytes.
fn read_within(path: &Path, most: u64) -> Result<Vec<u8>, FileError> {
    // Each trial reads the file again, which a pipe would not allow.
    if !path.is_file() {
        return Err(io::Error::other("it is not a regular file").into());
    }
    queuebench_os::text::read_bytes(path, most).map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => FileError::TooLarge,
        _ => error.into(),
    })
}

/// Reads a single file, and detects whether it is a kcat dump, one binary message, JSON lines or one text template.
fn read_file(path: &Path, fills_binary: bool) -> Result<Drafts, FileError> {
    let text = match encoding::decode(read_within(path, BYTES_MAX)?) {
        Content::Text(bytes) | Content::Binary(bytes) if dump::is_dump(&bytes) => {
            return Ok(Drafts::Dump(Dump::parse(bytes)?));
        }
        Content::Binary(bytes) => return Ok(Drafts::Binary(binary_draft(bytes, fills_binary)?)),
        // A binary message may happen to be UTF-8.
        Content::Text(bytes) if fills_binary && !is_plain_text(&bytes) => {
            return Ok(Drafts::Binary(binary_draft(bytes, true)?));
        }
        Content::Text(text) => Bytes::from(text),
    };
    if std::str::from_utf8(&text).is_ok_and(|text| text.trim().is_empty()) {
        return Err(FileError::Empty);
    }
    let is_named_so = path.extension().is_some_and(|end| end == "jsonl" || end == "ndjson");
    if is_named_so || json_lines::has_several(&text) {
        return Ok(Drafts::JsonLines(JsonLines::parse(text)?));
    }
    Ok(Drafts::Template(Draft::with_body(Template::parse(text)?)))
}
