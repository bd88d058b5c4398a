//! How Kafka changes its release: new segments before it, and the makers' two steps after it.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::version::Levels;
use super::wire::{Reader, WireRequest};
use super::{ready, version};
use crate::recipe::Endpoint;
use crate::recipe::upgrade::{Rule, UpgradeRules, Verdict, line};

const ELECT_LEADERS: u16 = 43;
const INCREMENTAL_ALTER_CONFIGS: u16 = 44;
const UPDATE_FEATURES: u16 = 57;
const REQUEST_LIMIT_MS: i32 = 10_000;

/// Levels that a release may support before an upgrade sets them, mostly as a preview. Each has the `metadata.version`
/// since which an upgrade does. A quorum can change to `kraft.version` 1 only since Kafka 4.1.
const SUPPORTED_EARLY: [(&str, i16, i16); 5] = [
    ("kraft.version", 1, 26),
    ("eligible.leader.replicas.version", 1, 26),
    ("share.version", 1, 28),
    ("streams.version", 1, 29),
    ("share.version", 2, 31),
];

/// A partition begins a segment only with a message, so an idle broker never does.
const ROLL_LIMIT: Duration = Duration::from_secs(5);
const ROLL_INTERVAL: Duration = Duration::from_millis(100);
const ROLLED: &str = "Rolled new log segment";

/// An upgrade that a rollback follows keeps its `metadata.version`, so it can go back as far as the first release.
pub(super) const RULES: UpgradeRules = UpgradeRules {
    rules: &[Rule {
        applies: |change| line(change.to) < line(change.first),
        verdict: Verdict::Refused,
        text: "Kafka does not read metadata that a newer minor version has formatted; start on the older \
               release, and upgrade before the rollback",
        source: "https://cwiki.apache.org/confluence/display/KAFKA/KIP-1155:+Metadata+Version+Downgrades",
    }],
    known_until: Some((&[4, 4], "https://kafka.apache.org/documentation/#upgrade")),
    not_forced: Some("a snapshot of its metadata, or a new segment of an idle partition"),
    ..UpgradeRules::ANY
};

/// Shortens the life of a segment until every broker has begun a new one.
pub(super) async fn write_lasting_files(brokers: &[Endpoint]) -> Result<(), String> {
    let mut waiting: Vec<_> = brokers.iter().map(|broker| (broker, log_length(broker))).collect();
    set_roll_ms(brokers[0].address(), Some("1000")).await?;
    let deadline = Instant::now() + ROLL_LIMIT;
    while !waiting.is_empty() && Instant::now() < deadline {
        sleep(ROLL_INTERVAL).await;
        waiting.retain(|&(broker, from)| !log_since(broker, from).is_ok_and(|log| log.contains(ROLLED)));
    }
    set_roll_ms(brokers[0].address(), None).await
}

fn log_length(broker: &Endpoint) -> u64 {
    broker.log_path().and_then(|log| log.metadata().ok()).map_or(0, |metadata| metadata.len())
}

