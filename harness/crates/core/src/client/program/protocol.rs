//! The lines between the harness and a program. It uses no clock, process or socket.

use std::fmt::{self, Write as _};
use std::io;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use bytes::{Buf as _, BufMut as _, BytesMut};
use serde::Deserialize;
use serde::de::{Deserializer, Error as _};
use tokio_util::codec::Decoder;

use crate::envelope::{self, Envelope, Received};

/// Raise it only for a change with which an existing adapter would stop working.
pub(super) const VERSION: u32 = 1;
/// The longest line that a program may write.
const LINE_BYTES_MAX: usize = 64 * 1024;
/// How much of a wrong line an error quotes.
const QUOTED_CHARS: usize = 160;

pub(super) const DEPTH: &[u8] = b"{\"type\":\"depth\"}\n";
pub(super) const REMOVE: &[u8] = b"{\"type\":\"remove\"}\n";

/// A line from a program. Unknown fields are ignored, so that the protocol can gain some.
#[derive(Debug, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case", expecting = "an object with a `type`")]
pub(crate) enum Line {
    Ready {
        protocol: u32,
        version: Option<String>,
    },
    Sent {
        id: JobId,
    },
    Rejected {
        id: JobId,
        why: String,
    },
    Unknown {
        id: JobId,
        why: String,
    },
    Depth {
        waiting: u32,
        /// `null` if the program cannot count them. A field that is missing or misspelt is an error.
        #[serde(deserialize_with = "Option::deserialize")]
        held: Option<u32>,
    },
    NoDepth {
        why: String,
        /// Whether the server said that the queue does not exist.
        #[serde(default)]
        gone: bool,
    },
    Started {
        id: JobId,
        crc: u32,
        at_us: Option<u64>,
    },
    Done {
        id: JobId,
        at_us: Option<u64>,
    },
    Failed {
        id: JobId,
        why: Option<String>,
        at_us: Option<u64>,
    },
}

/// A job's envelope, sealed together with the CRC-32 of its body and the size of its message. So judging a job needs no memory of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JobId(pub(super) [u8; Self::BYTES]);

impl JobId {
    pub(super) const BYTES: usize = envelope::LEN + 8;

    /// The envelope and the CRC; `None` for a job of another trial.
    pub(crate) fn open(&self, trial_id: u64) -> Result<Option<(Envelope, u32)>, String> {
        let [.., a, b, c, d, e, f, g, h] = self.0;
        let crc = u32::from_le_bytes([a, b, c, d]);
        let payload_bytes = u32::from_le_bytes([e, f, g, h]);
        match Envelope::open(&self.0, trial_id) {
            Received::Intact(envelope) => Ok(Some((Envelope { payload_bytes, ..envelope }, crc))),
            Received::Stray => Ok(None),
            Received::Corrupted => Err("wrote an `id` that is not that of a `send`".to_owned()),
        }
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE64.encode(self.0))
    }
}

impl<'de> Deserialize<'de> for JobId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut bytes = [0; Self::BYTES];
        match BASE64.decode_slice(<&str>::deserialize(deserializer)?, &mut bytes) {
            Ok(Self::BYTES) => Ok(Self(bytes)),
            _ => Err(D::Error::custom("`id` is not that of a `send`")),
        }
    }
}

/// Writes `send` lines, and keeps its buffers between them.
#[derive(Default)]
pub(super) struct SendWriter {
    sealed: BytesMut,
    id: String,
    encoded: String,
}

