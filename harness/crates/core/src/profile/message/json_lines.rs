//! A file whose lines are templates of JSON.

use bytes::Bytes;
use serde::de::IgnoredAny;

use super::lines::{BadLine, Cursor, json_error, lines, narrow};
use super::template::{Template, Values};

/// It keeps four bytes for each line, and finds a line's placeholders again when that is sent. Lines may be so short
/// that a table of those would outweigh the file.
#[derive(Debug)]
pub(super) struct JsonLines {
    text: Bytes,
    starts: Vec<u32>,
}

impl JsonLines {
    pub(super) fn parse(text: Bytes) -> Result<Self, BadLine> {
        let mut starts = Vec::new();
        for line in lines(&text) {
            starts.push(narrow(line.place.start));
            if let Some(reason) = problem(text.slice(line.place)) {
                return Err(BadLine { number: line.number, reason });
            }
        }
        Ok(Self { text, starts })
    }

    pub(super) fn len(&self) -> usize {
        self.starts.len()
    }

    pub(super) fn get(&self, index: usize) -> Template {
        let line = Cursor::at(self.starts[index] as usize).next_line(&self.text);
        let line = line.expect("a line starts there");
        Template::parse(self.text.slice(line.place)).expect("each line was parsed before")
    }
}

/// Whether the text begins as JSON lines do. The first line of one indented document is no JSON by itself.
pub(super) fn has_several(text: &Bytes) -> bool {
    let mut lines = lines(text);
    lines.next().is_some_and(|first| lines.next().is_some() && is_object(text.slice(first.place)))
}

pub(super) fn is_object(line: Bytes) -> bool {
    line.trim_ascii().starts_with(b"{") && problem(line).is_none()
}

fn problem(line: Bytes) -> Option<String> {
    let filled = match Template::parse(line) {
        Ok(template) => template.fill(&mut Values::new(1)),
        Err(unknown) => return Some(unknown.to_string()),
    };
    let error = serde_json::from_slice::<IgnoredAny>(&filled).err()?;
    Some(format!("not JSON: {}; want one value in each line, as `jq -c` writes them", json_error(&error)))
}
