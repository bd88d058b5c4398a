//! Says how many of a trace's messages were sent.

use serde_json::Value;

use crate::{conclusion::Concluded, text::count};

/// One sentence for each measured phase that has its times or its bodies from a trace.
pub(super) fn findings(run: &Concluded) -> Vec<String> {
    let profile = &run.profile.as_written;
    let mut inputs = profile["input"].as_array().into_iter().flatten();
    let of_trace = inputs.find(|input| input["path"] == profile["workload"]["trace"]["path"]);
    let Some(length) = of_trace.and_then(|input| input["messages"].as_u64()) else { return Vec::new() };
    let mut sentences = Vec::new();
    for planned in &run.profile.phases {
        if !planned.is_measured
            || planned.peak_per_s == Some(0.0)
            || !plays_trace(&planned.as_written, profile)
        {
            continue;
        }
        // A request that timed out has a response time too.
        let sent = run.phases_named(&planned.name).map(|phase| {
            (phase.response_us.count + phase.errors + phase.unknown).saturating_sub(phase.timed_out)
        });
        let sent: Vec<u64> = sent.collect();
        if let (Some(&fewest), Some(&most)) = (sent.iter().min(), sent.iter().max()) {
            sentences.push(format!("Phase {} sent {}.", planned.name, part(fewest, most, length)));
        }
    }
    sentences
}

fn plays_trace(phase: &Value, profile: &Value) -> bool {
    let payload = phase.get("payload").unwrap_or(&profile["workload"]["payload"]);
    phase["rate"].get("trace").is_some() || payload["kind"] == "trace"
}

/// The trials sent from `fewest` to `most` messages, of a trace that has `length`.
fn part(fewest: u64, most: u64, length: u64) -> String {
    let sent = if fewest == most { count(most) } else { format!("{} to {}", count(fewest), count(most)) };
    if most > length {
        format!("{sent} messages, and repeated the trace's {}", count(length))
    } else if fewest == length {
        format!("all {sent} messages of the trace")
    } else {
        format!("{sent} of the trace's {} messages", count(length))
    }
}
