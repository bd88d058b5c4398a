//! Lets the YAML parser read JSON, with what people keep of a script.
//!
//! YAML already has JSON's brackets, and also single quotes, bare keys and values, a last comma and `#` comments. It
//! lacks four things of JavaScript: comments with slashes, a bare key with no space after its colon, the escapes `\'`
//! and `\ud83d\ude80`, and the `;` after the last bracket.

/// Spells those four things as YAML does. Every line keeps its number.
pub(super) fn to_yaml(text: &str) -> String {
    let mut yaml = String::with_capacity(text.len());
    let mut rest = text;
    let mut is_in_key = false;
    while let Some(first) = rest.chars().next() {
        let begins_word = yaml.is_empty() || yaml.ends_with(char::is_whitespace);
        let mut length = first.len_utf8();
        if rest.starts_with("//") || first == '#' && begins_word {
            length = rest.find('\n').unwrap_or(rest.len());
        } else if rest.starts_with("/*") {
            length = rest.find("*/").map_or(rest.len(), |end| end + 2);
            yaml.extend(rest[..length].chars().map(|c| if c == '\n' { c } else { ' ' }));
        } else if first == '"' || first == '\'' {
            length = quoted_length(rest, first);
            yaml += &with_escapes_of_yaml(&rest[..length]);
        } else if first == ';' && yaml.trim_end().ends_with('}') {
            break;
        } else {
            yaml.push(first);
            if first == ':' && is_in_key && !rest.starts_with(": ") {
                yaml.push(' ');
            }
            match first {
                '{' | ',' => is_in_key = true,
                ':' => is_in_key = false,
                _ => {}
            }
        }
        rest = &rest[length..];
    }
    yaml
}

/// The bytes of the string that `text` begins with, both quotes included. One that is never closed takes all the text.
fn quoted_length(text: &str, quote: char) -> usize {
    let mut characters = text.char_indices().skip(1);
    while let Some((at, character)) = characters.next() {
        if character == quote {
            return at + 1;
        }
        if character == '\\' {
            characters.next();
        }
    }
    text.len()
}

/// Rewrites the escapes of a string in quotes that YAML does not have.
fn with_escapes_of_yaml(quoted: &str) -> String {
    if let Some(inner) = quoted.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        return format!("'{}'", inner.replace("\\'", "''"));
    }
    match serde_json::from_str::<serde_json::Value>(quoted) {
        // serde_json writes a pair of surrogates as its character.
        Ok(string) => string.to_string(),
        // The parser reads it, or says what is wrong with it.
        Err(_) => quoted.to_owned(),
    }
}
