//! Whatever the crate exports has to keep working, so it exports only what the guide lists.

use std::collections::BTreeSet;

use crate::manual::{root, texts};

const ROOT: &str = include_str!("../../src/lib.rs");
const GUIDE: &str = include_str!("../../../docs/guide/rust.md");

/// The code of the crate's root, without its comments and the module `internal`.
fn code_for_users() -> String {
    let (before, internal) = ROOT.split_once("pub mod internal {").expect("the root has this module");
    let (_, after) = internal.split_once("\n}\n").expect("the module ends");
    let lines = before.lines().chain(after.lines());
    lines.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

/// The names that the statements `pub use` export. A glob gives `*`.
fn exported_names(code: &str) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for rest in code.split("pub use ").skip(1) {
        let (statement, _) = rest.split_once(';').expect("a statement ends");
        for path in statement.split(',') {
            let name = path.rsplit([':', '{']).next().unwrap_or(path);
            names.insert(name.trim_matches(|it: char| it.is_whitespace() || it == '}'));
        }
    }
    names.remove("");
    names
}

/// The names in the column `items` of the guide's last table.
fn listed_names() -> BTreeSet<&'static str> {
    let (_, section) = GUIDE.split_once("## The items").expect("the guide has this section");
    let cells = section.lines().filter_map(|row| row.split('|').nth(2));
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

#[test]
fn the_crate_exports_the_items_that_the_guide_lists() {
    assert_eq!(exported_names(&code_for_users()), listed_names());
}

#[test]
fn the_root_defines_no_item_and_exports_no_file() {
    for line in code_for_users().lines().map(str::trim) {
        let opens_a_list = line.starts_with("pub mod ") && line.ends_with('{');
        assert!(!line.starts_with("pub ") || line.starts_with("pub use ") || opens_a_list, "{line}");
    }
}

/// Users can call and implement a hidden member of what they get. What is not for them belongs beside those types.
#[test]
fn no_inner_crate_hides_an_item() {
    for folder in ["harness/crates", "reports", "system", "testcontainers"] {
        for (path, text) in texts(&root().join(folder)) {
            assert!(!text.contains("#[doc(hidden)]"), "{}", path.display());
        }
    }
}