impl SendWriter {
    /// Appends a line to `out`. A body that is not text becomes Base64, cut to the body's length: a program's queue
    /// must not carry a third more than the other subjects do.
    pub(super) fn write(
        &mut self,
        job: &Envelope,
        work: Duration,
        key: &[u8],
        body: &[u8],
        out: &mut BytesMut,
    ) -> JobId {
        let body = match str::from_utf8(body).ok().filter(|text| is_plain(text)) {
            Some(text) => text,
            None => {
                self.encoded.clear();
                BASE64.encode_string(&body[..(body.len() * 3).div_ceil(4)], &mut self.encoded);
                &self.encoded[..body.len()]
            }
        };
        self.sealed.clear();
        let crc_and_size = [crc32fast::hash(body.as_bytes()), job.payload_bytes].map(u32::to_le_bytes);
        job.seal(crc_and_size.as_flattened(), &mut self.sealed);
        self.id.clear();
        BASE64.encode_string(&self.sealed, &mut self.id);
        // Writing to memory cannot fail.
        let _ = write!(out, r#"{{"type":"send","id":"{}","work_us":{},"body":"#, self.id, work.as_micros());
        let _ = serde_json::to_writer(out.writer(), body);
        if !key.is_empty() {
            out.put_slice(br#","key":"#);
            let _ = serde_json::to_writer(out.writer(), &String::from_utf8_lossy(key));
        }
        out.put_slice(b"}\n");
        JobId(self.sealed[..].try_into().expect("an envelope, a CRC and a size were sealed"))
    }
}

/// Reads a program's lines. A wrong one is an error of the kind `InvalidData`, which says what the program did.
pub(super) struct LineDecoder;

impl Decoder for LineDecoder {
    type Item = Line;
    type Error = io::Error;

    fn decode(&mut self, bytes: &mut BytesMut) -> io::Result<Option<Line>> {
        let Some(end) = bytes.iter().take(LINE_BYTES_MAX).position(|byte| *byte == b'\n') else {
            return match bytes.len() {
                ..LINE_BYTES_MAX => Ok(None),
                _ => Err(invalid_line(format!("wrote a line of more than {} KiB", LINE_BYTES_MAX / 1024))),
            };
        };
        let line = serde_json::from_slice(&bytes[..end]).map_err(|error| {
            let line = quoted(&String::from_utf8_lossy(&bytes[..end]));
            let error = quoted(&error.to_string());
            invalid_line(format!("wrote `{line}`, which is not in the protocol: {error}"))
        })?;
        bytes.advance(end + 1);
        Ok(Some(line))
    }

    /// A kill may cut the last line short.
    fn decode_eof(&mut self, bytes: &mut BytesMut) -> io::Result<Option<Line>> {
        self.decode(bytes)
    }
}

/// The beginning of a program's text, safe to print.
pub(crate) fn quoted(text: &str) -> String {
    text.chars().take(QUOTED_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Whether a text has no control character but white space.
fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| byte >= b' ' || byte.is_ascii_whitespace())
}

fn invalid_line(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const JOB: Envelope =
        Envelope { trial_id: 7, sequence: 42, due: 1, key: 3, producer: 1, phase: 2, payload_bytes: 300 };

    fn send(body: &[u8]) -> Value {
        let mut out = BytesMut::new();
        SendWriter::default().write(&JOB, Duration::from_millis(20), b"a\"b", body, &mut out);
        assert_eq!(out.iter().position(|byte| *byte == b'\n'), Some(out.len() - 1));
        serde_json::from_slice(&out).unwrap()
    }

    #[test]
    fn an_id_brings_back_the_envelope_and_the_crc_however_the_line_is_split() {
        let line = format!("{}\n", json!({ "type": "done", "id": send(b"123456789")["id"], "more": 1 }));
        for cut in 0..line.len() {
            let mut bytes = BytesMut::from(&line[..cut]);
            assert!(LineDecoder.decode_eof(&mut bytes).unwrap().is_none());
            bytes.put_slice(&line.as_bytes()[cut..]);
            let Some(Line::Done { id, .. }) = LineDecoder.decode(&mut bytes).unwrap() else {
                panic!("{cut}")
            };
            assert_eq!((id.open(7), id.open(8)), (Ok(Some((JOB, 0xcbf4_3926))), Ok(None)));
        }
    }

    #[test]
    fn text_stays_as_it_is_and_other_bodies_keep_their_length() {
        assert_eq!(send("{\"é\":\n1}".as_bytes())["body"], "{\"é\":\n1}");
        for (length, byte) in (0..20).flat_map(|length| [(length, 0), (length, 0xff)]) {
            let line = send(&vec![byte; length]);
            let body = line["body"].as_str().unwrap();
            assert!(body.len() == length && body.bytes().all(|it| it.is_ascii_graphic()), "{line}");
        }
    }

    #[test]
    fn a_wrong_line_is_named_in_a_short_and_printable_error() {
        for (line, wanted) in [
            ("\u{1b}[2Jhello".to_owned(), "wrote ` [2Jhello`"),
            (r#"{"type":"done","id":"7"}"#.to_owned(), "`id` is not that of a `send`"),
            (r#"{"type":"depth","waiting":-1,"held":0}"#.to_owned(), "-1"),
            (r#"{"type":"depth","waiting":1}"#.to_owned(), "missing field `held`"),
            (r#"{"type":"ready"}"#.to_owned(), "missing field `protocol`"),
            (json!({ "type": "x".repeat(9_000) }).to_string(), "unknown variant"),
            (" ".repeat(LINE_BYTES_MAX), "more than 64 KiB"),
        ] {
            let error = LineDecoder.decode(&mut BytesMut::from(&*(line + "\n"))).unwrap_err().to_string();
            assert!(error.contains(wanted) && error.len() < 400, "{error}");
        }
    }
}
