//! Reads tables as programs and spreadsheets save them. The header is the first line that has the wanted columns, so a
//! title may stand above it.

use std::io::{BufRead, Read};

use csv::ByteRecord;
use indexmap::IndexMap;

use super::rates::Values;
use super::row::{DetectedFormat, Fields, Row, bytes_of};
use crate::spelling::did_you_mean;

/// The separators that need no key `separator`. Of two that fit a header equally well, the earlier one counts.
const USUAL_SEPARATORS: [u8; 4] = *b",;\t|";
/// How many bytes and lines are searched for the header.
const HEAD_BYTES: u64 = 64 << 10;
const HEAD_LINES: usize = 50;
/// A line of its own, which is appended to the file. `csv` lets an open quote take the rest of the file without an error, and
/// this line then shows up inside that value.
const END_LINE: &[u8] = b"\n\0";

/// A table's header position, separator and column names.
struct Layout {
    /// The header's line, from 1.
    line: u64,
    /// The header's byte offset.
    offset: usize,
    separator: u8,
    names: Vec<String>,
    /// Whether a padding space follows each separator.
    has_spaces: bool,
    /// A later separator that splits the header into as many columns.
    rival: Option<u8>,
}

/// The index of each column that the profile names.
#[derive(Clone, Copy)]
struct Columns {
    time: Option<usize>,
    key: Option<usize>,
    payload: Option<usize>,
}

