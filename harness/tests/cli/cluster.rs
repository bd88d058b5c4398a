//! The program with clusters of its own, natively and in containers: lookups and small data while a node dies or
//! is cut off.

use serde_json::Value;

use super::{assert_exit, assert_fails, page, queuebench, record, with_profile, words};

fn profile(fault: &str) -> String {
    format!(
        r#"
name = "cluster"
trials = 1
[workload]
payload = "64B"
keys = {{ kind = "uniform", count = 100 }}
[[phase]]
name = "lookup"
model = "closed"
in_flight = 8
duration = "500ms"
[[phase]]
name = "death"
model = "open"
rate = "100/s"
in_flight = 64
duration = "15s"
operation = "mixed"
[[fault]]
at = "2s"
{fault}
[subjects.three]
backend = "cluster"
nodes = 3
partitions = 64
"#
    )
}

/// Runs `nodes` nodes with the provisioner `via`; returns the record of the run and the page.
fn run(nodes: u32, via: &str, fault: &str) -> (Value, String) {
    let dir = with_profile(&profile(fault).replace("nodes = 3", &format!("nodes = {nodes}")));
    assert_exit(&queuebench(dir.path(), &["run", "quick.toml", "--via", via]), 0);
    assert!(!dir.path().join("reports/runs/latest/shards").exists(), "the nodes' data is gone");
    (record(dir.path()), page(dir.path()))
}

/// Kills a follower, then checks the failover figures and that no acknowledged value is lost.
fn a_death_is_measured(nodes: u32, via: &str) {
    // Long enough for a busy machine to remove it and to agree.
    let (record, page) = run(nodes, via, "kind = \"kill\"\ntarget = \"follower\"\nduration = \"12s\"");
    assert_eq!(record["compared"], "cluster");
    let subject = &record["subjects"][0];
    assert_eq!((&subject["provisioner"], &subject["settings"]["nodes"]), (&via.into(), &nodes.into()));
    assert!(subject["settings"].get("endpoints").is_none(), "{}", subject["settings"]);
    let trial = &subject["trials"][0];
    assert!(trial["phases"][0]["response_us"]["p95"].as_f64().expect("µs") > 0.0);
    let delivery = &trial["delivery"];
    for key in ["lost", "corrupted"] {
        assert_eq!(delivery[key], 0, "{delivery}");
    }
    assert_eq!(delivery["promise"]["delivery"], "acknowledged-kept");
    assert_eq!(trial["phases"][1]["offered_per_s"], 100.0);
    assert_eq!(
        trial["faults"][0]["target"],
        format!("{} (follower)", trial["deaths"][0]["node"].as_str().expect("an id"))
    );

    let death = &trial["deaths"][0];
    let seconds = |key: &str| death[key].as_f64().unwrap_or_else(|| panic!("{key}: {death}"));
    assert!(seconds("detected_s") <= seconds("agreed_s") && seconds("returned_s") > 0.0, "{death}");
    assert_eq!((&death["was_leader"], &death["nodes"]), (&false.into(), &nodes.into()));
    let moved = death["partitions_moved"].as_u64().expect("a count");
    assert_eq!(death["partitions"], 64, "{death}");
    // With three nodes, each holds every partition, so every partition loses a replica.
    assert!(if nodes == 3 { moved == 64 } else { (1..64).contains(&moved) }, "{death}");
    assert!(death["hooks_delivered"].as_u64().expect("a count") > 0, "{death}");
    assert!(
        page.contains("When a node dies") && page.contains(&format!("{moved} of 64")),
        "the report shows it"
    );
}

#[test]
#[ignore = "needs more than ten seconds"]
fn long_check_a_death_among_three_child_processes_is_measured_and_nothing_acknowledged_is_lost() {
    a_death_is_measured(3, "native");
}

#[test]
#[ignore = "needs a container engine"]
fn long_check_a_death_among_seven_containers_is_measured_and_nothing_acknowledged_is_lost() {
    a_death_is_measured(7, "docker");
}

#[test]
#[ignore = "needs a calm machine"]
fn long_check_seven_child_processes_agree_again_after_the_leader_and_a_follower_were_cut_off() {
    let fault = |at, kind, target, duration| {
        format!(
            "[[fault]]\nat = \"{at}s\"\nkind = \"{kind}\"\ntarget = \"{target}\"\nduration = \"{duration}s\"\n"
        )
    };
    // The last fault checks agreement: the restarted node must agree with the nodes that were cut off.
    let others = fault(5, "cut", "follower", 2) + &fault(9, "kill", "follower", 1);
    // Each fault waits for the one before. On a busy machine they need this phase too.
    let others = others + "[[phase]]\nname = 'rest'\nmodel = 'open'\nrate = '10/s'\nduration = '12s'\n";
    let (record, _) =
        run(7, "native", &format!("kind = \"cut\"\ntarget = \"leader\"\nduration = \"2s\"\n{others}"));
    let trial = &record["subjects"][0]["trials"][0];
    let faults = trial["faults"].as_array().expect("a list");
    let kinds: Vec<_> = faults.iter().map(|fault| fault["kind"].as_str().expect("a word")).collect();
    assert_eq!(kinds, ["cut", "cut", "kill"], "{faults:?}");
    assert!(faults[0]["target"].as_str().expect("a name").ends_with("(leader)"), "{faults:?}");
    assert!(trial["deaths"][0]["returned_s"].as_f64().is_some(), "they did not agree: {}", trial["deaths"]);
    assert_eq!((&trial["delivery"]["lost"], &trial["delivery"]["corrupted"]), (&0.into(), &0.into()));
}

#[test]
fn what_a_cluster_cannot_do_is_refused_before_anything_starts() {
    let refused = |profile: &str, arguments: &[&str], word: &str| {
        let dir = with_profile(profile);
        assert_fails(&queuebench(dir.path(), arguments), 2, word);
    };
    let whole = profile("kind = \"restart\"");
    refused(&whole, &["run", "quick.toml"], "follower");
    let fault = "kind = \"restart\"\ntarget = \"leader\"";
    refused(&profile(fault).replace("mixed", "delete"), &["run", "quick.toml"], "put-data");
    refused(&profile(fault).replace("nodes = 3", "nodes = 2"), &["run", "quick.toml"], "replication_factor");
    let queues = ["compare", "queues", "--backends", "cluster", "--profile", "quick.toml"];
    refused(super::QUICK, &queues, "run cluster");
}

#[test]
#[ignore = "needs more than ten seconds"]
fn replicas_are_the_number_of_nodes() {
    let load = "phase = [{ name = 'steady', model = 'open', rate = '50/s', duration = '1s' }]";
    let dir = with_profile(&format!(
        "name = 'two'\ntrials = 1\nworkload.payload = '64B'\n{load}\n[subjects.cluster]"
    ));
    let line = "run quick.toml --replicas 2 --via native";
    assert_exit(&queuebench(dir.path(), &words(line)), 0);
    let settings = &record(dir.path())["subjects"][0]["settings"];
    assert_eq!((&settings["nodes"], &settings["replication_factor"]), (&2.into(), &2.into()));
}
