//! The name that a user gives a run.

use serde_json::Value;

/// The key of the record's `profile` that has the name. The format has no other room for a fact of a whole run.
const KEY: &str = "run_name";
/// The most characters of a name. It stands in sentences and above a column.
const LENGTH_MAX: usize = 80;

/// Why a text cannot name a run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("the name is empty; give a few words, like `main`")]
    Empty,
    #[error("the name has {0} characters; give at most {LENGTH_MAX}")]
    TooLong(usize),
    #[error("the name has the control character {}; give one line of plain text", .0.escape_unicode())]
    Control(char),
}

/// The name without the spaces around it.
///
/// # Errors
/// If it is empty, too long, or not one line of plain text.
pub fn parse_name(text: &str) -> Result<String, NameError> {
    if let Some(character) = text.chars().find(|character| is_control(*character)) {
        return Err(NameError::Control(character));
    }
    let name = text.trim();
    match name.chars().count() {
        0 => Err(NameError::Empty),
        1..=LENGTH_MAX => Ok(name.to_owned()),
        length => Err(NameError::TooLong(length)),
    }
}

/// Also Unicode's line breaks, and the marks that reverse the text after them.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Takes the name out of a recorded profile, so that it never counts as a part of the load. A record may have been edited,
/// so a name that the flag would refuse is dropped.
pub(super) fn take(profile: &mut Value) -> Option<String> {
    let table = profile.as_object_mut()?;
    let name = table.get_mut(KEY)?.take();
    // `remove` would change the order of the other keys.
    table.retain(|key, _| key != KEY);
    parse_name(name.as_str()?).ok()
}

/// The profile as a record has it.
pub(super) fn put(mut profile: Value, name: Option<String>) -> Value {
    if let Some((table, name)) = profile.as_object_mut().zip(name) {
        table.insert(KEY.to_owned(), name.into());
    }
    profile
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{gate::differences, run::Run};

    #[test]
    fn a_name_is_one_short_line() {
        assert_eq!(parse_name(" fix/größe #12 ").unwrap(), "fix/größe #12");
        assert_eq!(parse_name(&"ä".repeat(80)).unwrap().chars().count(), 80);
        assert_eq!(parse_name(&"ä".repeat(81)), Err(NameError::TooLong(81)));
        assert_eq!(parse_name("  "), Err(NameError::Empty));
        for character in ['\n', '\u{1b}', '\u{202e}'] {
            assert_eq!(parse_name(&format!("a{character}b")), Err(NameError::Control(character)));
        }
    }

    #[test]
    fn the_record_keeps_the_name_apart_from_the_load() {
        let (plain, _) = crate::sample::raw(1);
        let named = Run { name: Some("main".to_owned()), ..Run::decode(&plain) }.encode();
        assert_eq!(named.profile[KEY], "main");
        assert_eq!(Run::decode(&named).name.as_deref(), Some("main"));
        assert_eq!(Run::decode(&named).profile.as_written, plain.profile);
        assert_eq!(differences(&named, &plain), [""; 0]);
    }
}
