//! RESP2, the Redis protocol: command encoding and zero-copy reply parsing.

use bytes::{Bytes, BytesMut};

/// The longest line: a status or an error.
const LONGEST_LINE: usize = 64 * 1024;

/// Appends a command to the output buffer.
pub(super) fn command(into: &mut BytesMut, words: &[&[u8]]) {
    begin(into, words.len());
    for word in words {
        self::word(into, word);
    }
}

/// Appends the header of a command of `words` words. [`word`] appends each of them.
#[inline]
pub(super) fn begin(into: &mut BytesMut, words: usize) {
    length(into, b'*', words);
}

/// Appends the header of a bulk string of `bytes` bytes. The caller appends the bytes and the CRLF.
#[inline]
pub(super) fn begin_word(into: &mut BytesMut, bytes: usize) {
    length(into, b'$', bytes);
}

#[inline]
pub(super) fn word(into: &mut BytesMut, word: &[u8]) {
    begin_word(into, word.len());
    into.extend_from_slice(word);
    into.extend_from_slice(b"\r\n");
}

#[inline]
fn length(into: &mut BytesMut, kind: u8, length: usize) {
    // Most words are short, and copies of a fixed size need no call.
    let digit = |worth: usize| b"0123456789"[length / worth % 10];
    match length {
        ..10 => into.extend_from_slice(&[kind, digit(1), b'\r', b'\n']),
        10..100 => into.extend_from_slice(&[kind, digit(10), digit(1), b'\r', b'\n']),
        100..1_000 => into.extend_from_slice(&[kind, digit(100), digit(10), digit(1), b'\r', b'\n']),
        _ => {
            into.extend_from_slice(&[kind]);
            into.extend_from_slice(itoa::Buffer::new().format(length).as_bytes());
            into.extend_from_slice(b"\r\n");
        }
    }
}

/// The reply is not valid RESP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the answer is not in Redis' protocol")]
pub(super) struct Malformed;

/// The length of the first reply in `buffer`, nested items included; `None` while it is incomplete.
pub(super) fn whole(buffer: &[u8]) -> Result<Option<usize>, Malformed> {
    Scanner::default().whole(buffer)
}

/// Finds the end of a reply that arrives in parts, and reads each part once.
#[derive(Debug)]
pub(super) struct Scanner {
    at: usize,
    items_left: usize,
}

impl Default for Scanner {
    fn default() -> Self {
        Self { at: 0, items_left: 1 }
    }
}

impl Scanner {
    /// As [`whole`]. After `None`, the next call must pass the same buffer with more bytes appended.
    pub(super) fn whole(&mut self, buffer: &[u8]) -> Result<Option<usize>, Malformed> {
        while self.items_left > 0 {
            if let Some((kind, length, next)) = short_header(buffer, self.at) {
                (self.at, self.items_left) = match kind {
                    b'$' => (next + length + 2, self.items_left - 1),
                    _ => (next, (self.items_left - 1).saturating_add(length)),
                };
                continue;
            }
            let Some((kind, text, next)) = line(buffer, self.at)? else { return Ok(None) };
            let (bytes, items) = match kind {
                b'+' | b'-' | b':' => (0, 0),
                b'$' => (usize::try_from(number(text)?).map_or(0, |length| length + 2), 0),
                b'*' => (0, usize::try_from(number(text)?).unwrap_or(0)),
                _ => return Err(Malformed),
            };
            self.at = next.saturating_add(bytes);
            self.items_left = (self.items_left - 1).saturating_add(items);
        }
        Ok((self.at <= buffer.len()).then(|| std::mem::take(self).at))
    }
}

/// The header of a bulk string or an array with a length below 1,000, as nearly all are: its kind, the length, and
/// where the next line begins. Matching it whole saves the search for its end.
#[inline]
fn short_header(buffer: &[u8], at: usize) -> Option<(u8, usize, usize)> {
    let digit = |byte: u8| byte.is_ascii_digit().then(|| usize::from(byte - b'0'));
    let [kind @ (b'$' | b'*'), ref rest @ ..] = *buffer.get(at..)? else { return None };
    match *rest {
        [ones, b'\r', _, ..] => Some((kind, digit(ones)?, at + 4)),
        [tens, ones, b'\r', _, ..] => Some((kind, digit(tens)? * 10 + digit(ones)?, at + 5)),
        [hundreds, tens, ones, b'\r', _, ..] => {
            Some((kind, digit(hundreds)? * 100 + digit(tens)? * 10 + digit(ones)?, at + 6))
        }
        _ => None,
    }
}

