//! Reads text files in UTF-8, with or without a byte order mark, or in UTF-16, as Windows and spreadsheets save them.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

const BLOCK: usize = 64 << 10;

/// Opens the file as UTF-8 text, without its byte order mark.
pub(super) fn open(path: &Path) -> io::Result<Box<dyn BufRead>> {
    let mut file = BufReader::with_capacity(BLOCK, File::open(super::RunnerFiles::locate(path))?);
    let (mark_len, utf16) = match file.fill_buf()? {
        [0xef, 0xbb, 0xbf, ..] => (3, None),
        [0xff, 0xfe, ..] => (2, Some(u16::from_le_bytes as fn([u8; 2]) -> u16)),
        [0xfe, 0xff, ..] => (2, Some(u16::from_be_bytes as fn([u8; 2]) -> u16)),
        _ => (0, None),
    };
    file.consume(mark_len);
    Ok(match utf16 {
        None => Box::new(file),
        Some(unit) => {
            Box::new(BufReader::with_capacity(BLOCK, Utf16 { file, unit, high: None, text: VecDeque::new() }))
        }
    })
}

/// The whole text.
pub(super) fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    open(path)?.read_to_end(&mut bytes)?;
    String::from_utf8(bytes).map_err(|error| {
        let valid = error.utf8_error().valid_up_to();
        let line = error.as_bytes()[..valid].iter().filter(|&&byte| byte == b'\n').count() + 1;
        let message = format!("line {line} is not UTF-8; save the file in that encoding");
        io::Error::new(io::ErrorKind::InvalidData, message)
    })
}

/// Text in UTF-16, read as UTF-8.
struct Utf16 {
    file: BufReader<File>,
    unit: fn([u8; 2]) -> u16,
    /// A high surrogate whose low surrogate is in the next block.
    high: Option<u16>,
    /// Decoded and not yet read.
    text: VecDeque<u8>,
}

impl Utf16 {
    fn next_block(&mut self) -> io::Result<()> {
        let mut block = Vec::with_capacity(BLOCK);
        self.file.by_ref().take(BLOCK as u64).read_to_end(&mut block)?;
        let is_last = block.len() < BLOCK;
        let broken = || {
            io::Error::new(
                io::ErrorKind::InvalidData,
                "it has a UTF-16 byte order mark but is not valid UTF-16",
            )
        };
        if !block.len().is_multiple_of(2) {
            return Err(broken());
        }
        let pairs = block.chunks_exact(2).map(|pair| (self.unit)([pair[0], pair[1]]));
        let mut units: Vec<u16> = self.high.take().into_iter().chain(pairs).collect();
        if !is_last {
            self.high = units.pop_if(|unit| (0xd800..0xdc00).contains(unit));
        }
        self.text = String::from_utf16(&units).map_err(|_| broken())?.into_bytes().into();
        Ok(())
    }
}

impl Read for Utf16 {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.text.is_empty() {
            self.next_block()?;
        }
        self.text.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_marks_and_utf_16_make_no_difference() {
        // Longer than a block, with a surrogate pair across the block boundary.
        let text = format!("a{}\u{e9}", "\u{1f680}".repeat(40_000));
        let units = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let file = tempfile::NamedTempFile::new().unwrap();
        for (mark, content) in [
            (&[][..], text.clone().into_bytes()),
            (&[0xef, 0xbb, 0xbf], text.clone().into_bytes()),
            (&[0xff, 0xfe], units(u16::to_le_bytes)),
            (&[0xfe, 0xff], units(u16::to_be_bytes)),
        ] {
            std::fs::write(file.path(), [mark, &content].concat()).unwrap();
            assert!(read(file.path()).unwrap() == text, "{mark:x?}");
        }
        std::fs::write(file.path(), b"a\nZ\xfcrich\n").unwrap();
        assert!(read(file.path()).unwrap_err().to_string().contains("line 2 is not UTF-8"));
    }
}