/// Reads a table and gives each row to `each`, stopping at the first error. Without a `separator`, the header shows
/// which one is used. Returns a description of the table's format.
pub(super) fn read(
    mut text: Box<dyn BufRead>,
    separator: Option<char>,
    fields: &Fields<'_>,
    each: &mut dyn FnMut(Row<'_>) -> Result<(), String>,
) -> Result<DetectedFormat, String> {
    let separators = match separator {
        Some(given) => {
            vec![u8::try_from(given).map_err(|_| format!("the `separator` {given:?} is not ASCII"))?]
        }
        None => USUAL_SEPARATORS.to_vec(),
    };
    let mut head = Vec::new();
    text.by_ref().take(HEAD_BYTES).read_to_end(&mut head).map_err(|e| e.to_string())?;
    let layout = Layout::find(&head, &separators, fields)?;
    let columns = Columns {
        time: fields.time.and_then(|name| position(&layout.names, name)),
        key: fields.key.and_then(|name| position(&layout.names, name)),
        payload: fields.payload.and_then(|name| position(&layout.names, name)),
    };
    // Watches whether the table is a dashboard's export of rates. `Other` turns that off where no phase replays the
    // times.
    let mut values = if fields.needs_time { Values::Unseen } else { Values::Other };

    let rest = head.split_off(layout.offset);
    let text = std::io::Cursor::new(rest).chain(text).chain(END_LINE);
    let text = Unpadded { text, layout: &layout, state: State::Start };
    let mut reader = csv_reader(text, layout.separator);
    let mut record = ByteRecord::new();
    // Skips the header, which `layout` has parsed already.
    reader.read_byte_record(&mut record).map_err(|e| e.to_string())?;
    while reader.read_byte_record(&mut record).map_err(|e| e.to_string())? {
        let is_blank = record.iter().all(|field| field.trim_ascii().is_empty());
        if is_blank || record.as_slice() == END_LINE.trim_ascii() {
            continue;
        }
        let line = record.position().map_or(0, csv::Position::line) + layout.line - 1;
        if record.as_slice().ends_with(END_LINE) {
            return Err(format!("line {line}: a quote is never closed; within a value, write it twice"));
        }
        let beside_time = record.iter().enumerate().filter(|(place, _)| Some(*place) != columns.time);
        values.note(beside_time.map(|(_, field)| field));
        layout.row(&record, columns).and_then(&mut *each).map_err(|e| format!("line {line}: {e}"))?;
    }
    if values == Values::Rates {
        let reason = "its rows have rates, and a trace has one message a row. Give the file to a phase instead: \
                      `rate = { series = \"FILE\" }`";
        return Err(reason.to_owned());
    }
    Ok(DetectedFormat {
        format: format!(
            "a table whose columns are separated by {}, with its header in line {}",
            layout.separator_name(),
            layout.line
        ),
        has_times: columns.time.is_some(),
        has_only_numbers: values == Values::Numbers,
    })
}

fn csv_reader<R: Read>(text: R, separator: u8) -> csv::Reader<R> {
    csv::ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(text)
}

/// The first lines of `head`, each with its byte offset. A line ends with `\n`, `\r\n` or `\r`.
fn first_lines(head: &[u8]) -> Vec<(usize, &[u8])> {
    let mut lines = Vec::new();
    let mut offset = 0;
    for line in head.split_inclusive(|&byte| byte == b'\n' || byte == b'\r') {
        let ends_the_last = line == b"\n" && head[..offset].ends_with(b"\r");
        if !ends_the_last && lines.len() < HEAD_LINES {
            lines.push((offset, line));
        }
        offset += line.len();
    }
    lines
}

impl Layout {
    /// Finds the header in `head`, the start of the file: the first line that has all wanted columns under one of the
    /// `separators`. If no column is wanted, it is the first line with any name, under the separator that gives the
    /// most names. Fails if a wanted column is missing.
    fn find(head: &[u8], separators: &[u8], fields: &Fields<'_>) -> Result<Self, String> {
        let wanted: Vec<(&str, &str)> = fields.wanted().collect();
        let mut nearest: Option<Self> = None;
        let mut most_found = 0;
        for (line, (offset, text)) in (1..).zip(first_lines(head)) {
            for &separator in separators {
                let layout = Self::from_header(text, separator, line, offset);
                let found = layout.count_columns(&wanted);
                if found > most_found {
                    nearest = Some(layout);
                    most_found = found;
                } else if wanted.is_empty()
                    && found == most_found
                    && found > 1
                    && let Some(nearest) = &mut nearest
                {
                    nearest.rival = Some(separator);
                }
            }
            if most_found >= wanted.len().max(1) {
                break;
            }
        }
        let Some(layout) = nearest else {
            if head.trim_ascii().is_empty() {
                return Err("it has no records".to_owned());
            }
            let names: Vec<_> = wanted.iter().map(|(key, name)| format!("`{name}` (`{key}`)")).collect();
            return Err(format!(
                "no header has the columns {}; [workload.trace] sets the column names and their `separator`",
                names.join(", ")
            ));
        };
        let missing = wanted.iter().find(|(_, name)| position(&layout.names, name).is_none());
        if let Some((key, name)) = missing {
            return Err(format!(
                "line {}: the header has no `{name}`{}; `{key}` in [workload.trace] names another field",
                layout.line,
                did_you_mean(name, layout.names.iter().map(String::as_str))
            ));
        }
        Ok(layout)
    }

    /// Reads the line `text` as if it were the header, with this `separator`.
    fn from_header(text: &[u8], separator: u8, line: u64, offset: usize) -> Self {
        let record = csv_reader(text, separator).into_byte_records().flatten().next().unwrap_or_default();
        let names: Vec<_> =
            record.iter().map(|name| String::from_utf8_lossy(name).trim().to_owned()).collect();
        let has_spaces = names.len() > 1
            && text.windows(2).filter(|pair| pair[0] == separator).all(|pair| pair[1] == b' ');
        Self { line, offset, separator, names, has_spaces, rival: None }
    }

    /// Counts how many of the wanted columns this header has. If none is wanted, every column with a name counts.
    fn count_columns(&self, wanted: &[(&str, &str)]) -> usize {
        if wanted.is_empty() {
            return self.names.iter().filter(|name| !name.is_empty()).count();
        }
        wanted.iter().filter(|(_, name)| position(&self.names, name).is_some()).count()
    }

    fn separator_name(&self) -> String {
        match self.separator {
            b',' => "commas".to_owned(),
            b';' => "semicolons".to_owned(),
            b'\t' => "tabs".to_owned(),
            b'|' => "bars".to_owned(),
            other => format!("`{}`", other.escape_ascii()),
        }
    }

    /// Takes the time, key and body out of one record. Without a payload column, the body is the whole record as JSON.
    fn row<'r>(&self, record: &'r ByteRecord, columns: Columns) -> Result<Row<'r>, String> {
        // A row that only the rival would split shows that the order of the separators has chosen wrongly.
        if let Some(rival) = self.rival
            && record.len() < self.names.len()
            && record.as_slice().contains(&rival)
        {
            return Err(format!(
                "the header may be split in two ways; say `separator = \"{}\"` or \"{}\" in [workload.trace]",
                rival.escape_ascii(),
                self.separator.escape_ascii()
            ));
        }
        if record.iter().skip(self.names.len()).any(|field| !field.trim_ascii().is_empty()) {
            return Err(format!(
                "it has {} fields, and the header {}; a value that contains a separator must stand in quotes",
                record.len(),
                self.names.len()
            ));
        }
        let body = match columns.payload {
            Some(place) => self.field(record, place)?.into(),
            None => self.to_json(record)?.into(),
        };
        let time = columns.time.map(|place| self.field(record, place)).transpose()?;
        let key = columns.key.map(|place| self.field(record, place)).transpose()?;
        Ok(Row {
            time: time.map(Into::into),
            has_decimal_commas: self.separator != b',',
            key: key.unwrap_or_default().trim().as_bytes().into(),
            body: bytes_of(body),
        })
    }

    fn field<'r>(&self, record: &'r ByteRecord, place: usize) -> Result<&'r str, String> {
        let field =
            record.get(place).ok_or_else(|| format!("the field `{}` is missing", self.names[place]))?;
        str::from_utf8(field).map_err(|_| {
            format!("the field `{}` is not UTF-8; save the file in that encoding", self.names[place])
        })
    }

    /// Writes a record as a JSON object, with a field for each column that has a name.
    fn to_json(&self, record: &ByteRecord) -> Result<String, String> {
        // Unlike serde_json's own map, an `IndexMap` keeps the order of the columns in every build.
        let mut object = IndexMap::new();
        for (place, name) in self.names.iter().enumerate().take(record.len()) {
            if !name.is_empty() {
                object.insert(name, self.field(record, place)?);
            }
        }
        Ok(serde_json::to_string(&object).expect("all keys are strings"))
    }
}

