//! What faults cost, on a subject whose outages are known.

use queuebench_reports::conclusion::{Finding, FindingKind};
use serde_json::json;

use super::Played;
use super::case::{Case, Load, Mode, SOUND, Truth};

/// The time between two messages of the load.
const SPACING_S: f64 = 0.005;

#[test]
fn the_cost_of_two_pauses_is_that_of_the_time_in_which_either_lasts() {
    for (pauses_ms, outages_s) in [
        ([[2_000, 4_000], [3_000, 5_270]], &[3.27][..]),
        ([[2_000, 6_500], [2_000, 6_500]], &[4.5]),
        ([[2_000, 5_000], [3_000, 3_120]], &[3.0]),
        ([[2_000, 2_120], [6_000, 6_380]], &[0.12, 0.38]),
    ] {
        let case = Case {
            mode: Mode::Comparison,
            load: Load::Pauses(pauses_ms),
            trials: "3",
            hold: None,
            limits_memory: false,
            gate: None,
            subjects: vec![Truth { name: "redis+nats", ..SOUND }],
            mishaps: Vec::new(),
        };
        let played = Played::from_case(&case, false);
        let is_cost = |finding: &&Finding| finding.kind() == FindingKind::FaultCost;
        let costs: Vec<_> = played.conclusion.findings.iter().filter(is_cost).collect();
        assert_eq!(costs.len(), outages_s.len(), "{costs:?}");
        for (cost, truth_s) in costs.into_iter().zip(outages_s) {
            let fault = &json!(cost)["fault"];
            for figure in ["outage_s", "longest_delay_s", "recovery_s"] {
                assert!((fault[figure].as_f64().unwrap() - truth_s).abs() <= 0.01, "{figure}: {fault}");
            }
            // The messages that become due at the very end of a pause are not late.
            let hit = (truth_s - fault["delayed_after_s"].as_f64().unwrap()) / SPACING_S;
            assert!((fault["hit"]["delayed"].as_f64().unwrap() - hit).abs() <= 2.0, "{fault}");
        }
        let in_all_us = played.report.run.subjects[0].summary["steady"]["unavailable_us"].median;
        assert!((in_all_us / 1e6 - outages_s.iter().sum::<f64>()).abs() <= 0.02, "{in_all_us}");
    }
}
