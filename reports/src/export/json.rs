//! The summary that `--json` prints on standard output: the record without trials and series.

use serde_json::{Map, Value, json};

use super::ExportError;
use crate::{
    answer::answer,
    record::{Delivery, DeliveryVerdict, Run},
};

pub(super) fn summary(run: &Run) -> Result<String, ExportError> {
    // Parsed from the record's own encoding, so that keys and spellings cannot drift from it. `to_value` would compile
    // every record type for one more serializer.
    let mut summary: Map<String, Value> = serde_json::from_str(&serde_json::to_string(run)?)?;
    let said = answer(run);
    if let Some(Value::Array(subjects)) = summary.get_mut("subjects") {
        for (value, subject) in subjects.iter_mut().zip(&run.subjects) {
            let Value::Object(fields) = value else { continue };
            let verdicts: Vec<_> = subject.trials.iter().map(|trial| &trial.delivery).collect();
            let sum = |field: fn(&Delivery) -> u64| verdicts.iter().map(|d| field(d)).sum::<u64>();
            // A subject without trials gets no verdict; `kept` would be wrong.
            let verdict = (!verdicts.is_empty()).then(|| {
                let kept = verdicts.iter().all(|d| d.verdict == DeliveryVerdict::Kept);
                if kept { DeliveryVerdict::Kept } else { DeliveryVerdict::Violated }
            });
            let delivery = json!({
                "attempted": sum(|d| d.attempted),
                "acknowledged": sum(|d| d.acknowledged),
                "rejected": sum(|d| d.rejected),
                "unknown": sum(|d| d.unknown),
                "received": sum(|d| d.received),
                "lost": sum(|d| d.lost),
                "duplicated": sum(|d| d.duplicated),
                "reordered": sum(|d| d.reordered),
                "corrupted": sum(|d| d.corrupted),
                "stray": sum(|d| d.stray),
                "verdict": verdict,
            });
            fields.insert("trials".to_owned(), json!(subject.trials.len()));
            fields.insert("delivery".to_owned(), delivery);
        }
    }
    summary.insert("answer".to_owned(), json!({ "headline": said.headline, "details": said.details }));
    Ok(serde_json::to_string_pretty(&summary)? + "\n")
}
