//! Reads `messageSizeDistribution`: ranges of sizes with weights, like `{ "0-256": 3, "256-1KB": 1 }`.

use std::collections::BTreeMap;

use queuebench_messages::envelope;
use queuebench_messages::units::Size;

use crate::profile::document::Mapping;
use crate::profile::{ProfileError, Share};

pub(super) const KEY: &str = "messageSizeDistribution";

/// Returns each size with its share, or `None` without the key. As in OMB, a range stands for its top. One that is
/// too small for a stamp gets the stamp's size.
pub(super) fn read(workload: &Mapping<'_>) -> Result<Option<BTreeMap<Size, Share>>, ProfileError> {
    let Some(weights) = weights(workload)? else { return Ok(None) };
    let mut raised = BTreeMap::<Size, u64>::new();
    for (bytes, weight) in weights {
        *raised.entry(Size(bytes.max(envelope::LEN as u64))).or_default() += weight;
    }
    let whole: u64 = raised.values().sum();
    if whole == 0 {
        return Err(workload.about(KEY, r#"needs a range with a weight above 0, like { "0-256": 1 }"#));
    }
    Ok(Some(raised.into_iter().map(|(size, weight)| (size, Share::of(weight, whole))).collect()))
}

/// Says that some messages are larger than in OMB, if [`read`] has raised a size.
pub(super) fn difference(workload: &Mapping<'_>) -> Result<Option<String>, ProfileError> {
    let weights = weights(workload)?.unwrap_or_default();
    let is_raised = weights.iter().any(|(bytes, _)| *bytes < envelope::LEN as u64);
    Ok(is_raised
        .then(|| format!("the smallest messages of `{KEY}` have {} B, to hold a stamp", envelope::LEN)))
}

/// Returns the top of each range with its weight, without the weights of 0.
fn weights(workload: &Mapping<'_>) -> Result<Option<Vec<(u64, u64)>>, ProfileError> {
    let Some(table) = workload.table(KEY)? else { return Ok(None) };
    let mut weights = Vec::new();
    for range in table.keys() {
        let Some(bytes) = top_of(range) else {
            return Err(table.about(range, "must be a range of sizes, like 0-256 or 1KB-4KB"));
        };
        if let Some(weight @ 1..) = table.number(range)? {
            weights.push((bytes, weight.into()));
        }
    }
    Ok(Some(weights))
}

fn top_of(range: &str) -> Option<u64> {
    let (from, to) = range.split_once('-')?;
    let from = bytes_of(from)?;
    let to = bytes_of(to)?;
    if from <= to { Some(to) } else { None }
}

/// Reads a size as OMB does: a `KB` has 1,024 bytes.
fn bytes_of(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_uppercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let shift = match unit {
        "" | "B" => 0,
        "KB" => 10,
        "MB" => 20,
        _ => return None,
    };
    Some(u64::from(number.trim().parse::<u32>().ok()?) << shift)
}
