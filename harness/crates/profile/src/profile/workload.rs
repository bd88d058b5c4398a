//! The messages, topics, producers and consumers of a load.

use std::fmt;

use queuebench_messages::envelope::{self, Stamp};
use queuebench_messages::units::Size;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{Consumer, Keys, MessageIds, MessageSource, Payload, TraceSource};

/// The messages, topics, producers and consumers of a load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Workload {
    /// Required. A size like `"256B"` for random bytes, or a table with `kind` (`fixed`, `random`, `json`, `file` or `trace`)
    /// and `size`, `sizes`, `path` or `random_ratio`. From 48 B, or 1 B with the `stamp` in a header, to 16 MiB. `sizes` has
    /// up to 32 of them, with 32 MiB in all, and their shares: `{ "1KiB" = "99%", "200KiB" = "1%" }`. A trace with its `path`
    /// here has the fields `timestamp`, `key` and `payload`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Payload>,
    /// In place of `payload` for a service: a path, or `{ path, key, headers, fill_binary }`, as the flags of `load`. With `{}`, requests have no body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<MessageSource>,
    /// Default 1. The rate is the total of all topics.
    #[serde(default = "one")]
    pub topics: u16,
    /// For each topic. Default 1.
    #[serde(default = "one")]
    pub producers: u16,
    /// For each group of a topic. Default 1.
    #[serde(default = "one")]
    pub consumers: u16,
    /// Consumer groups, which each get every message; at most 64. With 0, the load only publishes. Default 1.
    #[serde(default = "one")]
    pub groups: u16,
    /// Of each topic, where the broker has them. Default 4.
    #[serde(default = "four")]
    pub partitions: u16,
    /// `{ kind = "none" }`, `"trace"`, or `"uniform"` or `"zipf"` with a `count`. Default: 1,000 uniform keys, or those of
    /// the trace.
    #[serde(default)]
    pub keys: Keys,
    /// `unique` or `none`: whether messages carry an id for deduplication. Default `unique` if the broker deduplicates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_ids: Option<MessageIds>,
    /// Where a message carries its sequence number, due time and checksum. With `body` they are its first 48 bytes.
    /// With `header` they are in the header `qb-stamp`, and the body stays as it is; PostgreSQL cannot do that. Default `body`,
    /// but `header` if the bodies of a file or a trace go to a topic that you name on your own broker.
    #[serde(default, skip_serializing_if = "Stamp::is_in_body")]
    pub stamp: Stamp,
    /// The table `[workload.trace]`: a recorded trace, for `payload`, `keys` and `rate` to refer to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceSource>,
    /// For one of `[workloads]`: the keys of `[consumer]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<Consumer>,
}

/// What the plan sends in place of a service's message: the envelope alone. The service's client exchanges the two.
static ENVELOPE_ONLY: Payload = Payload::Fixed { size: Size(envelope::LEN as u64) };

impl Workload {
    /// Builds a workload with this `payload` and the defaults of all other keys.
    pub(super) fn with_payload(payload: Payload) -> Self {
        Self { payload: Some(payload), ..Self::absent() }
    }

    /// What a profile without the table `[workload]` has in its place.
    pub(super) fn absent() -> Self {
        Self {
            payload: None,
            message: None,
            topics: one(),
            producers: one(),
            consumers: one(),
            groups: one(),
            partitions: four(),
            keys: Keys::default(),
            message_ids: None,
            stamp: Stamp::default(),
            trace: None,
            consumer: None,
        }
    }

    pub(super) fn is_absent(&self) -> bool {
        *self == Self::absent()
    }

    /// Reads a table that has exactly one of `payload` and `message`.
    pub(super) fn deserialize_with_one_body<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Self, D::Error> {
        struct OneTable;

        impl<'de> Visitor<'de> for OneTable {
            type Value = Workload;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("one table `[workload]`, or several like `[workloads.payments]`")
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Workload, A::Error> {
                Workload::deserialize(MapAccessDeserializer::new(map))
            }
        }

        // A derived reader would take the tables of a list for the values of its fields.
        let workload = deserializer.deserialize_map(OneTable)?;
        match (&workload.payload, &workload.message) {
            (None, None) => Err(D::Error::missing_field("payload")),
            (Some(_), Some(_)) => Err(D::Error::custom("give either `payload` or `message`")),
            _ => Ok(workload),
        }
    }

    /// Returns the payload that the plan makes its bodies from. A load on a service has a `message` in place of a
    /// payload. Its plan sends a bare envelope, which the service's client replaces with the user's message.
    pub fn payload(&self) -> &Payload {
        self.payload.as_ref().unwrap_or(&ENVELOPE_ONLY)
    }

    /// Expands the shorthand `payload = { kind = "trace", path = … }` into the table `trace`, with the format from the
    /// file's extension and the default field names.
    ///
    /// `sets_keys` says whether the profile's text has `workload.keys`. If it does not, messages take the keys of a
    /// trace that has some.
    pub(super) fn adopt_trace(&mut self, sets_keys: bool) {
        let reads_keys = !sets_keys || self.keys == Keys::Trace;
        if self.trace.is_none()
            && let Some(Payload::Trace { path: shorthand, .. }) = &mut self.payload
            && let Some(path) = shorthand
            && let Some(source) = TraceSource::at(path, reads_keys)
        {
            self.trace = Some(source);
            *shorthand = None;
        }
        let trace_has_keys = self.trace.as_ref().is_some_and(|trace| trace.key.is_some());
        if !sets_keys && trace_has_keys {
            self.keys = Keys::Trace;
        }
    }

    /// Whether messages have keys, which per-key ordering needs.
    pub fn has_keys(&self) -> bool {
        self.keys != Keys::None
    }

    /// Producers of all topics.
    pub fn all_producers(&self) -> u16 {
        self.topics.saturating_mul(self.producers)
    }
}

fn one() -> u16 {
    1
}

fn four() -> u16 {
    4
}
