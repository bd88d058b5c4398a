//! Turns the bytes of a user's file into UTF-8.
//!
//! Windows and spreadsheets begin a file with a byte order mark, and may save it in UTF-16. Only the mark tells the
//! encoding. Bytes without one pass as they are, so that the caller can name the line that is not UTF-8, or keep it.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// Reads `source` without its byte order mark, and UTF-16 as UTF-8. Half a character of UTF-16 becomes U+FFFD.
///
/// A read fails once `source` has given more than `bytes_max`.
pub fn decoding(source: impl Read, bytes_max: u64) -> impl Read {
    let bounded = Bounded { source, bytes_max, bytes_read: 0 };
    DecodeReaderBytesBuilder::new().strip_bom(true).utf8_passthru(true).build(bounded)
}

/// The whole text of `source`, by [`decoding`].
///
/// # Errors
/// When it cannot be read, has more than `bytes_max`, or has a line that is not UTF-8. No error quotes the text.
pub fn read(source: impl Read, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    decoding(source, bytes_max).read_to_end(&mut bytes)?;
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.split(|&byte| byte == b'\n').count();
        let message = format!("line {line} is not UTF-8; save the file in that encoding");
        io::Error::new(io::ErrorKind::InvalidData, message)
    })
}

/// The whole text of the file at `path`, by [`read`].
///
/// # Errors
/// As [`read`], and when the file cannot be opened.
pub fn read_file(path: &Path, bytes_max: u64) -> io::Result<String> {
    read(File::open(path)?, bytes_max)
}

/// All bytes of the file at `path`, as they are.
///
/// # Errors
/// When it cannot be read. The kind is `FileTooLarge` if it has more than `bytes_max`.
pub fn read_bytes(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let source = File::open(path)?;
    let length = source.metadata()?.len();
    if length > bytes_max {
        return Err(too_large(bytes_max));
    }
    let mut bytes = Vec::with_capacity(usize::try_from(length).unwrap_or_default());
    // A file may grow, and a pipe has no length.
    Bounded { source, bytes_max, bytes_read: 0 }.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// As [`decoding`], for bytes that may be binary data and only look as if they had a mark. It replaces nothing, and
/// copies only UTF-16. `None` if what follows a mark of UTF-16 is not UTF-16.
pub fn decode_exactly(bytes: &[u8]) -> Option<Cow<'_, [u8]>> {
    let (encoding, mark_len) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let unmarked = &bytes[mark_len..];
    if encoding == UTF_8 {
        return Some(Cow::Borrowed(unmarked));
    }
    let text = encoding.decode_without_bom_handling_and_without_replacement(unmarked)?;
    Some(Cow::Owned(text.into_owned().into_bytes()))
}

/// Unlike [`Read::take`], it fails at its bound, so that nobody takes a part for the whole.
struct Bounded<R> {
    source: R,
    bytes_max: u64,
    bytes_read: u64,
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(buffer)?;
        self.bytes_read += length as u64;
        if self.bytes_read <= self.bytes_max { Ok(length) } else { Err(too_large(self.bytes_max)) }
    }
}

fn too_large(bytes_max: u64) -> io::Error {
    let message = match bytes_max {
        bytes if bytes.is_multiple_of(1 << 20) => format!("it has more than {} MiB", bytes >> 20),
        bytes => format!("it has more than {bytes} bytes"),
    };
    io::Error::new(io::ErrorKind::FileTooLarge, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_marks_and_utf_16_make_no_difference() {
        // Longer than the decoder's buffer, with a surrogate pair across its end.
        let text = format!("a{}\u{e9}", "\u{1f680}".repeat(40_000));
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.clone().into_bytes(),
            marked.clone().into_bytes(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            assert!(read(&bytes[..], 1 << 20).unwrap() == text, "{:x?}", &bytes[..3]);
            assert!(*decode_exactly(&bytes).unwrap() == *text.as_bytes(), "{:x?}", &bytes[..3]);
        }
        for only_a_mark in [&b"\xef\xbb\xbf"[..], b"\xff\xfe", b""] {
            assert_eq!(read(only_a_mark, 3).unwrap(), "");
        }
    }

    #[test]
    fn a_line_in_another_encoding_is_named() {
        for bytes in [&b"a\nZ\xfcrich\n"[..], b"\xef\xbb\xbfa\nZ\xfcrich\n"] {
            assert!(read(bytes, 100).unwrap_err().to_string().contains("line 2 is not UTF-8"));
        }
    }

    #[test]
    fn a_source_without_an_end_is_refused_at_the_bound() {
        assert_eq!(read(io::repeat(b'a'), 1 << 20).unwrap_err().to_string(), "it has more than 1 MiB");
        assert_eq!(read(&b"12345"[..], 4).unwrap_err().to_string(), "it has more than 4 bytes");
        assert_eq!(read(&b"1234"[..], 4).unwrap(), "1234");
        assert_eq!(read_bytes(Path::new("/dev/zero"), 4).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }

    #[test]
    fn binary_data_that_begins_like_utf_16_is_no_text() {
        assert_eq!(decode_exactly(b"\xff\xfea"), None);
        assert_eq!(decode_exactly(b"\xff\xfe\x00\xd8a\x00"), None);
    }
}
