//! Half of a surrogate pair, as clients send it that cut text between the halves: it counts as U+FFFD. Bytes that
//! are not UTF-8 are refused instead, for they would grow threefold.

/// The body without such halves, unless there are none.
pub(super) fn mended(body: &[u8]) -> Option<String> {
    let mut rest = std::str::from_utf8(body).ok()?;
    let mut mended = String::with_capacity(body.len());
    while let Some(at) = rest.find('\\') {
        mended.push_str(&rest[..at]);
        rest = &rest[at..];
        let length = match (unit(rest), rest.get(6..).and_then(unit)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => 12,
            (Some(0xd800..0xe000), _) => {
                mended.push(char::REPLACEMENT_CHARACTER);
                rest = &rest[6..];
                continue;
            }
            // What is escaped may be a backslash itself.
            _ => 1 + rest[1..].chars().next().map_or(0, char::len_utf8),
        };
        mended.push_str(&rest[..length]);
        rest = &rest[length..];
    }
    mended.push_str(rest);
    (mended.as_bytes() != body).then_some(mended)
}

/// The unit of UTF-16 that `text` begins with, if it is written as an escape.
fn unit(text: &str) -> Option<u16> {
    u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok()
}
