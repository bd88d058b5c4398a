//! Finds the open phases in which the harness took the CPU that the server needed. An open phase sends at a fixed rate.
//!
//! A closed phase sends as fast as the answers come, and is meant to fill the machine. The harness counts as its limit
//! only if one of the harness's threads is fully busy, which is judged elsewhere.
//!
//! A full machine is not blamed on the harness in a trial with faults or jobs, or if the server has cores of its own.

use queuebench_model::{Bottleneck, Model, Phase};

use crate::shard::ShardSpec;

/// If the harness takes this share of a full machine, the server would have had 50 % more CPU without it.
const LARGE_SHARE: f64 = 1.0 / 3.0;

/// Marks each open phase in which the harness took much of a full machine as limited by the harness. Call it only if
/// the shards and the server shared their cores.
pub(crate) fn judge(phases: &mut [Phase], spec: &ShardSpec) {
    // The CPU time of an embedded queue and of a user's handler is in our process, but is not ours. And what a fault
    // did must be reported, whatever else happened.
    if spec.embedded || spec.profile.consumer.is_some() || spec.profile.has_faults() {
        return;
    }
    for phase in phases {
        judge_phase(phase);
    }
}

/// Makes the harness the bottleneck of an open phase that has none yet, if the run kept nearly all cores busy and the
/// harness took a large share of them.
fn judge_phase(phase: &mut Phase) {
    if phase.model == Model::Open
        && phase.bottleneck.is_none()
        && phase.lacked_room()
        && let Some(cores) = phase.core_use
        && cores.harness_share >= LARGE_SHARE
    {
        phase.set_bottleneck(Bottleneck::Machine { harness_share: cores.harness_share });
    }
}

#[cfg(test)]
mod tests {
    use queuebench_model::{CoreUse, Disturbance, Latency, LoadVerdict};

    use super::*;

    /// The verdict of a phase that fell behind, with these shares of the cores.
    fn verdict(model: &str, busy_share: f64, harness_share: f64, foreign_share: f64) -> LoadVerdict {
        let none = Latency::default();
        let phase = serde_json::json!({
            "name": "load", "model": model, "measured": true, "start_s": 0, "end_s": 1, "errors": 0,
            "achieved_per_s": 30e3, "received_per_s": 30e3, "load_verdict": "offered-rate-not-reached",
            "response_us": none, "service_us": none, "schedule_lag_us": none, "end_to_end_us": none,
        });
        let mut phase = serde_json::from_value::<queuebench_model::format::Phase>(phase).unwrap().decode();
        let disturbance = Disturbance { foreign_share: Some(foreign_share), ..Disturbance::default() };
        phase.disturbance = Some(queuebench_model::Metered { whole: disturbance, ..Default::default() });
        phase.core_use = Some(CoreUse { busy_share, harness_share });
        judge_phase(&mut phase);
        phase.load_verdict
    }

    #[test]
    fn a_server_is_not_blamed_if_we_took_much_of_a_full_machine() {
        assert_eq!(verdict("open", 0.9, 0.55, 0.0), LoadVerdict::GeneratorLimited);
        let unchanged = LoadVerdict::OfferedRateNotReached;
        assert_eq!(verdict("open", 0.99, 0.2, 0.0), unchanged, "the server filled the machine");
        assert_eq!(verdict("open", 0.7, 0.55, 0.0), unchanged, "the machine had room");
        assert_eq!(verdict("open", 1.0, 0.4, 0.5), unchanged, "a neighbour filled the machine");
        assert_eq!(verdict("closed", 0.9, 0.55, 0.0), unchanged);
    }
}