/// The index of a column. Prefers an exact match of the name to a case-insensitive one.
fn position(names: &[String], wanted: &str) -> Option<usize> {
    let wanted = wanted.trim();
    let exact = names.iter().position(|name| name == wanted);
    exact.or_else(|| names.iter().position(|name| name.to_lowercase() == wanted.to_lowercase()))
}

/// Strips the spaces after separators, so that a following quote opens a quoted value. `csv` trims a field only after it
/// has split the row.
struct Unpadded<'l, R> {
    text: R,
    layout: &'l Layout,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// At the start of a value.
    Start,
    Within,
    Quoted,
}

impl<R: Read> Read for Unpadded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        loop {
            let length = self.text.read(buffer)?;
            if !self.layout.has_spaces || length == 0 {
                return Ok(length);
            }
            let mut kept = 0;
            for at in 0..length {
                let byte = buffer[at];
                if self.state == State::Start && byte == b' ' {
                    continue;
                }
                self.state = match (self.state, byte) {
                    (State::Quoted, b'"') => State::Within,
                    (State::Quoted, _) => State::Quoted,
                    (_, b'"') => State::Quoted,
                    (_, b'\n' | b'\r') => State::Start,
                    (_, byte) if byte == self.layout.separator => State::Start,
                    _ => State::Within,
                };
                buffer[kept] = byte;
                kept += 1;
            }
            // Returning 0 would mean the end of the file, so a block of nothing but padding is followed by another
            // read.
            if kept > 0 {
                return Ok(kept);
            }
        }
    }
}