fn log_since(broker: &Endpoint, from: u64) -> io::Result<String> {
    let mut log = File::open(broker.log_path().ok_or(io::ErrorKind::NotFound)?)?;
    log.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    log.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Sets or deletes the default of the whole cluster. The brokers' files and the topics keep their own values.
async fn set_roll_ms(address: &str, value: Option<&str>) -> Result<(), String> {
    const BROKER: u8 = 4;
    const SET: u8 = 0;
    const DELETE: u8 = 1;
    const NULL: [u8; 2] = [0xff, 0xff];
    const NOT_A_DRY_RUN: u8 = 0;
    let all_brokers = WireRequest::new(INCREMENTAL_ALTER_CONFIGS, 0).i32(1).bytes(&[BROKER]).string("");
    let key = all_brokers.i32(1).string("log.roll.ms");
    let request = match value {
        Some(value) => key.bytes(&[SET]).string(value),
        None => key.bytes(&[DELETE]).bytes(&NULL),
    };
    let frame = request.bytes(&[NOT_A_DRY_RUN]).send(address).await.map_err(|error| error.to_string())?;
    // The correlation id, the throttle time and the number of results come first.
    let mut reader = Reader(&frame);
    match reader.bytes(12).and_then(|_| reader.i16()) {
        Some(0) => Ok(()),
        _ => Err(format!("log.roll.ms was not changed: {}", words_in(&frame))),
    }
}

/// Raises all features to the levels of the running release, as `kafka-features.sh upgrade --release-version` does.
/// Succeeds once every broker reports them.
pub(super) async fn finalize_upgrade(brokers: &[Endpoint]) -> Result<(), String> {
    for broker in brokers {
        let frame = version::api_versions(broker.address()).await.map_err(|error| error.to_string())?;
        let (Some(current), Some(supported)) =
            (version::finalized_features(&frame), version::supported_features(&frame))
        else {
            return Err("a broker states no features".to_owned());
        };
        let missing = missing_levels(&current, supported);
        if !missing.is_empty() {
            let answer = raise(broker.address(), &missing).await.map_err(|error| error.to_string())?;
            return Err(format!("the features do not reach {missing:?}: {}", words_in(&answer)));
        }
    }
    Ok(())
}

/// The levels of the release that the cluster lacks.
fn missing_levels(current: &Levels, mut supported: Levels) -> Levels {
    let release = supported.get(version::METADATA_VERSION).copied().unwrap_or(0);
    for (feature, level, since) in SUPPORTED_EARLY {
        if let Some(highest) = supported.get_mut(feature).filter(|_| release < since) {
            *highest = (level - 1).min(*highest);
        }
    }
    supported.retain(|feature, level| *level > current.get(feature).copied().unwrap_or(0));
    supported
}

async fn raise(address: &str, levels: &Levels) -> io::Result<Vec<u8>> {
    const NO_DOWNGRADE: u8 = 0;
    // The length of a compact array is one more than its count.
    let length = i8::try_from(levels.len() + 1).map_err(io::Error::other)?;
    let mut request =
        WireRequest::flexible(UPDATE_FEATURES, 0).i32(REQUEST_LIMIT_MS).bytes(&length.to_be_bytes());
    for (feature, level) in levels {
        request =
            request.compact_string(feature).bytes(&level.to_be_bytes()).bytes(&[NO_DOWNGRADE]).no_tags();
    }
    request.no_tags().send(address).await
}

/// The last broker to restart leads nothing, until Kafka's own check comes by after up to five minutes.
pub(super) async fn balance_leaders(brokers: &[Endpoint]) -> Result<(), String> {
    const PREFERRED: u8 = 0;
    const ALL_PARTITIONS: i32 = -1;
    let metadata = ready::metadata(brokers).await?;
    let partitions = metadata.topics().iter().flat_map(|topic| topic.partitions());
    let displaced =
        partitions.filter(|partition| partition.replicas().first() != Some(&partition.leader())).count();
    if displaced == 0 {
        return Ok(());
    }
    let election =
        WireRequest::new(ELECT_LEADERS, 1).bytes(&[PREFERRED]).i32(ALL_PARTITIONS).i32(REQUEST_LIMIT_MS);
    election.send(brokers[0].address()).await.map_err(|error| error.to_string())?;
    Err(format!("{displaced} partitions are not led by their preferred replica"))
}

/// The error message in a response, whose place differs from release to release.
fn words_in(frame: &[u8]) -> String {
    let texts = frame.split(|byte| !(b' '..=b'~').contains(byte));
    let longest = texts.max_by_key(|text| text.len()).unwrap_or_default();
    String::from_utf8_lossy(longest).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_step_raises_every_feature_but_a_preview() {
        let levels = |pairs: &[(&str, i16)]| -> Levels {
            pairs.iter().map(|(name, level)| (format!("{name}.version"), *level)).collect()
        };
        let current = levels(&[("metadata", 21), ("group", 1)]);
        let of_4_1 = levels(&[("metadata", 27), ("group", 1), ("transaction", 2), ("share", 1)]);
        assert_eq!(missing_levels(&current, of_4_1), levels(&[("metadata", 27), ("transaction", 2)]));
        let later = levels(&[("metadata", 40), ("share", 2), ("unknown", 1)]);
        assert_eq!(missing_levels(&current, later.clone()), later);
        assert_eq!(missing_levels(&later, later.clone()), Levels::new());
    }
}
