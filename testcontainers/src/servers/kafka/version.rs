//! Infers the release of a Kafka cluster from its metadata version.
//!
//! A broker does not report its version to clients. It reports the cluster's finalized `metadata.version` (in
//! ApiVersions), which is raised once every broker runs the release that introduced it. So the result is the release
//! whose format is in use, not a patch version. The request works over plaintext only.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::timeout;

use super::wire::{CORRELATION, Reader, WireRequest};

/// Timeout of the request.
const LIMIT: Duration = Duration::from_secs(3);

const API_VERSIONS: u16 = 18;
pub(super) const METADATA_VERSION: &str = "metadata.version";
const SUPPORTED_FEATURES: u64 = 0;
const FINALIZED_FEATURES: u64 = 2;

/// The release in use, for instance `4.1 (metadata.version 27)`; none where it is not stated.
pub(super) async fn ask(bootstrap: &str) -> Option<String> {
    let address = bootstrap.split(',').next()?.trim();
    let address = address.rsplit_once("://").map_or(address, |(_, rest)| rest);
    let frame = timeout(LIMIT, api_versions(address)).await.ok()?.ok()?;
    let level = metadata_version(&frame)?;
    Some(match release(level) {
        Some(release) => format!("{release} (metadata.version {level})"),
        None => format!("metadata.version {level}"),
    })
}

/// The level of each feature.
pub(super) type Levels = BTreeMap<String, i16>;

/// The response to ApiVersions. Before version 4, which Kafka has since 3.9, it leaves out the features that can be off.
pub(super) async fn api_versions(address: &str) -> std::io::Result<Vec<u8>> {
    let ask = |version| {
        let body =
            WireRequest::flexible(API_VERSIONS, version).compact_string("queuebench").compact_string("1");
        body.no_tags().send(address)
    };
    let frame = ask(4).await?;
    if supported_features(&frame).is_some() { Ok(frame) } else { ask(3).await }
}

/// The highest levels that the broker supports.
pub(super) fn supported_features(frame: &[u8]) -> Option<Levels> {
    levels_of(tagged_field(frame, SUPPORTED_FEATURES)?, |[_, highest]| highest)
}

/// The levels that the cluster uses. A feature that is off has none.
pub(super) fn finalized_features(frame: &[u8]) -> Option<Levels> {
    levels_of(tagged_field(frame, FINALIZED_FEATURES)?, |[highest, _]| highest)
}

fn metadata_version(frame: &[u8]) -> Option<i16> {
    finalized_features(frame)?.remove(METADATA_VERSION)
}

fn tagged_field(frame: &[u8], wanted: u64) -> Option<&[u8]> {
    let mut reader = Reader(frame);
    let correlation = reader.bytes(4)?;
    let error = reader.i16()?;
    if correlation != CORRELATION.to_be_bytes() || error != 0 {
        return None;
    }
    for _ in 1..reader.varint()? {
        reader.bytes(6)?;
        reader.skip_tagged()?;
    }
    reader.bytes(4)?;
    for _ in 0..reader.varint()? {
        let tag = reader.varint()?;
        let size = usize::try_from(reader.varint()?).ok()?;
        let field = reader.bytes(size)?;
        if tag == wanted {
            return Some(field);
        }
    }
    None
}

/// Each feature has two levels. The lowest comes first among the supported ones, and last among the finalized ones.
fn levels_of(features: &[u8], choose: fn([i16; 2]) -> i16) -> Option<Levels> {
    let mut reader = Reader(features);
    let mut levels = Levels::new();
    for _ in 1..reader.varint()? {
        let length = usize::try_from(reader.varint()?.checked_sub(1)?).ok()?;
        let name = String::from_utf8_lossy(reader.bytes(length)?).into_owned();
        levels.insert(name, choose([reader.i16()?, reader.i16()?]));
        reader.skip_tagged()?;
    }
    Some(levels)
}

/// The release that introduced this level.
fn release(level: i16) -> Option<&'static str> {
    Some(match level {
        7 => "3.3",
        8 => "3.4",
        9..=11 => "3.5",
        12..=14 => "3.6",
        15..=19 => "3.7",
        20 => "3.8",
        21 => "3.9",
        22..=25 => "4.0",
        26..=27 => "4.1",
        28..=29 => "4.2",
        30 => "4.3",
        31..=33 => "4.4",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer() -> Vec<u8> {
        let mut frame = CORRELATION.to_be_bytes().to_vec();
        frame.extend([0, 0]);
        // One API with no tagged fields, then the throttle time.
        frame.extend([2, 0, 18, 0, 0, 0, 4, 0]);
        frame.extend([0, 0, 0, 0]);
        let mut features = vec![2, 17];
        features.extend(b"metadata.version");
        features.extend([0, 27, 0, 27, 0]);
        // Two tagged fields: the epoch, which is skipped, and the features.
        frame.extend([2, 1, 8, 0, 0, 0, 0, 0, 0, 0, 9]);
        frame.extend([2, u8::try_from(features.len()).unwrap()]);
        frame.extend(features);
        frame
    }

    #[test]
    fn the_level_is_found_among_the_tagged_fields() {
        assert_eq!(metadata_version(&answer()), Some(27));
        assert_eq!(release(27), Some("4.1"));
    }

    #[test]
    fn no_truncated_answer_is_believed_or_panics() {
        let whole = answer();
        for length in 0..whole.len() {
            assert_eq!(metadata_version(&whole[..length]), None, "{length}");
        }
    }
}
