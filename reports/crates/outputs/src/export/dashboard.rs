//! github-action-benchmark: one file per direction, because the tool allows only one direction per file.

use serde_json::json;

use crate::{chart::Estimate, numbers::significant};

#[derive(Debug)]
pub struct Entry {
    pub name: String,
    pub unit: &'static str,
    pub estimate: Estimate,
    pub trials: u32,
}

pub fn entries(entries: impl Iterator<Item = Entry>) -> serde_json::Result<String> {
    let mut all = Vec::new();
    for Entry { name, unit, estimate, trials } in entries {
        let mut entry = json!({ "name": name, "unit": unit, "value": estimate.median });
        if let Some([low, high]) = estimate.ci95 {
            entry["range"] = json!(format!("± {}", significant((high - low) / 2.0, 3)));
            entry["extra"] =
                json!(format!("n={trials} trials\n95% CI {}..{}", significant(low, 4), significant(high, 4)));
        }
        all.push(entry);
    }
    Ok(serde_json::to_string_pretty(&all)? + "\n")
}
