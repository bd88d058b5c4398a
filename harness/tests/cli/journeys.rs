//! Loads from simulated users, who send a record, wait for a think time, and send the next.

use super::{assert_fails, queuebench, with_profile};

/// Two kinds of users, a few at first and then more.
const VISIT: &str = r#"
name = "visit"
trials = 1
gates = ["*.*.errors == 0"]
[workload]
payload = { kind = "json", size = "200B" }
keys = { kind = "none" }
[[user]]
name = "hasty"
weight = 3
think = { from = "1ms", to = "5ms" }
[[user]]
name = "batch"
think = { from = "10ms", to = "20ms" }
payload = { kind = "json", size = "2KiB" }
[[phase]]
name = "arrival"
model = "closed"
in_flight = 4
duration = "1s"
[[phase]]
name = "rush"
model = "closed"
in_flight = 16
duration = "2s"
"#;

const COMPARE: [&str; 6] = ["compare", "pipeline", "--backends", "memory", "--profile", "quick.toml"];

#[cfg(feature = "journeys")]
#[test]
fn every_record_of_every_user_is_accounted_for() {
    let dir = with_profile(VISIT);
    let run = queuebench(dir.path(), &COMPARE);
    super::assert_exit(&run, 0);
    let record = super::record(dir.path());
    let subject = &record["subjects"][0];
    let trial = &subject["trials"][0];
    let delivery = &trial["delivery"];
    assert_eq!((&delivery["lost"], &delivery["corrupted"]), (&0.into(), &0.into()), "{delivery}");
    assert_eq!(delivery["received"], delivery["acknowledged"]);
    assert_eq!(delivery["attempted"], delivery["acknowledged"]);
    let matched = subject["settings"]["server.ids.matched"].as_str().expect("ids are counted");
    assert_eq!(matched, delivery["acknowledged"].to_string(), "each accepted id was processed");
    let counts: Vec<u64> = ["arrival", "rush"]
        .iter()
        .zip(trial["phases"].as_array().expect("phases"))
        .map(|(name, phase)| {
            assert_eq!(&phase["name"], name);
            assert!(phase["end_to_end_us"]["p50"].as_f64() > Some(0.0), "{phase}");
            phase["response_us"]["count"].as_u64().expect("a count")
        })
        .collect();
    assert_eq!(Some(counts.iter().sum()), delivery["acknowledged"].as_u64());
    assert!(counts[1] > counts[0], "more users for longer send more: {counts:?}");
    assert_eq!(record["gates"].as_array().map(Vec::len), Some(2), "the profile's gate, in both phases");
}

#[cfg(not(feature = "journeys"))]
#[test]
fn a_program_without_users_says_how_to_build_one_with_them() {
    let dir = with_profile(VISIT);
    assert_fails(&queuebench(dir.path(), &COMPARE), 2, "cargo journeys compare pipeline");
}

#[test]
fn users_need_a_pipeline() {
    let dir = with_profile(VISIT);
    let run =
        queuebench(dir.path(), &["compare", "queues", "--backends", "memory", "--profile", "quick.toml"]);
    assert_fails(&run, 2, "compare pipeline");
}
