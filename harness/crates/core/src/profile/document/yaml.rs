//! Reads YAML with `saphyr`.

use saphyr::{MarkedYaml, ScalarStyle, ScanError, YamlData, YamlLoader};
use saphyr_parser::{Event, Parser, SpannedEventReceiver as _};

use super::tree::{self, DEPTH_MAX, Entries, Node, Value};
use crate::profile::ProfileError;

/// An alias copies what it names, so the size of the text and the number of copies together bound the memory.
const BYTES_MAX: usize = 1 << 20;
const ALIASED_VALUES_MAX: usize = 256;
/// How much of a line an error quotes.
const QUOTED_CHARS_MAX: usize = 60;

/// Parses the first YAML document in `text`, and returns its top-level entries. `origin` names the text in errors.
pub(super) fn parse(text: &str, origin: &str) -> Result<Entries, ProfileError> {
    if text.len() > BYTES_MAX {
        let message = format!("has more than {} MiB, which is too much for a load", BYTES_MAX >> 20);
        return Err(ProfileError::without_line(origin, message));
    }
    let root = load(text, origin)?;
    let line = root.as_ref().map_or(1, |root| root.span.start.line());
    match root.map(|root| convert(root, origin)).transpose()?.flatten() {
        Some(Value::Table(entries)) => Ok(entries),
        _ => Err(ProfileError::at(origin, line, "wants keys like `topics: 1`")),
    }
}

/// Loads the first YAML document, or returns `None` if the text has none. saphyr's loader does not limit nesting, so
/// this function passes the parser's events to it one by one and counts the depth.
fn load<'t>(text: &'t str, origin: &str) -> Result<Option<MarkedYaml<'t>>, ProfileError> {
    let mut loader = YamlLoader::<MarkedYaml<'t>>::default();
    // Scalars stay as they were written, so the name `1.10` keeps its zero.
    loader.early_parse(false);
    loader.alias_limit(ALIASED_VALUES_MAX);
    loader.alias_depth_limit(DEPTH_MAX + 1);
    let mut depth = 0;
    for next in Parser::new_from_str(text) {
        let (event, span) = next.map_err(|error| invalid(&error, text, origin))?;
        match event {
            Event::MappingStart(..) | Event::SequenceStart(..) => depth += 1,
            Event::MappingEnd | Event::SequenceEnd => depth -= 1,
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Err(tree::too_deep(origin, span.start.line()));
        }
        let is_last = event == Event::DocumentEnd;
        loader.on_event(event, span);
        if let Some(error) = loader.error() {
            return Err(invalid(error, text, origin));
        }
        if is_last {
            break;
        }
    }
    Ok(loader.into_documents().pop())
}

/// Converts a syntax error. saphyr's messages name no key, so the result quotes the start of the faulty line.
fn invalid(error: &ScanError, text: &str, origin: &str) -> ProfileError {
    let line = error.marker().line();
    let written = text.lines().nth(line.saturating_sub(1)).unwrap_or_default().trim();
    let quoted: String = written.chars().take(QUOTED_CHARS_MAX).collect();
    let message = if quoted.is_empty() {
        format!("is no YAML: {}", error.info())
    } else {
        format!("is no YAML at `{quoted}`: {}", error.info())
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
        YamlData::Mapping(mapping) => {
            let mut entries = Entries::new();
            for (key, value) in mapping {
                let line = key.span.start.line();
                let YamlData::Representation(key, ..) = key.data else {
                    return Err(ProfileError::at(origin, line, "has a key that is not a scalar"));
                };
                // `<<` is YAML's merge key. If it were ignored like an unknown key, the load would silently lack the
                // merged keys.
                if key == "<<" {
                    return Err(ProfileError::at(
                        origin,
                        line,
                        "`<<` does not merge here; write its keys out",
                    ));
                }
                if let Some(value) = convert(value, origin)? {
                    tree::insert(&mut entries, key.into_owned(), Node { line, value }, origin)?;
                }
            }
            Ok(Some(Value::Table(entries)))
        }
        _ => Err(ProfileError::at(
            origin,
            yaml.span.start.line(),
            "has a value that is not a scalar, list or table",
        )),
    }
}
