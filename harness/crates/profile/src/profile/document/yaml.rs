//! Reads YAML with `saphyr`.

use std::borrow::Cow;
use std::collections::HashSet;

use saphyr::{MarkedYaml, ScalarStyle, ScanError, YamlData, YamlLoader};
use saphyr_parser::{Event, Parser, SpannedEventReceiver as _, Tag};

use super::tree::{Entries, Node, Value};
use crate::profile::ProfileError;

/// The nesting limit. No real load is deeper, and without it a text of brackets would overflow the stack.
const DEPTH_MAX: usize = 32;
/// An alias copies what it names, so the size of the text and the number of copies together bound the memory.
const BYTES_MAX: usize = 1 << 20;
const ALIASED_VALUES_MAX: usize = 256;
/// How much of a line an error quotes.
const QUOTED_CHARS_MAX: usize = 60;

/// What errors call the format of a file, and what they say of one that has no table at its top.
pub(super) struct Format {
    name: &'static str,
    wants: &'static str,
}

pub(super) const YAML: Format = Format { name: "YAML", wants: "wants keys like `topics: 1`" };
pub(super) const JSON: Format =
    Format { name: "JSON", wants: r#"wants an object like { "vus": 1, "duration": "5s" }"# };

/// Parses the YAML document in `text`, and returns its top-level entries. `origin` names the text in errors.
pub(super) fn parse(text: &str, origin: &str, format: &Format) -> Result<Entries, ProfileError> {
    if text.len() > BYTES_MAX {
        let message = format!("has more than {} MiB, which is too much for a load", BYTES_MAX >> 20);
        return Err(ProfileError::without_line(origin, message));
    }
    let root = load(text, origin, format)?;
    let line = root.as_ref().map_or(1, |root| root.span.start.line());
    match root.map(|root| convert(root, origin)).transpose()?.flatten() {
        Some(Value::Table(entries)) => Ok(entries),
        _ => Err(ProfileError::at(origin, line, format.wants)),
    }
}

/// Loads the YAML document, or returns `None` if the text has none. saphyr's loader does not limit nesting, so
/// this function passes the parser's events to it one by one and counts the depth.
fn load<'t>(text: &'t str, origin: &str, format: &Format) -> Result<Option<MarkedYaml<'t>>, ProfileError> {
    let mut loader = YamlLoader::<MarkedYaml<'t>>::default();
    // Scalars stay as they were written, so the name `1.10` keeps its zero.
    loader.early_parse(false);
    loader.alias_limit(ALIASED_VALUES_MAX);
    loader.alias_depth_limit(DEPTH_MAX + 1);
    let mut depth = 0;
    let mut has_document = false;
    for next in Parser::new_from_str(text) {
        let (mut event, span) = next.map_err(|error| invalid(&error, text, origin, format))?;
        match &mut event {
            // An empty document after a closing `---` has nothing that a run would leave out.
            Event::MappingStart(..) | Event::SequenceStart(..) if has_document => {
                let message = "begins a second document; want one load in each file";
                return Err(ProfileError::at(origin, span.start.line(), message));
            }
            _ if has_document => continue,
            Event::MappingStart(..) | Event::SequenceStart(..) => depth += 1,
            Event::MappingEnd | Event::SequenceEnd => depth -= 1,
            // The loader refuses any key that is repeated, even one without a value. Tags mean nothing to a load, so each
            // scalar gets its place as its tag. No two keys are then equal, and `convert_table` judges them.
            Event::Scalar(.., tag) => {
                *tag =
                    Some(Cow::Owned(Tag { handle: String::new(), suffix: span.start.index().to_string() }));
            }
            _ => {}
        }
        if depth > DEPTH_MAX {
            let message = format!("is nested too deeply for a load; want at most {DEPTH_MAX} levels");
            return Err(ProfileError::at(origin, span.start.line(), message));
        }
        has_document = event == Event::DocumentEnd;
        loader.on_event(event, span);
        if let Some(error) = loader.error() {
            return Err(invalid(error, text, origin, format));
        }
    }
    Ok(loader.into_documents().pop())
}

