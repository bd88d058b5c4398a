//! The latency histograms of a run, by subject, trial, phase and kind.
//!
//! All have three significant digits over one nanosecond to one hour, so any two merge without loss: percentiles of
//! several trials come from a merged histogram and are never averaged. On disk they are an interval log of version
//! 1.3 ([`hlog`]) that other HdrHistogram tools read.
//!
//! A histogram of this range takes 270 KB even when empty, and a run may have thousands. So they are kept packed, a few
//! KB each, and unpacked one at a time.

use std::{collections::BTreeMap, fmt, str::FromStr, sync::OnceLock};

use hdrhistogram::{
    Histogram,
    serialization::{Deserializer, Serializer as _, V2Serializer},
};
use jiff::Timestamp;

pub mod hlog;

pub use hlog::HlogError;

/// Significant digits of every histogram.
pub const DIGITS: u8 = 3;
/// Highest latency that a histogram tracks: one hour.
pub const HIGHEST_NS: u64 = 3_600_000_000_000;

/// An empty histogram with the range and precision that all histograms of a run share.
pub fn new_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, HIGHEST_NS, DIGITS).expect("the bounds are constants and valid")
}

/// The histogram's own method, compiled in this crate. Its loop over some thousand counts is slow in one that is not optimised.
pub fn value_at_quantile(histogram: &Histogram<u64>, quantile: f64) -> u64 {
    histogram.value_at_quantile(quantile)
}

/// The kind of latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// Due time to acknowledgement.
    Response,
    /// Actual send to acknowledgement.
    Service,
    /// Due time to actual send.
    ScheduleLag,
    /// Due time to receipt by the consumer.
    EndToEnd,
}

impl Kind {
    /// In the order in which reports show them.
    pub const ALL: [Self; 4] = [Self::Response, Self::Service, Self::ScheduleLag, Self::EndToEnd];

    /// As written in tags and keys.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Response => "response",
            Self::Service => "service",
            Self::ScheduleLag => "schedule_lag",
            Self::EndToEnd => "end_to_end",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Identifies one histogram of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The subject's name.
    pub subject: String,
    /// The round.
    pub trial: u32,
    /// The phase's name.
    pub phase: String,
    /// The kind of latency.
    pub kind: Kind,
}

impl Key {
    /// Builds a key from its parts.
    pub fn new(subject: impl Into<String>, trial: u32, phase: impl Into<String>, kind: Kind) -> Self {
        Self { subject: subject.into(), trial, phase: phase.into(), kind }
    }

    /// The tag of the interval log: the parts percent-escaped and joined by `/`.
    pub fn to_tag(&self) -> String {
        format!("{}/{}/{}/{}", escape(&self.subject), self.trial, escape(&self.phase), self.kind)
    }
}

impl FromStr for Key {
    type Err = TagError;

    fn from_str(tag: &str) -> Result<Self, TagError> {
        let error = || TagError { tag: tag.to_owned() };
        let parts: Vec<&str> = tag.split('/').collect();
        let [subject, trial, phase, kind] = parts.as_slice() else { return Err(error()) };
        Ok(Self {
            subject: unescape(subject).ok_or_else(error)?,
            trial: trial.parse().map_err(|_| error())?,
            phase: unescape(phase).ok_or_else(error)?,
            kind: Kind::ALL.into_iter().find(|k| k.as_str() == *kind).ok_or_else(error)?,
        })
    }
}

/// A tag that names no histogram of a run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "tag \"{tag}\" is not subject/trial/phase/kind with kind response, service, schedule_lag or end_to_end"
)]
pub struct TagError {
    /// The tag as found.
    pub tag: String,
}

/// When the messages of a histogram were due, in seconds since the start of the run (since the start of the trial,
/// until the trial is merged into the run).
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Span {
    /// Start.
    pub start_s: f64,
    /// Duration.
    pub length_s: f64,
}

impl Span {
    fn union(self, other: Self) -> Self {
        let start_s = self.start_s.min(other.start_s);
        let end_s = (self.start_s + self.length_s).max(other.start_s + other.length_s);
        Self { start_s, length_s: end_s - start_s }
    }
}

