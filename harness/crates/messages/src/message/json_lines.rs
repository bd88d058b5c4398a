//! A file whose lines are templates of JSON.

use bytes::Bytes;
use serde::de::IgnoredAny;

use super::lines::{BadLine, Cursor, json_error, lines, narrow};
use super::template::{Template, Values};

/// The messages of a file of JSON lines. Only the start of each line is stored, and its placeholders are found again
/// each time it is sent. Lines may be so short that a table of their placeholders would outweigh the file.
#[derive(Debug)]
pub(super) struct JsonLines {
    text: Bytes,
    starts: Vec<u32>,
}

impl JsonLines {
    /// Notes where each line starts. Fails at the first line that is no valid template of JSON.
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

/// Whether the text has several lines and the first is a whole JSON object, as in JSON lines. The first line of a
/// single indented document is no JSON by itself.
pub(super) fn has_several(text: &Bytes) -> bool {
    let mut lines = lines(text);
    lines.next().is_some_and(|first| lines.next().is_some() && is_object(text.slice(first.place)))
}

/// Whether the line is a JSON object once its placeholders are filled.
pub(super) fn is_object(line: Bytes) -> bool {
    line.trim_ascii().starts_with(b"{") && problem(line).is_none()
}

/// Returns why the line is no valid template of JSON, or `None` if it is one. Its placeholders get sample values for
/// this.
fn problem(line: Bytes) -> Option<String> {
    let filled = match Template::parse(line) {
        Ok(template) => template.fill(&mut Values::new(1)),
        Err(unknown) => return Some(unknown.to_string()),
    };
    let error = serde_json::from_slice::<IgnoredAny>(&filled).err()?;
    Some(format!("not JSON: {}; want one value in each line, as `jq -c` writes them", json_error(&error)))
}
