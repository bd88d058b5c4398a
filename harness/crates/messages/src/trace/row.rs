//! Types shared by the readers of all trace formats.

use std::borrow::Cow;

/// The names of the fields that are taken out of a record.
pub(super) struct Fields<'a> {
    pub(super) time: Option<&'a str>,
    /// Whether a record without a time is an error: a phase replays them at their own pace.
    pub(super) needs_time: bool,
    pub(super) key: Option<&'a str>,
    /// Without one, the whole record is sent as JSON.
    pub(super) payload: Option<&'a str>,
}

impl Fields<'_> {
    /// The required fields, as pairs of `[workload.trace]` key and field name.
    pub(super) fn wanted(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let time = if self.needs_time { self.time } else { None };
        [("timestamp", time), ("key", self.key), ("payload", self.payload)]
            .into_iter()
            .filter_map(|(key, name)| Some((key, name?)))
    }
}

/// The detected format of a trace.
#[derive(Debug)]
pub(super) struct DetectedFormat {
    /// A description for the summary.
    pub(super) format: String,
    /// Whether its records have a time.
    pub(super) has_times: bool,
    /// Whether it is a table with nothing but numbers beside the time.
    pub(super) has_only_numbers: bool,
}

/// One record.
pub(super) struct Row<'a> {
    pub(super) time: Option<Cow<'a, str>>,
    /// Whether the decimal mark may be a comma, so that a point may separate thousands.
    pub(super) has_decimal_commas: bool,
    /// Empty for none.
    pub(super) key: Cow<'a, [u8]>,
    pub(super) body: Cow<'a, [u8]>,
}

pub(super) fn bytes_of(text: Cow<'_, str>) -> Cow<'_, [u8]> {
    match text {
        Cow::Borrowed(text) => text.as_bytes().into(),
        Cow::Owned(text) => text.into_bytes().into(),
    }
}
