//! The little that a profile itself must know of `[subjects.NAME]`: which keys are paths, and how server settings nest.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use toml::{Table, Value};

use crate::added_backends;

/// The backend that runs a user's own workers.
pub(crate) const PROGRAM: &str = "program";
pub(crate) const DIRECTORY: &str = "directory";
pub(crate) const SERVER_SETTINGS: &str = "server_settings";
pub(crate) const SERVER_FILE: &str = "server_file";

/// If the subject is a user's program, puts `base` in front of its relative `directory`, which defaults to `.`.
pub(super) fn resolve_directory(name: &str, subject: &mut Table, base: &Path) {
    let backend = subject.get("backend").and_then(Value::as_str).unwrap_or(name);
    // A user may have added a backend of their own named `program`, whose settings are not ours to change.
    if backend.eq_ignore_ascii_case(PROGRAM)
        && !added_backends::has(PROGRAM)
        && let Value::String(directory) = subject.entry(DIRECTORY).or_insert(".".into())
    {
        *directory = base.join(&directory).components().collect::<PathBuf>().display().to_string();
    }
}

/// Puts `base` in front of the relative `server_file` of a subject, and of each of its children.
pub(crate) fn resolve_server_file(subject: &mut Table, base: &Path) {
    if let Some(Value::String(path)) = subject.get_mut(SERVER_FILE)
        && !path.is_empty()
    {
        *path = base.join(&path).display().to_string();
    }
    // The children of a composite have their tables within that of the subject.
    for (key, value) in subject.iter_mut() {
        if key != SERVER_SETTINGS
            && let Value::Table(inner) = value
        {
            resolve_server_file(inner, base);
        }
    }
}

/// Flattens a table of `server_settings` to texts under dotted keys, like `num.io.threads`. Fails at a list or a date.
pub(super) fn flat_settings(table: &Table) -> Result<BTreeMap<String, String>, String> {
    let mut settings = BTreeMap::new();
    flatten("", table, &mut settings)?;
    Ok(settings)
}

/// Adds the values of `table` to `settings`, each under its dotted key after `prefix`.
///
/// To TOML, `num.io.threads = 8` is a table in a table. A key in one piece, as a sweep sets it, overrides that form, so
/// the inner tables go first.
pub fn flatten(prefix: &str, table: &Table, settings: &mut BTreeMap<String, String>) -> Result<(), String> {
    for (key, value) in table {
        if let Value::Table(inner) = value {
            flatten(&format!("{prefix}{key}."), inner, settings)?;
        }
    }
    for (key, value) in table {
        let key = format!("{prefix}{key}");
        let text = match value {
            Value::Table(_) => continue,
            Value::String(text) => text.clone(),
            Value::Integer(_) | Value::Float(_) | Value::Boolean(_) => value.to_string(),
            Value::Array(_) | Value::Datetime(_) => {
                return Err(format!("{key:?} must be a number, a switch or a string"));
            }
        };
        settings.insert(key, text);
    }
    Ok(())
}
