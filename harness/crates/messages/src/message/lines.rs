//! Finds the lines of a file, for JSON lines and for dumps.

use std::io::BufRead as _;
use std::ops::Range;

#[derive(Debug, thiserror::Error)]
#[error("line {number}: {reason}")]
pub(super) struct BadLine {
    pub(super) number: usize,
    pub(super) reason: String,
}

/// A line that is not blank.
pub(super) struct Line {
    /// From 1.
    pub(super) number: usize,
    /// Without the line's end.
    pub(super) place: Range<usize>,
}

/// A position between two lines. It borrows nothing, so its user may overwrite the lines behind it.
#[derive(Default)]
pub(super) struct Cursor {
    lines: usize,
    offset: usize,
}

impl Cursor {
    /// Creates a cursor at the byte `offset`. Its line numbers count from there.
    pub(super) fn at(offset: usize) -> Self {
        Self { lines: 0, offset }
    }

    /// Moves past the next line that is not blank, and returns it. Returns `None` at the end of `content`.
    pub(super) fn next_line(&mut self, content: &[u8]) -> Option<Line> {
        while self.offset < content.len() {
            let start = self.offset;
            // `skip_until` compares many bytes at once, so it is faster than `position`.
            self.offset += (&content[start..]).skip_until(b'\n').ok()?;
            self.lines += 1;
            let line = &content[start..self.offset];
            let line = line.strip_suffix(b"\n").unwrap_or(line);
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            if !line.trim_ascii().is_empty() {
                return Some(Line { number: self.lines, place: start..start + line.len() });
            }
        }
        None
    }
}

pub(super) fn lines(content: &[u8]) -> impl Iterator<Item = Line> {
    let mut cursor = Cursor::default();
    std::iter::from_fn(move || cursor.next_line(content))
}

/// Converts an index into a file's buffer to `u32`, which takes half the memory.
pub(super) fn narrow(index: usize) -> u32 {
    u32::try_from(index).expect("a file of messages is far below 4 GiB")
}

/// Returns the error's text without its line number. The parser gets one line at a time, so it would always say line 1.
pub(super) fn json_error(error: &serde_json::Error) -> String {
    // The parser's own words for this kind of error quote the value.
    if error.is_data() {
        return format!("a value of the wrong type in column {}", error.column());
    }
    error.to_string().replace(" at line 1 column ", " in column ")
}