/// A histogram in the V2 encoding, which takes a byte or two for each distinct value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packed(Box<[u8]>);

impl Packed {
    /// Packs a histogram whose counts are below 2^63.
    pub fn from_histogram(histogram: &Histogram<u64>) -> Self {
        let mut bytes = Vec::new();
        V2Serializer::new()
            .serialize(histogram, &mut bytes)
            .expect("memory takes it, and no count comes near 2^63");
        Self(bytes.into())
    }

    /// The histogram as it was packed.
    pub fn unpack(&self) -> Histogram<u64> {
        Deserializer::new().deserialize(&mut &*self.0).expect("it was packed here")
    }

    /// Adds up histograms of one range; `None` if there is none.
    pub fn sum(parts: &[&Self]) -> Option<Histogram<u64>> {
        parts.iter().map(|part| part.unpack()).reduce(|mut sum, next| {
            sum.add(next).expect("all parts have the same range");
            sum
        })
    }
}

/// All histograms of a run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Histograms {
    entries: BTreeMap<Key, Entry>,
}

/// One histogram, packed.
#[derive(Clone, Debug)]
struct Entry {
    span: Span,
    packed: Packed,
    /// The unpacked histogram, cached when a caller first borrows it.
    whole: OnceLock<Histogram<u64>>,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        (self.span, &self.packed) == (other.span, &other.packed)
    }
}

impl Entry {
    fn new(span: Span, histogram: &Histogram<u64>) -> Self {
        Self { span, packed: Packed::from_histogram(histogram), whole: OnceLock::new() }
    }

    fn unpack(&self) -> Histogram<u64> {
        self.packed.unpack()
    }
}

impl Histograms {
    /// Adds a histogram, merging it with any existing one under the same key.
    ///
    /// # Errors
    /// When its range or precision does not fit into that of a run's histograms.
    pub fn add(&mut self, key: Key, span: Span, histogram: &Histogram<u64>) -> Result<(), RangeError> {
        let too_long = histogram.lowest_equivalent(histogram.max()) > HIGHEST_NS;
        if histogram.sigfig() != DIGITS || too_long {
            return Err(RangeError { key: key.to_tag() });
        }
        let known = self.entries.get(&key);
        let span = known.map_or(span, |known| known.span.union(span));
        let mut sum = known.map_or_else(new_histogram, Entry::unpack);
        // A coarse bucket may begin within the range and end far beyond it. The encoding holds counts below 2^63.
        if sum.add(histogram).is_err() || i64::try_from(sum.len()).is_err() {
            return Err(RangeError { key: key.to_tag() });
        }
        self.entries.insert(key, Entry::new(span, &sum));
        Ok(())
    }

