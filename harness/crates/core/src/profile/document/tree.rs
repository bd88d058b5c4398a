//! What a load description has in common in YAML and in JSON: texts, lists and tables, each with its line.

use indexmap::IndexMap;

use crate::profile::ProfileError;

/// The nesting limit. No real load is deeper, and without it a text of brackets would overflow the stack.
pub(super) const DEPTH_MAX: usize = 32;

/// In the order of the text.
pub(super) type Entries = IndexMap<String, Node>;

pub(super) struct Node {
    pub(super) line: usize,
    pub(super) value: Value,
}

/// Scalars are text; the code that reads a key decides its type. A null is left out, as the other tools do.
pub(super) enum Value {
    One(String),
    Many(Vec<Node>),
    Table(Entries),
}

/// Adds an entry to a table. Fails if the table has that key already.
pub(super) fn insert(
    entries: &mut Entries,
    key: String,
    node: Node,
    origin: &str,
) -> Result<(), ProfileError> {
    if entries.contains_key(&key) {
        return Err(ProfileError::at(origin, node.line, format!("`{key}` is given twice")));
    }
    entries.insert(key, node);
    Ok(())
}

pub(super) fn too_deep(origin: &str, line: usize) -> ProfileError {
    ProfileError::at(
        origin,
        line,
        format!("is nested too deeply for a load; want at most {DEPTH_MAX} levels"),
    )
}
