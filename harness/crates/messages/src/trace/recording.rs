//! A trace in memory, at 20 bytes per record plus its content.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use jiff::Timestamp;

use super::gaps::{Tick, UsualTimes, is_regular, spread_over, usual_times};
use super::key_names::{KeyIndex, KeyNames};
use super::row::{DetectedFormat, Fields, Row};
use super::{Trace, TraceFormat, TraceRecord, TraceSource, csv_rows, json_rows};
use crate::envelope;
use crate::patterns::DateOrder;
use crate::time::{TimeError, Times};
use crate::units::Size;
use crate::{RunnerFiles, Unreadable, text};

/// The size limit of a trace file, because every shard loads its own copy.
const MAX_BYTES: u64 = 512 << 20;
/// The delay before the first progress message, and the interval between later ones.
const FIRST_PROGRESS: Duration = Duration::from_millis(500);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// How many records are read between two clock checks.
const CLOCK_CHECK_RECORDS: usize = 1 << 8;

/// The first bytes of a binary recording from [`Recording::write`].
const MAGIC: &[u8; 16] = b"queuebench trace";

/// A trace in order of time.
#[derive(Default)]
pub struct Recording {
    /// The distinct keys, in order of first appearance.
    pub keys: KeyNames,
    records: Vec<Record>,
    /// All bodies one after the other.
    content: Vec<u8>,
    /// A description of the detected format.
    how: String,
    /// The timestamps of the first and last record, if records have any.
    span: Option<(i64, i64)>,
    /// Why the file may have been misread, for the user.
    doubts: Vec<String>,
}

/// Packed, since padding would add a fifth.
#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed(4))]
pub(super) struct Record {
    /// Time since the first record. While the trace is being read, time since 1970.
    pub(super) at_ns: i64,
    /// Where its body starts, and how long it is.
    start: u32,
    length: u32,
    key: u32,
}

impl Recording {
    /// Reads a trace. Records need timestamps only if `needs_times`. Reports progress to `say`.
    pub fn read(
        source: &TraceSource,
        needs_times: bool,
        say: &mut dyn FnMut(&str),
    ) -> Result<Self, Unreadable> {
        let origin = source.path.display().to_string();
        Self::read_any_form(source, needs_times, say).map_err(|reason| Unreadable::new(&origin, &reason))
    }

    /// Reads the binary form that `write` makes, or else parses the file as JSON or a table.
    fn read_any_form(
        source: &TraceSource,
        needs_times: bool,
        say: &mut dyn FnMut(&str),
    ) -> Result<Self, String> {
        if let Some(recording) = Self::read_binary(&source.path).map_err(|e| e.to_string())? {
            return Ok(recording);
        }
        let size = fs::metadata(RunnerFiles::locate(&source.path)).map_err(|e| e.to_string())?.len();
        if size > MAX_BYTES {
            return Err(format!("it has {} MiB, and a trace may have {}", size >> 20, MAX_BYTES >> 20));
        }
        let mut builder = RecordingBuilder::new(source, size, None, say);
        let mut detected = rows(source, needs_times, &mut |row| builder.take(&row));
        // Reading stopped at a date like 1/5/2024. If a later record shows whether the day or the month comes first,
        // the file is read again with that order.
        if builder.lacks_date_order
            && let Some(order) = date_order(source, needs_times)
        {
            builder = RecordingBuilder::new(source, size, Some(order), builder.say);
            detected = rows(source, needs_times, &mut |row| builder.take(&row));
        }
        let detected = detected?;
        builder.recording.records.sort_by_key(|record| record.at_ns);
        if needs_times && let Some(usual) = usual_times(&builder.recording.records) {
            refuse_time_outside(&usual, source, builder.times.order())?;
        }
        builder.finish(&detected)
    }

