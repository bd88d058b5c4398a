//! HdrHistogram interval logs, format version 1.3, as text.
//!
//! The writer sets the base time to the start time and writes relative timestamps, payloads in the compressed V2
//! encoding, and maxima in milliseconds. The reader is as lenient as other tools (comments, legend, spaces for commas,
//! absolute timestamps), but reports a malformed line with its number instead of silently ending the log.

use std::{fmt::Write as _, io::Read as _};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use hdrhistogram::{
    Histogram,
    serialization::{Deserializer, Serializer as _, V2DeflateSerializer},
};
use jiff::Timestamp;

use super::Span;

/// Nanoseconds recorded, milliseconds printed.
const MAX_VALUE_DIVISOR: f64 = 1_000_000.0;
/// Timestamps that lie more than this before the start time are relative to it.
const YEAR_S: f64 = 365.0 * 24.0 * 3600.0;

/// Limit on a decompressed histogram: fifty times the size of our fullest one.
const COUNTS_BYTES_MAX: u32 = 16 << 20;

/// What can be wrong with a log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HlogError {
    /// A line that is neither comment, legend nor interval.
    #[error("line {line}: {reason}")]
    Malformed {
        /// Line number, from 1.
        line: usize,
        /// What is wrong with it.
        reason: String,
    },
    /// A histogram that the encoder refuses.
    #[error("the histogram of {tag} cannot be encoded: {reason}")]
    Encode {
        /// Its tag.
        tag: String,
        /// The encoder's error.
        reason: String,
    },
}

/// Builds a log.
pub(super) struct Writer {
    text: String,
    serializer: V2DeflateSerializer,
    buffer: Vec<u8>,
}

impl Writer {
    pub(super) fn new(base: Timestamp) -> Self {
        let seconds = base.as_millisecond() / 1000;
        let millis = base.as_millisecond() % 1000;
        let mut text = String::new();
        let _ = write!(
            text,
            "#[Histogram log format version 1.3]\n\
             #[nanoseconds recorded; tags are subject/trial/phase/kind, percent-escaped]\n\
             #[BaseTime: {seconds}.{millis:03} (seconds since epoch)]\n\
             #[StartTime: {seconds}.{millis:03} (seconds since epoch), {base}]\n\
             \"StartTimestamp\",\"Interval_Length\",\"Interval_Max\",\"Interval_Compressed_Histogram\"\n"
        );
        Self { text, ..Self::headless() }
    }

    pub(super) fn headless() -> Self {
        Self { text: String::new(), serializer: V2DeflateSerializer::new(), buffer: Vec::new() }
    }

    pub(super) fn interval(
        &mut self,
        tag: &str,
        span: Span,
        histogram: &Histogram<u64>,
    ) -> Result<(), HlogError> {
        self.buffer.clear();
        self.serializer
            .serialize(histogram, &mut self.buffer)
            .map_err(|error| HlogError::Encode { tag: tag.to_owned(), reason: error.to_string() })?;
        #[expect(clippy::cast_precision_loss, reason = "a latency past 2^53 ns is 104 days")]
        let max = histogram.max() as f64 / MAX_VALUE_DIVISOR;
        let Span { start_s, length_s } = span;
        let _ = write!(self.text, "Tag={tag},{start_s:.3},{length_s:.3},{max:.3},");
        BASE64.encode_string(&self.buffer, &mut self.text);
        self.text.push('\n');
        Ok(())
    }

    pub(super) fn finish(self) -> String {
        self.text
    }
}

/// One interval of a log.
#[derive(Clone, Debug, PartialEq)]
pub struct Interval {
    /// Its line, from 1.
    pub line: usize,
    /// Its tag, if it has one.
    pub tag: Option<String>,
    /// Relative to the log's start.
    pub span: Span,
    /// What was recorded in it.
    pub histogram: Histogram<u64>,
}

/// Reads an interval log written by any tool.
///
/// # Errors
/// Names the first malformed line.
pub fn read(text: &str) -> Result<Vec<Interval>, HlogError> {
    intervals(text).collect()
}

