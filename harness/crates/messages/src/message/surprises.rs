//! Tells when a single file goes out in a way that its user may not expect. An array or a table may be one message on
//! purpose, so these are warnings. Each is a sentence whose subject is the file.

use std::collections::HashMap;
use std::path::Path;

use bytes::Bytes;
use serde::de::IgnoredAny;

use super::json_lines::is_object;
use super::lines::lines;
use super::template::{Template, Values, has_placeholder};

/// A file is known by its first lines.
const LINES_SEEN_MAX: usize = 50;

/// Returns a warning if a binary file seems to have placeholders, which will not be filled.
pub(super) fn in_binary(bytes: &[u8]) -> Option<String> {
    let sentence = "is binary, so it goes out byte for byte, and its placeholders are not filled. If it is text, save \
                    it as UTF-8. Otherwise `--fill-binary` fills them";
    if has_placeholder(bytes) || is_wide_text(bytes) { Some(sentence.to_owned()) } else { None }
}

/// Returns a warning if a text file that goes out as one message looks like several (an array, a table or many JSON
/// values), or is broken JSON.
pub(super) fn in_text(template: &Template, path: &Path) -> Option<String> {
    if is_wide_text(template.text()) {
        return in_binary(template.text());
    }
    let text = template.fill(&mut Values::new(1));
    if let Ok(elements) = serde_json::from_slice::<Vec<IgnoredAny>>(&text) {
        let sentence = "is a JSON array, and goes out whole as ONE message. For one message for each element, give a \
                        file of JSON lines, as `jq -c '.[]'` writes it";
        return if elements.is_empty() { None } else { Some(sentence.to_owned()) };
    }
    let mut values = serde_json::Deserializer::from_slice(&text).into_iter::<IgnoredAny>();
    let sentence = match values.try_fold(0_usize, |count, value| value.map(|_| count + 1)) {
        Ok(1) => return None,
        Ok(count) => format!(
            "has {count} JSON values, and goes out whole as ONE message. For one message for each value, give each a \
             line of a .jsonl file, as `jq -c .` does"
        ),
        Err(_) if has_lines_of_json(&text) => format!(
            "goes out whole as ONE message, since line {} is no JSON object. For one message for each line, mend that \
             line or take it out",
            lines(&text).next()?.number
        ),
        Err(_) if is_table(&text, path) => {
            "is a table, and goes out whole as ONE message. For one message for each row, give a file of JSON lines, \
             or a folder with a file for each row"
                .to_owned()
        }
        Err(error) if path.extension().is_some_and(|end| end == "json") => {
            format!("is not JSON in line {}, and goes out as it is", error.line())
        }
        Err(_) => return None,
    };
    Some(sentence)
}

/// Returns a warning if the first of several JSON lines has the fields of a kcat dump, though the file was not
/// recognised as one. A tool may have rewritten the dump's numbers as `0.0` or `"0"`.
pub(super) fn in_first_line(line: &Template) -> Option<String> {
    let fields: HashMap<String, IgnoredAny> = serde_json::from_slice(line.text()).ok()?;
    let is_like_dump =
        ["topic", "partition", "offset", "payload"].iter().all(|name| fields.contains_key(*name));
    let sentence = "is no kcat dump, since its first `partition` or `offset` is not a whole number. So each line goes \
                    out whole, and not only its `payload`";
    if is_like_dump { Some(sentence.to_owned()) } else { None }
}

/// Whether the bytes are UTF-16 or UTF-32 with placeholders, which show only once the zero bytes are removed.
fn is_wide_text(bytes: &[u8]) -> bool {
    if !bytes.contains(&0) || has_placeholder(bytes) {
        return false;
    }
    let narrow: Vec<u8> = bytes.iter().copied().filter(|byte| *byte != 0).collect();
    has_placeholder(&narrow)
}

/// Whether most of the lines after the first are JSON objects.
fn has_lines_of_json(text: &Bytes) -> bool {
    let later: Vec<_> = lines(text).skip(1).take(LINES_SEEN_MAX).collect();
    let objects = later.iter().filter(|line| is_object(text.slice(line.place.clone()))).count();
    objects * 2 > later.len()
}

/// Whether it has several rows, and either the name of a table or the same number of columns in each.
fn is_table(text: &[u8], path: &Path) -> bool {
    let is_named_so = path
        .extension()
        .is_some_and(|end| end.eq_ignore_ascii_case("csv") || end.eq_ignore_ascii_case("tsv"));
    let is_markup = matches!(text.trim_ascii_start().first(), Some(b'{' | b'[' | b'<'));
    b",;\t|".iter().any(|separator| {
        let mut table = csv::ReaderBuilder::new();
        let table = table.delimiter(*separator).has_headers(false).flexible(true).from_reader(text);
        let rows = table.into_byte_records().take(LINES_SEEN_MAX).flatten();
        let widths: Vec<usize> = rows.map(|row| row.len()).collect();
        let has_columns = widths.iter().all(|width| *width > 1 && *width == widths[0]);
        widths.len() > 1 && (is_named_so || has_columns && !is_markup)
    })
}