    /// Writes the recording in binary form for other processes on this machine.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        let mut file = BufWriter::new(File::create(path)?);
        file.write_all(MAGIC)?;
        let key_bytes: usize = self.keys.iter().map(|key| key.len() + 4).sum();
        for length in [key_bytes, self.records.len(), self.content.len()] {
            file.write_all(&(length as u64).to_le_bytes())?;
        }
        for key in self.keys.iter() {
            let length = u32::try_from(key.len()).map_err(io::Error::other)?;
            file.write_all(&length.to_le_bytes())?;
            file.write_all(key)?;
        }
        for &Record { at_ns, start, length, key } in &self.records {
            file.write_all(&at_ns.to_le_bytes())?;
            file.write_all(&u64::from(start).to_le_bytes())?;
            file.write_all(&length.to_le_bytes())?;
            file.write_all(&key.to_le_bytes())?;
        }
        file.write_all(&self.content)?;
        file.flush()
    }

    /// Reads a file that [`write`](Self::write) wrote. `None` if the file has another format.
    fn read_binary(path: &Path) -> io::Result<Option<Self>> {
        let mut file = BufReader::new(File::open(RunnerFiles::locate(path))?);
        let mut mark = Vec::new();
        file.by_ref().take(MAGIC.len() as u64).read_to_end(&mut mark)?;
        if mark != MAGIC {
            return Ok(None);
        }
        let lengths =
            [read_array(&mut file)?, read_array(&mut file)?, read_array(&mut file)?].map(u64::from_le_bytes);
        let [key_bytes, record_count, content_bytes] = lengths;
        // Do not preallocate from the header's lengths: the file may be truncated.
        let mut keys = KeyNames::<Vec<u8>>::default();
        let mut key = Vec::new();
        let mut section = file.by_ref().take(key_bytes.min(u32::MAX.into()));
        while section.limit() > 0 {
            let length = u32::from_le_bytes(read_array(&mut section)?);
            key.clear();
            if section.by_ref().take(length.into()).read_to_end(&mut key)? < length as usize {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            keys.push(&key);
        }
        let mut recording = Self { keys: keys.freeze(), ..Self::default() };
        for _ in 0..record_count {
            recording.records.push(Record {
                at_ns: i64::from_le_bytes(read_array(&mut file)?),
                start: u64::from_le_bytes(read_array(&mut file)?).try_into().map_err(io::Error::other)?,
                length: u32::from_le_bytes(read_array(&mut file)?),
                key: u32::from_le_bytes(read_array(&mut file)?),
            });
        }
        file.read_to_end(&mut recording.content)?;
        if recording.content.len() as u64 != content_bytes {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(Some(recording))
    }

    pub fn doubts(&self) -> &[String] {
        &self.doubts
    }

    #[expect(clippy::len_without_is_empty, reason = "a trace without records is refused")]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Returns the index of the record that message `n` replays. After the last record, the first comes again.
    #[inline]
    pub fn place_of(&self, n: u64) -> usize {
        usize::try_from(n % self.len() as u64).expect("an index into memory")
    }

    /// Returns when record `n` is due, in nanoseconds from the first record, if the trace is replayed `speed` times as
    /// fast.
    #[inline]
    pub fn due_ns(&self, n: usize, speed: f64) -> u64 {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            clippy::cast_precision_loss,
            reason = "trace times are positive and far below 2^53 microseconds; saturates"
        )]
        let due_ns = (self.records[n].at_ns as f64 / speed) as u64;
        due_ns
    }

    /// Returns the length in nanoseconds of one pass through the trace at `speed`. The next pass starts about one mean
    /// gap after the last record, and at least a microsecond after it.
    pub fn period_ns(&self, speed: f64) -> u64 {
        let last = self.len().checked_sub(1).map_or(0, |last| self.due_ns(last, speed));
        last.saturating_add((last / self.len().max(1) as u64).max(1_000))
    }

    /// Counts the records that are due before `end_ns` at `speed`. That time counts from the first record.
    pub fn due_before(&self, end_ns: u64, speed: f64) -> usize {
        let mut low = 0;
        let mut high = self.len();
        while low < high {
            let middle = low + (high - low) / 2;
            if self.due_ns(middle, speed) < end_ns { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// Returns the index into `keys` of record `n`'s key.
    #[inline]
    pub fn key(&self, n: usize) -> u32 {
        self.records[n].key
    }

    #[inline]
    pub fn body(&self, n: usize) -> &[u8] {
        let Record { start, length, .. } = self.records[n];
        let start = usize::try_from(start).expect("an index into memory");
        &self.content[start..start + length as usize]
    }

    /// The length of the longest body.
    pub fn longest(&self) -> usize {
        self.records.iter().map(|record| record.length as usize).max().unwrap_or(0)
    }

    /// Describes the detected format and the content in two sentences.
    pub fn summary(&self) -> String {
        let when = match self.span {
            Some((first, last)) => format!("from {} to {}", as_date(first), as_date(last)),
            None => "without a time, in the order of the file".to_owned(),
        };
        let longest = Size((self.longest() + envelope::LEN) as u64);
        let keys = self.keys.iter().filter(|key| !key.is_empty()).count();
        format!(
            "{}. {} messages {when}, with {keys} keys; the longest has {longest}, {} of them for its stamp",
            self.how,
            self.len(),
            envelope::LEN
        )
    }

    pub fn to_trace(&self) -> Trace {
        let records = (0..self.len()).map(|n| TraceRecord {
            at_ns: self.due_ns(n, 1.0),
            key: self.key(n),
            body: Bytes::copy_from_slice(self.body(n)),
        });
        Trace { keys: self.keys.to_vec(), records: records.collect() }
    }
}

fn as_date(since_1970_ns: i64) -> String {
    Timestamp::from_nanosecond(since_1970_ns.into()).map_or_else(|e| e.to_string(), |at| at.to_string())
}

/// Reads the next `N` bytes.
fn read_array<const N: usize>(file: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact(&mut bytes)?;
    Ok(bytes)
}

impl fmt::Debug for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recording").field("records", &self.len()).finish_non_exhaustive()
    }
}