    /// Adds every histogram of another shard.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn merge(&mut self, other: &Self) -> Result<(), RangeError> {
        self.merge_at(0.0, other)
    }

    /// Adds every histogram of a trial that began `begun_s` seconds into the run, shifting its spans by that much.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn merge_at(&mut self, begun_s: f64, other: &Self) -> Result<(), RangeError> {
        other.entries.iter().try_for_each(|(key, entry)| {
            let span = Span { start_s: entry.span.start_s + begun_s, ..entry.span };
            if self.entries.contains_key(key) {
                return self.add(key.clone(), span, &entry.unpack());
            }
            self.entries.insert(key.clone(), Entry { span, ..entry.clone() });
            Ok(())
        })
    }

    /// The histogram of one trial. It stays unpacked in memory afterwards; [`unpacked`](Self::unpacked) avoids that.
    pub fn get(&self, key: &Key) -> Option<&Histogram<u64>> {
        self.entries.get(key).map(|entry| entry.whole.get_or_init(|| entry.unpack()))
    }

    /// An unpacked copy of the histogram of one trial.
    pub fn unpacked(&self, key: &Key) -> Option<Histogram<u64>> {
        self.entries.get(key).map(Entry::unpack)
    }

    /// Whether a histogram exists for the key.
    pub fn contains(&self, key: &Key) -> bool {
        self.entries.contains_key(key)
    }

    /// Every key, in order.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.entries.keys()
    }

    /// All trials of a subject and phase in one histogram; `None` when nothing was recorded.
    pub fn merged(&self, subject: &str, phase: &str, kind: Kind) -> Option<Histogram<u64>> {
        self.merged_where(subject, phase, kind, &|_| true)
    }

    /// The same of the rounds for which `counts` is true.
    pub fn merged_where(
        &self,
        subject: &str,
        phase: &str,
        kind: Kind,
        counts: &dyn Fn(u32) -> bool,
    ) -> Option<Histogram<u64>> {
        let is_wanted =
            |key: &Key| key.subject == subject && key.phase == phase && key.kind == kind && counts(key.trial);
        let trials = self.entries.iter().filter(|(key, _)| is_wanted(key)).map(|(_, entry)| &entry.packed);
        Packed::sum(&Vec::from_iter(trials)).filter(|histogram| !histogram.is_empty())
    }

    /// Every key and histogram, in key order. They stay unpacked in memory, as with [`get`](Self::get).
    pub fn iter(&self) -> impl Iterator<Item = (&Key, Span, &Histogram<u64>)> {
        self.entries.iter().map(|(key, entry)| (key, entry.span, entry.whole.get_or_init(|| entry.unpack())))
    }

    /// Whether nothing was recorded.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The interval log, intervals in order of time.
    ///
    /// # Errors
    /// When a histogram cannot be encoded.
    pub fn to_hlog(&self, base: Timestamp) -> Result<String, HlogError> {
        self.write_to(hlog::Writer::new(base))
    }

    /// The interval log without its header, for appending to an existing log.
    ///
    /// # Errors
    /// When a histogram cannot be encoded.
    pub fn to_hlog_intervals(&self) -> Result<String, HlogError> {
        self.write_to(hlog::Writer::headless())
    }

    fn write_to(&self, mut log: hlog::Writer) -> Result<String, HlogError> {
        let mut entries: Vec<_> = self.entries.iter().collect();
        entries.sort_by(|a, b| a.1.span.start_s.total_cmp(&b.1.span.start_s));
        for (key, entry) in entries {
            log.interval(&key.to_tag(), entry.span, &entry.unpack())?;
        }
        Ok(log.finish())
    }

    /// Reads an interval log whose tags are those of a run.
    ///
    /// # Errors
    /// Names the first malformed line.
    pub fn from_hlog(text: &str) -> Result<Self, HlogError> {
        let mut histograms = Self::default();
        for interval in hlog::intervals(text) {
            let interval = interval?;
            let at = |reason: String| HlogError::Malformed { line: interval.line, reason };
            let tag = interval.tag.as_deref().ok_or_else(|| at("the interval has no tag".to_owned()))?;
            let key: Key = tag.parse().map_err(|error: TagError| at(error.to_string()))?;
            histograms.add(key, interval.span, &interval.histogram).map_err(|error| at(error.to_string()))?;
        }
        Ok(histograms)
    }
}

/// A histogram with an incompatible range or precision.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the histogram of {key} has the wrong range or precision; expected three digits up to one hour")]
pub struct RangeError {
    /// The tag.
    pub key: String,
}

fn escape(text: &str) -> String {
    use std::fmt::Write as _;
    text.bytes().fold(String::with_capacity(text.len()), |mut out, byte| {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'~') {
            out.push(char::from(byte));
        } else {
            let _ = write!(out, "%{byte:02X}");
        }
        out
    })
}

fn unescape(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&first, tail)) = rest.split_first() {
        if first == b'%' {
            let digits = std::str::from_utf8(tail.get(..2)?).ok()?;
            bytes.push(u8::from_str_radix(digits, 16).ok()?);
            rest = &tail[2..];
        } else {
            bytes.push(first);
            rest = tail;
        }
    }
    String::from_utf8(bytes).ok()
}
