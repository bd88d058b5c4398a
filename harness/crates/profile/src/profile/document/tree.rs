//! A parsed load description: texts, lists and tables, each with its line.

use indexmap::IndexMap;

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