impl From<&Trace> for Recording {
    fn from(trace: &Trace) -> Self {
        let mut keys = KeyNames::<Vec<u8>>::default();
        for key in &trace.keys {
            keys.push(key);
        }
        let mut recording = Self { keys: keys.freeze(), ..Self::default() };
        for TraceRecord { at_ns, key, body } in &trace.records {
            recording.push(i64::try_from(*at_ns).unwrap_or(i64::MAX), *key, body);
        }
        recording
    }
}

impl Recording {
    fn push(&mut self, at_ns: i64, key: u32, body: &[u8]) {
        let start = u32::try_from(self.content.len()).expect("the bodies of a trace are below 4 GiB");
        let length = u32::try_from(body.len()).expect("a file is far below 4 GiB");
        self.content.extend_from_slice(body);
        self.records.push(Record { at_ns, start, length, key });
    }
}

/// Gives every record of the source's file to `each`.
fn rows(
    source: &TraceSource,
    needs_times: bool,
    each: &mut dyn FnMut(Row<'_>) -> Result<(), String>,
) -> Result<DetectedFormat, String> {
    let fields = Fields {
        time: Some(&source.timestamp),
        needs_time: needs_times,
        key: source.key.as_deref(),
        payload: source.payload.as_deref(),
    };
    // A device or a pipe has no size to check, and may have no end.
    if !fs::metadata(RunnerFiles::locate(&source.path)).map_err(|e| e.to_string())?.is_file() {
        return Err("it is not a regular file".to_owned());
    }
    let file = text::open(&source.path, MAX_BYTES).map_err(|e: io::Error| e.to_string())?;
    match source.format {
        TraceFormat::Jsonl | TraceFormat::Json => json_rows::read(file, &fields, each),
        TraceFormat::Csv => csv_rows::read(file, source.separator, &fields, each),
    }
}

/// Whether the first record has the fields that `source` names.
pub(super) fn begins_well(source: &TraceSource) -> bool {
    let mut has_row = false;
    let _ = rows(source, false, &mut |_| {
        has_row = true;
        // An error stops the reading after the first record.
        Err(String::new())
    });
    has_row
}

/// Finds out whether the day or the month comes first, from the first date that can be read in only one way. Returns
/// `None` if there is no such date.
fn date_order(source: &TraceSource, needs_times: bool) -> Option<DateOrder> {
    let mut times = Times::new(&source.time_format, None);
    // An error ends the search. The second read of the trace reports any real error.
    let _ = rows(source, needs_times, &mut |row| {
        let text = row.time.as_deref().unwrap_or_default();
        match times.read(text, row.has_decimal_commas) {
            Ok(_) if times.order().is_some() => Err(String::new()),
            Ok(_) | Err(TimeError::DayOrMonth { .. }) => Ok(()),
            Err(TimeError::Invalid(reason)) => Err(reason),
        }
    });
    times.order()
}

/// Reads the trace again to name the line of a stray record, whose time is not among the `usual` ones.
fn refuse_time_outside(
    usual: &UsualTimes,
    source: &TraceSource,
    order: Option<DateOrder>,
) -> Result<(), String> {
    let mut times = Times::new(&source.time_format, order);
    rows(source, true, &mut |row| match times
        .read(row.time.as_deref().unwrap_or_default(), row.has_decimal_commas)
    {
        Ok(at_ns) if !usual.range_ns.contains(&at_ns) => Err(format!(
            "its time lies more than a year from those of {} other records, so a replay would mostly wait; correct it, \
             or take the record out",
            usual.count
        )),
        _ => Ok(()),
    })?;
    Ok(())
}

/// Builds a recording row by row.
struct RecordingBuilder<'a> {
    recording: Recording,
    index: KeyIndex,
    times: Times<'a>,
    /// Whether it stopped at a date that may have the day first or the month.
    lacks_date_order: bool,
    /// Whether each time so far is written like `10:30`, without seconds.
    lacks_seconds: bool,
    /// The file's size in bytes.
    size: u64,
    next_progress: Instant,
    say: &'a mut dyn FnMut(&str),
    origin: String,
}

