//! The summary that `--json` prints on standard output: the record without trials and series.

use queuebench_model::Outcome;
use serde_json::{Map, Value, json};

use crate::{conclusion::Concluded, words::answer::Answer};

/// Adds what the run shows to `summary`, which has the keys of its record.
pub(crate) fn summary(mut summary: Map<String, Value>, run: &Concluded) -> Map<String, Value> {
    let answer = Answer::from_run(run);
    let conclusion = run.conclusion();
    if let Some(Value::Array(subjects)) = summary.get_mut("subjects") {
        for ((value, subject), found) in subjects.iter_mut().zip(&run.subjects).zip(&conclusion.subjects) {
            let Value::Object(fields) = value else { continue };
            let mut delivery = json!(found.counts);
            delivery["verdict"] = json!(found.outcome.as_ref().and_then(Outcome::verdict));
            if let Some(Outcome::NotVerified(cause)) = &found.outcome {
                delivery["not_verified"] = json!(cause);
                delivery["not_received"] = found.not_received().into();
            }
            fields.insert("trials".to_owned(), json!(subject.trials.len()));
            fields.insert("delivery".to_owned(), delivery);
        }
    }
    summary.extend(run.objective().map(|objective| ("objective".to_owned(), objective.json(run))));
    let mut drift = Vec::new();
    for trends in run.trends() {
        for (subject, trend) in &trends.subjects {
            let (name, is_hold) = (&subject.name, trends.is_hold);
            drift.push(
                json!({ "subject": name, "phase": trend.phase, "hold": is_hold, "found": trend.drift }),
            );
        }
    }
    summary.extend((!drift.is_empty()).then(|| ("drift".to_owned(), drift.into())));
    summary.insert("conclusion".to_owned(), json!(conclusion));
    summary.insert("answer".to_owned(), json!({ "headline": answer.headline, "details": answer.details }));
    summary
}