/// Converts a syntax error. saphyr's messages name no key, so the result quotes the start of the faulty line.
fn invalid(error: &ScanError, text: &str, origin: &str, format: &Format) -> ProfileError {
    let line = error.marker().line();
    let written = text.lines().nth(line.saturating_sub(1)).unwrap_or_default().trim();
    let quoted: String = written.chars().take(QUOTED_CHARS_MAX).collect();
    let message = if quoted.is_empty() {
        format!("is no {}: {}", format.name, error.info())
    } else {
        format!("is no {} at `{quoted}`: {}", format.name, error.info())
    };
    ProfileError::at(origin, line, message)
}

/// Converts a YAML node and all below it to our tree. Returns `None` for a null, which the tree leaves out.
fn convert(yaml: MarkedYaml<'_>, origin: &str) -> Result<Option<Value>, ProfileError> {
    match yaml.data {
        YamlData::Representation(text, ScalarStyle::Plain, _) if matches!(&*text, "" | "~" | "null") => {
            Ok(None)
        }
        YamlData::Representation(text, ..) => Ok(Some(Value::One(text.into_owned()))),
        YamlData::Tagged(_, inner) => convert(*inner, origin),
        YamlData::Sequence(items) => {
            let mut nodes = Vec::new();
            for item in items {
                let line = item.span.start.line();
                if let Some(value) = convert(item, origin)? {
                    nodes.push(Node { line, value });
                }
            }
            Ok(Some(Value::Many(nodes)))
        }
        YamlData::Mapping(mapping) => Ok(Some(Value::Table(convert_table(mapping, origin)?))),
        _ => Err(ProfileError::at(
            origin,
            yaml.span.start.line(),
            "has a value that is not a scalar, list or table",
        )),
    }
}

/// Converts the pairs of a mapping. A key may have a value only once. The merge key `<<` adds the keys of other tables,
/// as YAML defines it: the table's own keys win, and then those of the earlier table.
fn convert_table<'t>(
    pairs: impl IntoIterator<Item = (MarkedYaml<'t>, MarkedYaml<'t>)>,
    origin: &str,
) -> Result<Entries, ProfileError> {
    let mut entries = Entries::new();
    let mut null_keys = HashSet::new();
    let mut merged_tables = Vec::new();
    for (key, value) in pairs {
        let line = key.span.start.line();
        let YamlData::Representation(key, style, _) = key.data else {
            return Err(ProfileError::at(origin, line, "has a key that is not a scalar"));
        };
        let Some(value) = convert(value, origin)? else {
            null_keys.insert(key.into_owned());
            continue;
        };
        if key == "<<" && style == ScalarStyle::Plain {
            merged_tables.extend(tables_to_merge(Node { line, value }, origin)?);
        } else if entries.insert(key.to_string(), Node { line, value }).is_some() {
            return Err(ProfileError::at(origin, line, format!("`{key}` is given twice")));
        }
    }
    for (key, node) in merged_tables.into_iter().flatten() {
        if !null_keys.contains(&key) {
            entries.entry(key).or_insert(node);
        }
    }
    Ok(entries)
}

/// The tables that the value of a merge key stands for.
fn tables_to_merge(merged: Node, origin: &str) -> Result<Vec<Entries>, ProfileError> {
    let nodes = match merged.value {
        Value::Many(nodes) => nodes,
        value => vec![Node { line: merged.line, value }],
    };
    let mut tables = Vec::new();
    for Node { line, value } in nodes {
        let Value::Table(entries) = value else {
            return Err(ProfileError::at(origin, line, "`<<` must be a table, or a list of tables"));
        };
        tables.push(entries);
    }
    Ok(tables)
}