impl<'a> RecordingBuilder<'a> {
    fn new(
        source: &'a TraceSource,
        size: u64,
        order: Option<DateOrder>,
        say: &'a mut dyn FnMut(&str),
    ) -> Self {
        // Pages that stay unused cost nothing, while each growth leaves its old block with the allocator.
        let content = Vec::with_capacity(usize::try_from(size).unwrap_or(0));
        Self {
            recording: Recording { content, ..Recording::default() },
            index: KeyIndex::default(),
            times: Times::new(&source.time_format, order),
            lacks_date_order: false,
            lacks_seconds: true,
            size,
            next_progress: Instant::now() + FIRST_PROGRESS,
            say,
            origin: source.path.display().to_string(),
        }
    }

    /// Adds a row to the recording, and reports progress now and then. A row without a time gets the time 0.
    fn take(&mut self, row: &Row<'_>) -> Result<(), String> {
        let at_ns = match &row.time {
            None => 0,
            Some(text) => match self.times.read(text, row.has_decimal_commas) {
                Ok(at_ns) => at_ns,
                Err(TimeError::Invalid(reason)) => return Err(reason),
                Err(TimeError::DayOrMonth { day_first, month_first }) => {
                    self.lacks_date_order = true;
                    return Err(format!(
                        "its date may have the day first or the month; say `time_format = \"{day_first}\"` or \
                         \"{month_first}\" in [workload.trace]"
                    ));
                }
            },
        };
        self.lacks_seconds =
            self.lacks_seconds && row.time.as_ref().is_some_and(|text| text.matches(':').count() == 1);
        // A whole row as JSON repeats the names of its columns, so the bodies can outgrow the file.
        if u32::try_from(self.recording.content.len()).is_err() {
            return Err("its messages take more than 4 GiB; `payload` in [workload.trace] chooses one field"
                .to_owned());
        }
        let key = self.index.number_of(&row.key);
        self.recording.push(at_ns, key, &row.body);
        let count = self.recording.len();
        if count.is_multiple_of(CLOCK_CHECK_RECORDS) && Instant::now() >= self.next_progress {
            self.next_progress = Instant::now() + PROGRESS_INTERVAL;
            let size = self.size.div_ceil(1 << 20);
            (self.say)(&format!("reading {} ({size} MiB): {count} records so far", self.origin));
        }
        Ok(())
    }

    /// Makes the times of the sorted records count from the first, and spreads coarse ones. Notes if the file may have been
    /// misread, and fails if it has no records.
    fn finish(self, detected: &DetectedFormat) -> Result<Recording, String> {
        let Self { mut recording, index, times, lacks_seconds, origin, .. } = self;
        recording.keys = index.finish();
        let records = &mut recording.records;
        let (Some(first), Some(last)) = (records.first(), records.last()) else {
            return Err("it has no records".to_owned());
        };
        let first = first.at_ns;
        let last = last.at_ns;
        if times.may_be_days(first, last) {
            recording.doubts.push(format!(
                "{origin}: the times are read as seconds, but may be dates that a spreadsheet saved as numbers; \
                 `time_format` decides: \"spreadsheet-days\" or \"unix-s\""
            ));
        }
        if detected.has_only_numbers && is_regular(records) {
            recording.doubts.push(format!(
                "{origin}: each row is replayed as one message. It has only numbers at regular times, so if those are \
                 rates or counts, give the file to a phase instead: `rate = {{ series = \"FILE\" }}`"
            ));
        }
        let tick = if lacks_seconds { Tick::Minute } else { Tick::Second };
        let is_spread = detected.has_times && spread_over(tick, records);
        for record in records.iter_mut() {
            record.at_ns = record.at_ns.saturating_sub(first);
        }
        if detected.has_times {
            recording.how = format!("{}; its times are {}", detected.format, times.form());
            if is_spread {
                recording.how += &format!("; the messages of one {0} are spread over that {0}", tick.name());
            }
            recording.span = Some((first, last));
        } else {
            recording.how.clone_from(&detected.format);
        }
        Ok(recording)
    }
}
