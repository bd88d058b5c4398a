//! The pipeline, the stores and the cluster take the flags that queues take, and their pages use their own words.

use super::*;

fn dry_run(command: &str) -> Output {
    queuebench(with_profile("").path(), &words(&format!("{command} --dry-run")))
}

fn assert_plans(command: &str, wanted: &str) {
    let run = dry_run(command);
    assert_exit(&run, 0);
    let said = text(&run.stdout) + &text(&run.stderr);
    assert!(said.contains(wanted), "{command}: {said}");
}

#[test]
fn a_profile_runs_on_its_own_subjects_unless_others_are_named() {
    for (profile, subjects) in [
        ("pipeline-smoke", "of pipeline-memory, pipeline-nats,"),
        ("kv", "of kv, etcd:"),
        ("cluster", "of cluster-3, cluster-7:"),
        ("smoke", "of memory, nats,"),
        ("vacuum", "of postgres"),
    ] {
        assert_plans(&format!("run {profile}"), subjects);
        assert_plans(&format!("capacity --slo p99<1s --profile {profile}"), subjects);
    }
    assert_plans("capacity --slo p99<1s --profile kv --backends etcd", "of etcd:");
    assert_plans("compare queues --profile pipeline", "measures bare queues");
}

#[test]
fn pipelines_and_stores_take_a_load_an_objective_and_sweeps() {
    for (command, wanted) in [
        ("compare pipeline --rate 70/s", "phase steady: 70/s"),
        ("compare pipeline --rate 70/s --slo p99<1s", "objective: end to end p99"),
        ("compare pipeline --rate 70/s --soak 2", "phase soak: 70/s for 2m"),
        ("compare pipeline --sweep nats.workers=1,8", "sweeping subjects.pipeline-nats.workers over"),
        ("compare kv --rate 70/s --slo p99<1s", "objective: response p99"),
        ("compare kv --replicas 5", "kv (5 replicas), etcd (5 replicas)"),
        ("compare kv --sweep replicas=1,3", "sweeping subjects.kv.replicas, subjects.etcd.replicas"),
        ("compare kv --sweep rate=70/s", "phase put-open-1k: 70/s"),
        ("run cluster --slo p99<1s", "objective: response p99"),
    ] {
        assert_plans(command, wanted);
    }
    assert_fails(&dry_run("compare kv --consumers 4"), 2, "--consumers is for queues");
    assert_fails(&dry_run("compare kv --replicas 5 --at etcd=127.0.0.1:1"), 2, "etcd runs already");
}

#[test]
fn a_search_over_a_store_of_one_member_speaks_of_operations() {
    let dir = with_profile("");
    let search = "capacity --backends kv --replicas 1 --slo p50<60s --from 20/s --to 20/s --step 1s --limit 8s \
                  --trials 1 --via native";
    let run = queuebench(dir.path(), &words(search));
    // A busy machine may hold the rate back, which misses the objective.
    assert!(matches!(run.status.code(), Some(0 | 3)), "{}", text(&run.stderr));
    let record = record(dir.path());
    assert_eq!(record["capacity"]["slo"][0], "response_p50_us<60s");
    assert_eq!(record["subjects"][0]["settings"]["durability.replicas"], 1);
    let page = page(dir.path());
    assert!(page.contains("operation put") && page.contains("the history is linearizable"));
    for of_queues in ["messages&#x2f;s", "per message", "a consumer", "and consumers"] {
        assert!(!page.contains(of_queues), "{of_queues}");
    }
}
