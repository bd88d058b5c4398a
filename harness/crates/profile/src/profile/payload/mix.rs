//! A payload whose messages have several sizes: `sizes = { "1KiB" = "99%", "200KiB" = "1%" }`.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use queuebench_messages::units::Size;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use super::Payload;
use crate::profile::Share;

/// Each size has a pool of bodies in memory, and a row in the report.
const SIZES_MAX: usize = 32;
const SUM_OF_SIZES_MAX: Size = Size(32 << 20);
/// Shares like three times `33.3%` may miss the whole by this much.
const ROUNDING: f64 = 0.0015;

const EXAMPLE: &str = r#"{ "1KiB" = "99%", "200KiB" = "1%" }"#;

/// The sizes of a payload, each with its share of the messages.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Mix {
    #[serde(flatten)]
    pub(super) content: Content,
    pub(super) sizes: BTreeMap<Size, Share>,
}

/// What the bodies of every size are made of. Each is like the [`Payload`] of that name.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(in crate::profile) enum Content {
    Fixed,
    Random { random_ratio: f64 },
    Json,
}

/// The table `sizes`, with its keys and values as the profile writes them.
pub(super) struct SizesTable(IndexMap<String, String>);

impl<'de> Deserialize<'de> for SizesTable {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let wanted = |_| D::Error::custom(format!("want `sizes` like {EXAMPLE}, with all in quotes"));
        IndexMap::deserialize(deserializer).map(Self).map_err(wanted)
    }
}

impl Content {
    pub(super) fn with_size(self, size: Size) -> Payload {
        match self {
            Self::Fixed => Payload::Fixed { size },
            Self::Random { random_ratio } => Payload::Random { size, random_ratio },
            Self::Json => Payload::Json { size },
        }
    }
}

impl Mix {
    pub(in crate::profile) fn new(content: Content, sizes: BTreeMap<Size, Share>) -> Self {
        Self { content, sizes }
    }

    pub(super) fn from_table(content: Content, SizesTable(table): SizesTable) -> Result<Self, String> {
        let mut sizes = BTreeMap::new();
        for (text, share) in table {
            let size: Size = text.parse().map_err(|error| format!("in `sizes`, {error}"))?;
            if sizes.insert(size, share.parse()?).is_some() {
                return Err(format!("`sizes` has {size} twice; give it once, with the sum of its shares"));
            }
        }
        Ok(Self { content, sizes })
    }

    /// Yields the payload of each size, from the smallest, with its share of the messages. The shares add up to 1. A size
    /// without a share is left out.
    pub fn parts(&self) -> impl Iterator<Item = (Payload, f64)> {
        let whole = self.sum_of_shares();
        let drawn = self.sizes.iter().filter(|(_, share)| share.get() > 0.0);
        drawn.map(move |(size, share)| (self.content.with_size(*size), share.get() / whole))
    }

    /// Yields each size that has a share, from the smallest.
    pub fn sizes(&self) -> impl Iterator<Item = Size> {
        self.parts().filter_map(|(payload, _)| payload.size())
    }

    /// Whether its bodies are JSON documents.
    pub fn is_json(&self) -> bool {
        self.content == Content::Json
    }

    pub(super) fn mean_bytes(&self) -> f64 {
        let weighted: f64 = self.sizes.iter().map(|(size, share)| size.0 as f64 * share.get()).sum();
        weighted / self.sum_of_shares()
    }

    fn sum_of_shares(&self) -> f64 {
        self.sizes.values().map(|share| share.get()).sum()
    }

    /// Describes what is wrong with the table as a whole. Each of its sizes has the rules of a single one too.
    pub(in crate::profile) fn problem(&self) -> Option<String> {
        if self.sizes.is_empty() {
            return Some(format!("needs `sizes` like {EXAMPLE}"));
        }
        if self.sizes.len() > SIZES_MAX {
            return Some(format!("has {} sizes, and may have {SIZES_MAX}", self.sizes.len()));
        }
        let whole = self.sum_of_shares();
        if (whole - 1.0).abs() > ROUNDING {
            let percent = (whole * 1e4).round() / 1e2;
            return Some(format!("has `sizes` whose shares add up to {percent}%; they must add up to 100%"));
        }
        if self.sizes().map(|size| size.0).sum::<u64>() > SUM_OF_SIZES_MAX.0 {
            return Some(format!(
                "has `sizes` that add up to more than {SUM_OF_SIZES_MAX}; give fewer large ones"
            ));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::profile::{Profile, ProfileError};

    const MIX: &str = "{ kind = 'random', sizes = { '200KiB' = '1%', '1KiB' = '99%' } }";

    fn profile(payload: &str, more: &str) -> Result<Profile, ProfileError> {
        let phase = "{ name = 'a', model = 'open', rate = '1000/s', duration = '100s' }";
        Profile::parse(
            &format!("name = 'a'\nphase = [{phase}]\n[workload]\npayload = {payload}\n{more}"),
            "test",
        )
    }

    #[test]
    fn a_server_must_take_the_largest_size_and_have_room_for_the_mean() {
        let profile = profile(MIX, "").unwrap();
        assert_eq!(profile.longest_message(), 200 << 10);
        assert_eq!(profile.message_bytes(&profile.phases[0]), Some(3_062));
    }

    #[test]
    fn a_mix_is_shown_as_it_can_be_read() {
        let thirds = "{ kind = 'fixed', sizes = { '1kB' = '33.3%', '2kB' = '33.3%', '3kB' = '33.3%' } }";
        for payload in [MIX, thirds] {
            let profile = profile(payload, "").unwrap();
            assert_eq!(Profile::parse(&toml::to_string(&profile).unwrap(), "shown").unwrap(), profile);
        }
    }

    #[test]
    fn a_wrong_mix_is_refused_with_what_would_be_right() {
        for (keys, wanted) in [
            ("sizes = { '1KiB' = '90%', '2KiB' = '1%' }", "add up to 91%; they must add up to 100%"),
            ("sizes = { '1KiB' = '50%', '1024B' = '50%' }", "has 1KiB twice"),
            ("sizes = { '1KiB' = 99, '2KiB' = 1 }", "with all in quotes"),
            ("sizes = { 1.5KiB = '100%' }", "with all in quotes"),
            ("sizes = ['1KiB', '2KiB']", "want `sizes` like"),
            ("sizes = { '1KiB' = 'most' }", "`most` is not a share"),
            ("sizes = { 'big' = '100%' }", "in `sizes`"),
            ("sizes = { '10B' = '50%', '1KiB' = '50%' }", "at least 48B"),
            ("sizes = { '17MiB' = '50%', '1KiB' = '50%' }", "at most 16MiB"),
            ("sizes = { '16MiB' = '50%', '15MiB' = '25%', '14MiB' = '25%' }", "more than 32MiB"),
            ("sizes = {}", "needs `sizes` like"),
            ("size = '1KiB', sizes = { '1KiB' = '100%' }", "either `size` or `sizes`"),
            ("random_ratio = 0.5", "needs `size`"),
            ("random_ratio = 2.0, sizes = { '1KiB' = '100%' }", "random_ratio from 0 to 1"),
        ] {
            let error = profile(&format!("{{ kind = 'random', {keys} }}"), "").unwrap_err().to_string();
            assert!(error.contains(wanted), "{keys}: {error}");
        }
    }
}