/// A line's kind, its text, and where the next one begins.
type Line<'a> = (u8, &'a [u8], usize);

#[inline]
fn line(buffer: &[u8], at: usize) -> Result<Option<Line<'_>>, Malformed> {
    let rest = buffer.get(at..).unwrap_or_default();
    match rest.iter().take(LONGEST_LINE).position(|&byte| byte == b'\r') {
        Some(0) => Err(Malformed),
        Some(end) if rest.len() < end + 2 => Ok(None),
        Some(end) => Ok(Some((rest[0], &rest[1..end], at + end + 2))),
        None if rest.len() >= LONGEST_LINE => Err(Malformed),
        None => Ok(None),
    }
}

#[inline]
fn number(text: &[u8]) -> Result<i64, Malformed> {
    let number = match text {
        [b'-', digits @ ..] => decimal(digits).and_then(|number| 0_i64.checked_sub_unsigned(number)),
        digits => decimal(digits).and_then(|number| number.try_into().ok()),
    };
    number.ok_or(Malformed)
}

/// `str::parse` needs a check for UTF-8 first, which costs more than the parsing.
#[inline]
pub(super) fn decimal(digits: &[u8]) -> Option<u64> {
    let digit = |byte: &u8| char::from(*byte).to_digit(10).map(u64::from);
    digits.first()?;
    // Nineteen digits cannot overflow, and the check takes longer than the multiplication.
    let (safe, rest) = digits.split_at(digits.len().min(19));
    let sum = safe.iter().try_fold(0, |sum, byte| Some(sum * 10 + digit(byte)?))?;
    rest.iter().try_fold(sum, |sum: u64, byte| sum.checked_mul(10)?.checked_add(digit(byte)?))
}

/// One item of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Item {
    Text(Bytes),
    Error(Bytes),
    Number(i64),
    /// An array header, with the number of items that follow.
    List(usize),
    Nothing,
}

/// A whole reply, read item by item.
#[derive(Clone, Debug)]
pub(super) struct Reply {
    frame: Bytes,
    at: usize,
}

impl Reply {
    /// `frame` must be one complete reply, as delimited by [`whole`].
    pub(super) fn new(frame: Bytes) -> Self {
        Self { frame, at: 0 }
    }

    pub(super) fn next(&mut self) -> Result<Item, Malformed> {
        let (kind, text, next) = line(&self.frame, self.at)?.ok_or(Malformed)?;
        let text_at = self.at + 1..next - 2;
        let item = match kind {
            b'+' => Item::Text(self.frame.slice(text_at)),
            b'-' => Item::Error(self.frame.slice(text_at)),
            b':' => Item::Number(number(text)?),
            b'$' => match usize::try_from(number(text)?) {
                Ok(length) => {
                    self.at = next + length + 2;
                    return Ok(Item::Text(self.frame.slice(next..next + length)));
                }
                Err(_) => Item::Nothing,
            },
            b'*' => usize::try_from(number(text)?).map_or(Item::Nothing, Item::List),
            _ => return Err(Malformed),
        };
        self.at = next;
        Ok(item)
    }

    /// Reads an array header and returns the number of items; 0 for a null array.
    #[inline]
    pub(super) fn list(&mut self) -> Result<usize, Malformed> {
        if let Some((b'*', count, next)) = short_header(&self.frame, self.at) {
            self.at = next;
            return Ok(count);
        }
        self.long_list()
    }

    #[cold]
    fn long_list(&mut self) -> Result<usize, Malformed> {
        match self.next()? {
            Item::List(count) => Ok(count),
            Item::Nothing => Ok(0),
            _ => Err(Malformed),
        }
    }

    #[inline]
    pub(super) fn text(&mut self) -> Result<Bytes, Malformed> {
        if let Some((b'$', length, next)) = short_header(&self.frame, self.at) {
            self.at = next + length + 2;
            return Ok(self.frame.slice(next..next + length));
        }
        self.long_text()
    }

    #[inline(never)]
    fn long_text(&mut self) -> Result<Bytes, Malformed> {
        if let Item::Text(text) = self.next()? { Ok(text) } else { Err(Malformed) }
    }

