//! Holds the results that we heard against the stream that should store them.
//!
//! A subscription also hears a result that the stream refuses. A stream's last sequence number counts what it has stored,
//! whatever limits and consumers have deleted since.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use async_nats::Message;
use async_nats::header::NATS_MESSAGE_ID;

use super::streams::Stream;
use crate::service::Gap;

/// The ids of so many results are kept, and then of as many again. A repeat comes soon after its first.
const IDS_MAX: usize = 500_000;
/// A service that tries again may build its result anew. More results than these under one id are no repeats.
const VERSIONS_MAX: u8 = 3;
/// What a stream adds to a message's size, at most.
const OVERHEAD_BYTES: u64 = 64;

pub(super) struct Tally {
    /// As it was before we began to listen.
    first: Stream,
    /// Whether we hear all that it stores.
    has_only_results: bool,
    /// The results that it must have stored.
    heard: u64,
    longest_bytes: u64,
    /// Whether a result may be refused for what the stream holds, as with `Nats-Expected-Last-Sequence`.
    has_conditions: bool,
    hasher: RandomState,
    /// By the hash of an id.
    ids: HashMap<u64, Versions>,
    older_ids: HashMap<u64, Versions>,
}

struct Versions {
    /// The hash of the last body.
    last: u64,
    count: u8,
}

impl Tally {
    /// `results` is the pattern that we listen to.
    pub(super) fn new(first: Stream, results: &str) -> Self {
        Self {
            has_only_results: first.config.stores_only(results),
            first,
            heard: 0,
            longest_bytes: 0,
            has_conditions: false,
            hasher: RandomState::new(),
            ids: HashMap::new(),
            older_ids: HashMap::new(),
        }
    }

    pub(super) fn stream(&self) -> &str {
        &self.first.config.name
    }

    pub(super) fn has_heard(&self) -> bool {
        self.heard > 0
    }

    pub(super) fn hear(&mut self, result: &Message) {
        if !self.first.config.stores(&result.subject) || self.is_repeat(result) {
            return;
        }
        self.heard += 1;
        self.longest_bytes = self.longest_bytes.max(result.length as u64);
        let mut names =
            result.headers.iter().flat_map(|headers| headers.iter()).map(|(name, _)| name.as_ref());
        self.has_conditions |= names.any(|name: &str| name.starts_with("Nats-Expected-Last"));
    }

    /// The stream drops a repeat, and has lost nothing.
    fn is_repeat(&mut self, result: &Message) -> bool {
        let Some(id) = result.headers.as_ref().and_then(|headers| headers.get(NATS_MESSAGE_ID)) else {
            return false;
        };
        let id = self.hasher.hash_one(id.as_str());
        let body = self.hasher.hash_one(&result.payload);
        if let Some(versions) = self.ids.get_mut(&id).or(self.older_ids.get_mut(&id)) {
            if std::mem::replace(&mut versions.last, body) == body {
                return true;
            }
            versions.count = versions.count.saturating_add(1);
            return versions.count <= VERSIONS_MAX;
        }
        if self.ids.len() >= IDS_MAX {
            self.older_ids = std::mem::take(&mut self.ids);
        }
        self.ids.insert(id, Versions { last: body, count: 1 });
        false
    }

    /// Whether the stream, as it is `now`, has stored fewer messages than we heard.
    pub(super) fn is_short(&self, now: &Stream) -> bool {
        self.stored(now) < self.heard
    }

    pub(super) fn gap(&self, now: &Stream) -> Option<Gap> {
        let Self { heard, .. } = self;
        let name = self.stream();
        let cause = if self.is_short(now) {
            format!(
                "the stream `{name}` stored only {} messages while queuebench heard {heard} results for it; it refuses them at a \
                 limit, or drops them for a repeated `Nats-Msg-Id`",
                self.stored(now)
            )
        } else if self.has_only_results {
            return None;
        } else {
            format!(
                "the stream `{name}` may have refused results ({}), and its count includes other subjects",
                self.reason_to_refuse(now)?
            )
        };
        Some(Gap { cause, explains_missing: false })
    }

    fn stored(&self, now: &Stream) -> u64 {
        now.state.last_seq.saturating_sub(self.first.state.last_seq)
    }

    /// `None` if it would have taken each result even if nothing had left it during the run.
    fn reason_to_refuse(&self, now: &Stream) -> Option<&'static str> {
        let Stream { config, state, .. } = now;
        let exceeds = |count: u64, limit: i64| limit > 0 && count > limit.cast_unsigned();
        let average_bytes = state.bytes.checked_div(state.messages).unwrap_or(0);
        let message_bytes = average_bytes.max(self.longest_bytes + OVERHEAD_BYTES);
        // The refused message would have been one more.
        let added = self.stored(now) + 1;
        let refuses_when_full = config.discard == "new";
        let reasons = [
            (config.sealed, "it is sealed"),
            (exceeds(self.longest_bytes, config.max_msg_size), "`max_msg_size`"),
            (self.has_conditions, "they have a header `Nats-Expected-Last-…`"),
            (config.discard_new_per_subject, "`discard_new_per_subject`"),
            (refuses_when_full && exceeds(self.first.state.messages + added, config.max_msgs), "`max_msgs`"),
            (
                refuses_when_full
                    && exceeds(
                        self.first.state.bytes + added.saturating_mul(message_bytes),
                        config.max_bytes,
                    ),
                "`max_bytes`",
            ),
        ];
        reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
    }
}