/// Reads a log one interval at a time, since each takes 270 KB in memory.
pub(super) fn intervals(text: &str) -> impl Iterator<Item = Result<Interval, HlogError>> {
    let mut start_time = None;
    let mut base_time = None;
    let mut deserializer = Deserializer::new();
    text.lines().enumerate().filter_map(move |(index, line)| {
        let number = index + 1;
        let line = line.trim();
        if let Some(comment) = line.strip_prefix('#') {
            let stamp = |name: &str| comment.strip_prefix(name).and_then(first_number);
            start_time = stamp("[StartTime:").or(start_time);
            base_time = stamp("[BaseTime:").or(base_time);
            return None;
        }
        if line.is_empty() || line.starts_with("\"StartTimestamp\"") || line.starts_with("\"Timestamp\"") {
            return None;
        }
        let mut interval = match parse_interval(line, &mut deserializer) {
            Ok(interval) => interval,
            Err(reason) => return Some(Err(HlogError::Malformed { line: number, reason })),
        };
        interval.line = number;
        // Make timestamps relative to the start of the log, whichever form the log uses.
        let stamp = interval.span.start_s;
        let start = *start_time.get_or_insert(stamp);
        let absolute = match base_time {
            Some(base) => base + stamp,
            None if stamp < start - YEAR_S => start + stamp,
            None => stamp,
        };
        interval.span.start_s = if base_time == Some(start) { stamp } else { absolute - start };
        Some(Ok(interval))
    })
}

fn parse_interval(line: &str, deserializer: &mut Deserializer) -> Result<Interval, String> {
    let (tag, rest) = match line.strip_prefix("Tag=") {
        Some(tagged) => {
            let end = tagged.find([',', ' ']).ok_or("nothing follows the tag")?;
            (Some(tagged[..end].to_owned()), &tagged[end + 1..])
        }
        None => (None, line),
    };
    let fields: Vec<&str> = rest.split([',', ' ']).filter(|field| !field.is_empty()).collect();
    let [start, length, max, payload] = fields.as_slice() else {
        return Err(format!("expected start, length, maximum and histogram, found {} fields", fields.len()));
    };
    let seconds = |name: &str, text: &str| {
        text.parse::<f64>()
            .ok()
            .filter(|value| value.is_finite())
            .ok_or_else(|| format!("{name} \"{text}\" is not a number"))
    };
    let span = Span { start_s: seconds("start", start)?, length_s: seconds("length", length)? };
    seconds("maximum", max)?;
    let bytes = BASE64.decode(payload).map_err(|error| format!("the histogram is not base64: {error}"))?;
    let bytes = inflated(bytes).map_err(|error| format!("the histogram cannot be decoded: {error}"))?;
    check_counts(&bytes)?;
    let histogram = deserializer
        .deserialize(&mut bytes.as_slice())
        .map_err(|error| format!("the histogram cannot be decoded: {error}"))?;
    Ok(Interval { line: 0, tag, span, histogram })
}

/// Returns the histogram in the plain V2 encoding, decompressing it if needed.
fn inflated(encoded: Vec<u8>) -> std::io::Result<Vec<u8>> {
    let [0x1c, 0x84, 0x93, 0x14, _, _, _, _, compressed @ ..] = &encoded[..] else { return Ok(encoded) };
    let mut plain = Vec::new();
    flate2::bufread::ZlibDecoder::new(compressed).take(COUNTS_BYTES_MAX.into()).read_to_end(&mut plain)?;
    Ok(plain)
}

/// Rejects input that the decoder would mishandle: it allocates the announced length at once, and negates `i64::MIN`.
fn check_counts(plain: &[u8]) -> Result<(), String> {
    let Some(([0x1c, 0x84, 0x93, 0x13, a, b, c, d, ..], counts)) = plain.split_first_chunk::<40>() else {
        return Err("the histogram cannot be decoded: it has no header of the V2 encoding".to_owned());
    };
    let length = u32::from_be_bytes([*a, *b, *c, *d]);
    if length as usize > counts.len() {
        return Err(format!("the histogram announces {length} bytes of counts and has {}", counts.len()));
    }
    if counts.windows(9).any(|number| number == [0xff; 9]) {
        return Err("the histogram has a count that is out of range".to_owned());
    }
    Ok(())
}

fn first_number(text: &str) -> Option<f64> {
    text.split_whitespace().next()?.trim_end_matches([']', ',']).parse().ok()
}
