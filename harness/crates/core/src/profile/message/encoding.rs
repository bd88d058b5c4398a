//! Tells text from binary data, and takes off what an editor added to the text.

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// What a single file holds.
pub(super) enum Content {
    /// In UTF-8, or in an older encoding that agrees with ASCII, such as Windows-1252.
    Text(Vec<u8>),
    Binary(Vec<u8>),
}

/// An editor's byte order mark or UTF-16 is not meant for the service. All other bytes stay as they are.
pub(super) fn decode(mut bytes: Vec<u8>) -> Content {
    let unit: fn([u8; 2]) -> u16 = match bytes[..] {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => {
            let unmarked = bytes.strip_prefix(UTF8_MARK).unwrap_or(&bytes);
            if std::str::from_utf8(unmarked).is_err() && !is_older_text(unmarked) {
                return Content::Binary(bytes);
            }
            let mark_len = bytes.len() - unmarked.len();
            bytes.drain(..mark_len);
            return Content::Text(bytes);
        }
    };
    let units = bytes[2..].chunks_exact(2).map(|pair| unit([pair[0], pair[1]]));
    match char::decode_utf16(units).collect::<Result<String, _>>() {
        Ok(text) if bytes.len().is_multiple_of(2) => Content::Text(text.into_bytes()),
        _ => Content::Binary(bytes),
    }
}

/// Binary formats write lengths and tags as control characters. MessagePack and CBOR may have none, but their maps and
/// arrays begin with a byte that is no letter.
fn is_older_text(bytes: &[u8]) -> bool {
    let is_control = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    !matches!(bytes.first(), Some(0x80..0xc0)) && !bytes.iter().any(is_control)
}