    /// As [`text`](Self::text) for a bulk string, without the cost of sharing the buffer.
    #[inline]
    pub(super) fn word(&mut self) -> Result<&[u8], Malformed> {
        if let Some((b'$', length, next)) = short_header(&self.frame, self.at) {
            self.at = next + length + 2;
            return Ok(&self.frame[next..next + length]);
        }
        self.long_word()
    }

    #[cold]
    fn long_word(&mut self) -> Result<&[u8], Malformed> {
        let Some((b'$', length, next)) = line(&self.frame, self.at)? else { return Err(Malformed) };
        let end = next + usize::try_from(number(length)?).map_err(|_| Malformed)?;
        self.at = end + 2;
        Ok(&self.frame[next..end])
    }

    /// The last `length` bytes of the [`word`](Self::word) that was just read.
    pub(super) fn end_of_word(&self, length: usize) -> Bytes {
        self.frame.slice(self.at - 2 - length..self.at - 2)
    }

    /// A number that is not negative.
    pub(super) fn count(&mut self) -> Result<u64, Malformed> {
        let Item::Number(number) = self.next()? else { return Err(Malformed) };
        u64::try_from(number).map_err(|_| Malformed)
    }

    /// Skips the next item, nested items included.
    pub(super) fn skip(&mut self) -> Result<(), Malformed> {
        self.at += whole(&self.frame[self.at..])?.ok_or(Malformed)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_headers_are_read_alike() {
        for length in [0, 9, 10, 99, 100, 999, 1_000] {
            let (text, mut frame) = (vec![b'\r'; length], BytesMut::new());
            command(&mut frame, &vec![&text[..]; length.max(2)]);
            assert_eq!(whole(&frame), Ok(Some(frame.len())));
            assert!(
                (0..frame.len().min(30)).chain([frame.len() - 1]).all(|cut| whole(&frame[..cut]) == Ok(None))
            );
            let mut reply = Reply::new(frame.freeze());
            assert_eq!(reply.list(), Ok(length.max(2)));
            assert_eq!(reply.word(), Ok(&text[..]));
            assert_eq!(reply.text(), Ok(text.into()));
        }
    }

    #[test]
    fn a_reply_is_whole_when_its_last_byte_is_there() {
        let reply = b"*3\r\n$3\r\na\r\n\r\n*2\r\n:7\r\n$-1\r\n-ERR no\r\n+next\r\n";
        let end = reply.len() - 7;
        let mut scanner = Scanner::default();
        for length in 0..end {
            assert_eq!(scanner.whole(&reply[..length]), Ok(None), "{length}");
            assert_eq!(whole(&reply[..length]), Ok(None), "{length}");
        }
        assert_eq!(whole(reply), Ok(Some(end)));
        assert_eq!((scanner.whole(reply), scanner.whole(&reply[end..])), (Ok(Some(end)), Ok(Some(7))));
        let mut items = Reply::new(Bytes::from_static(&reply[..end]));
        assert_eq!(items.list(), Ok(3));
        assert_eq!(items.text(), Ok(Bytes::from_static(b"a\r\n")));
        let mut skipping = items.clone();
        skipping.skip().unwrap();
        assert_eq!(skipping.next(), Ok(Item::Error(Bytes::from_static(b"ERR no"))));
        assert_eq!(
            (items.list(), items.next(), items.next()),
            (Ok(2), Ok(Item::Number(7)), Ok(Item::Nothing))
        );
        assert_eq!(whole(b"HTTP/1.1 400\r\n"), Err(Malformed));
    }

    #[test]
    fn numbers_are_written_and_read_as_the_standard_library_does() {
        for bytes in 0..1_100 {
            let mut sent = BytesMut::new();
            begin_word(&mut sent, bytes);
            assert_eq!(sent, format!("${bytes}\r\n"));
        }
        for text in
            ["", "-", "0", "-1", "1x", "-9223372036854775808", "9223372036854775808", "99999999999999999999"]
        {
            assert_eq!(number(text.as_bytes()).ok(), text.parse().ok(), "{text}");
        }
    }

    #[test]
    fn a_command_is_a_list_of_words() {
        let mut sent = BytesMut::new();
        command(&mut sent, &[b"GET", b"", b"a b"]);
        assert_eq!(sent, "*3\r\n$3\r\nGET\r\n$0\r\n\r\n$3\r\na b\r\n");
    }
}
