//! Tells text from binary data, and takes off what an editor added to the text.

use std::borrow::Cow;

use queuebench_os::text;

/// What a single file holds.
pub(super) enum Content {
    /// In UTF-8, or in an older encoding that agrees with ASCII, such as Windows-1252.
    Text(Vec<u8>),
    Binary(Vec<u8>),
}

/// Decides whether a file is text or binary. Text loses its byte order mark and is converted from UTF-16, because those
/// come from an editor and are not meant for the service. All other bytes stay as they are.
pub(super) fn decode(mut bytes: Vec<u8>) -> Content {
    match text::decode_exactly(&bytes) {
        // `decode_exactly` returns owned bytes only if it has converted UTF-16.
        Some(Cow::Owned(converted)) => Content::Text(converted),
        Some(Cow::Borrowed(unmarked)) if str::from_utf8(unmarked).is_ok() || is_older_text(unmarked) => {
            let mark_len = bytes.len() - unmarked.len();
            bytes.drain(..mark_len);
            Content::Text(bytes)
        }
        _ => Content::Binary(bytes),
    }
}

/// Guesses whether bytes that are not UTF-8 are text in an older encoding, such as Windows-1252.
///
/// Binary formats write lengths and tags as control characters, which text lacks. MessagePack and CBOR may have none,
/// but their maps and arrays begin with a byte from 0x80 to 0xbf, which is no letter.
fn is_older_text(bytes: &[u8]) -> bool {
    let begins_like_binary = matches!(bytes.first(), Some(0x80..0xc0));
    !begins_like_binary && !bytes.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
}
