//! Replaces lone surrogate escapes with U+FFFD. Clients send them when they cut text inside a surrogate pair. Invalid
//! UTF-8 is rejected instead, because replacing it could triple the size.

/// The body with lone surrogates replaced. `None` if it has none or is not UTF-8.
pub(super) fn replace_lone_surrogates(body: &[u8]) -> Option<String> {
    let mut rest = std::str::from_utf8(body).ok()?;
    let mut repaired = String::with_capacity(body.len());
    while let Some(at) = rest.find('\\') {
        repaired.push_str(&rest[..at]);
        rest = &rest[at..];
        let length = match (unit(rest), rest.get(6..).and_then(unit)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => 12,
            (Some(0xd800..0xe000), _) => {
                repaired.push(char::REPLACEMENT_CHARACTER);
                rest = &rest[6..];
                continue;
            }
            // Skip the escaped character too: it may be a backslash.
            _ => 1 + rest[1..].chars().next().map_or(0, char::len_utf8),
        };
        repaired.push_str(&rest[..length]);
        rest = &rest[length..];
    }
    repaired.push_str(rest);
    (repaired.as_bytes() != body).then_some(repaired)
}

/// The UTF-16 code unit of the `\u` escape that `text` starts with, if any.
fn unit(text: &str) -> Option<u16> {
    u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok()
}
