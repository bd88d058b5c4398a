//! `--sweep`, and a load with its objective given by flags. The model (`src/run/model/flags.rs`) has the verdicts.

use queuebench_waiting::block_until;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::*;

const LATEST: &str = "reports/runs/latest";

fn compare(dir: &Path, flags: &str) -> Output {
    queuebench(dir, &words(&format!("compare queues {flags}")))
}

fn summary(run: &Output) -> Value {
    serde_json::from_slice(&run.stdout).expect("the summary is JSON")
}

fn read(dir: &Path, name: &str) -> String {
    std::fs::read_to_string(dir.join(LATEST).join(name)).expect(name)
}

#[test]
fn two_keys_are_swept_and_every_point_has_its_own_load_gates_and_rows() {
    let dir = with_profile(QUICK);
    let flags = "--backends memory --profile quick.toml --trials 1 --json --sweep rate=1k/s,100/s --sweep capacity=5000,6000 \
                 --gate *.delivery.lost>0";
    let run = compare(dir.path(), flags);
    assert_fails(&run, 3, "for 4 trials at 4 points");
    let (summary, csv) = (summary(&run), read(dir.path(), "summary.csv"));
    assert_eq!(summary["verdicts"], json!({ "delivery": "kept", "consistency": null, "gate": "failed" }));
    assert_eq!(summary["sweep"]["points"][0]["run"]["verdicts"]["gate"], "failed");
    for (at, (rate, sent, capacity)) in
        [("100/s", 30, 5000), ("1k/s", 300, 5000), ("100/s", 30, 6000), ("1k/s", 300, 6000)]
            .into_iter()
            .enumerate()
    {
        let record: Value =
            serde_json::from_str(&read(dir.path(), &format!("points/{}/result.json", at + 1))).unwrap();
        let subject = &record["subjects"][0];
        assert_eq!(subject["trials"][0]["phases"][0]["response_us"]["count"], sent);
        assert_eq!(subject["settings"]["capacity"], capacity);
        assert!(
            record["command"]
                .as_str()
                .unwrap()
                .ends_with(&format!("--sweep rate={rate} --sweep capacity={capacity}"))
        );
        assert!(csv.contains(&format!(",{rate},{capacity}\n")), "{csv}");
    }
    let page = page(dir.path());
    assert!(page.contains("<svg") && !page.contains("Incomplete"));

    let report = |flags: &str| queuebench(dir.path(), &words(&format!("report {LATEST} {flags}")));
    assert_eq!(text(&report("--format csv").stdout), csv);
    for flags in ["--format hgrm", "--gate *.delivery.lost==0", LATEST] {
        assert_fails(&report(flags), 2, "points/1");
    }
    assert_fails(&compare(dir.path(), &format!("--dry-run --baseline {LATEST}")), 2, "is a sweep");
}

#[test]
#[ignore = "needs NATS"]
fn all_points_use_one_server() {
    let dir = with_profile(QUICK);
    let run = compare(
        dir.path(),
        "--backends memory,nats --profile quick.toml --trials 1 --sweep consumers=1,2 --require all",
    );
    assert_exit(&run, 0);
    let log = read(dir.path(), "log.txt");
    assert_eq!(read(dir.path(), "summary.csv").matches(",steady,throughput_per_s,").count(), 4, "{log}");
    let logs =
        |folder: &str| std::fs::read_dir(dir.path().join(LATEST).join(folder)).map_or(0, Iterator::count);
    assert_eq!([logs("logs"), logs("points/1/logs"), logs("points/2/logs")], [1, 0, 0]);
}

#[test]
#[ignore = "needs more than ten seconds"]
fn an_interrupted_or_killed_sweep_keeps_what_was_measured() {
    for sent in [Signal::INT, Signal::KILL] {
        let dir = with_profile(QUICK);
        let run = start(dir.path(), &[&COMPARE[..], &words("--trials 100 --sweep consumers=1,2")].concat());
        let folder = || Some(std::fs::read_dir(dir.path().join("reports/runs")).ok()?.next()?.ok()?.path());
        let log = || std::fs::read_to_string(folder()?.join("log.txt")).ok();
        block_until("the second round begins", || log().is_some_and(|log| log.contains("round 2 of")));
        signal(run.id(), sent);
        let run = finish(run);
        let folder = folder().expect("the sweep's folder");
        if sent == Signal::INT {
            assert_exit(&run, 130);
        } else {
            assert_exit(&queuebench(dir.path(), &["report", folder.to_str().unwrap()]), 0);
            assert!(folder.join("points/.2.partial/index.html").is_file());
        }
        let read = |name| std::fs::read_to_string(folder.join(name)).expect(name);
        assert_eq!(read("summary.csv").matches(",steady,throughput_per_s,").count(), 2);
        assert!(read("index.html").contains("Incomplete"));
    }
}

#[test]
fn a_key_is_found_wherever_it_is() {
    let dir = with_profile(QUICK);
    for (flags, wanted) in [
        ("payload=1MB,100B --backends memory", "workload.payload over 100B, 1MB"),
        ("keys={kind='uniform',count=5},{kind='none'}", "for 40 trials at 2 points"),
        ("rate=1/s,2/s", "phase.warmup.rate, phase.steady.rate over"),
        ("in_flight=1,2", "sweeping phase.saturation.in_flight over"),
        ("phase.2.duration=1s,2s", "phase.steady-2k.duration"),
        ("fault.1.at=4s,5s --faults kill-leader --backends nats", "fault.1.at"),
        ("fail=0%,10% --rate 9/s --backends memory", "consumer.fail"),
        ("replicas=1,3 --backends memory,nats", "sweeping subjects.nats.replicas over"),
        ("kafka.properties.'fetch.min.bytes'=1,100", "subjects.kafka.properties.fetch.min.bytes"),
        ("consumers=1,16 --rate 500/s --work 20ms", "at consumers = 1, no queue could carry 500/s"),
        ("fail=0%,20% --rate 90/s --work 20ms --backends memory", "20ms of work and 1.25 attempts"),
    ] {
        assert_fails(&compare(dir.path(), &format!("--dry-run --sweep {flags}")), 0, wanted);
    }
}

#[test]
fn what_cannot_work_is_refused_before_the_start() {
    let dir = with_profile(QUICK);
    let eleven = "1,2,3,4,5,6,7,8,9,10,11";
    for (flags, wanted) in [
        ("--sweep consumers", "like consumers=1,2,4"),
        ("--sweep consumers=1,,2", "like consumers=1,2,4"),
        ("--sweep consumerz=1,2", "`consumerz` is no key"),
        ("--sweep consumers=1,many", "at consumers = many"),
        ("--sweep producers=0,1", "at producers = 0"),
        ("--sweep payload=1KiB,1024B", "the same as payload = 1KiB"),
        ("--sweep nats.nonsense=1,2", "subjects.nats.nonsense"),
        ("--sweep subjects.redis.x=1", "no system redis"),
        ("--sweep phase.none.rate=1/s", "it has warmup"),
        ("--sweep trials=1,2", "all points share"),
        ("--sweep kafka.sasl.password=a,b", "would show a secret"),
        ("--sweep replicas=1,2,3,4,5", "at most 4 values"),
        ("--sweep consumers=1,2 --sweep workload.consumers=3,4", "the other --sweep"),
        ("--sweep consumers=1 --sweep groups=1 --sweep topics=1", "one or two keys"),
        (&format!("--sweep consumers={eleven} --sweep producers={eleven}"), "121 points"),
        ("--sweep consumers=1,2 --consumers 3", "--consumers sets the same key"),
        ("--sweep shards=1,2 --shards 3", "--shards sets the same key"),
        ("--sweep consumers=1,2 --trials auto", "--trials auto"),
        ("--sweep consumers=1,2 --budget 1m", "--budget"),
        ("--sweep rate=1/s,2/s --slo errors<1 --headroom 2", "--headroom cannot"),
        ("--slo errors<1", "give --rate"),
        ("--rate 5/s --payload 1B", "--payload 1B"),
        ("--rate 500/s --work 20ms --consumers 8", "at least 10 consumers, and 8 can finish only 400/s"),
        ("--rate 5/s --work 20ms --slo end_to_end_p99_us<10ms", "includes the 20ms of work"),
    ] {
        assert_fails(&compare(dir.path(), &format!("--dry-run {flags}")), 2, wanted);
    }
    assert_fails(
        &queuebench(dir.path(), &words("capacity --dry-run --slo errors<1 --sweep consumers=1,2")),
        2,
        "capacity search",
    );
}

#[test]
fn a_given_server_gets_no_higher_rate_unless_it_is_asked_for() {
    let dir = with_profile(QUICK);
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let flags = format!(
        "--dry-run --backends nats --at nats={} --rate 500/s --slo errors<1",
        server.local_addr().unwrap()
    );
    assert_fails(&compare(dir.path(), &flags), 0, "gets no higher rate");
    assert_fails(&compare(dir.path(), &format!("{flags} --headroom 2")), 0, "to search for headroom");
}

#[test]
fn flags_alone_give_a_load_and_leave_a_profile_that_runs() {
    let dir = with_profile(QUICK);
    let flags = "--backends memory --rate 10/s --payload 2KiB --work 20ms --consumers 6 --duration 1s --trials 1 --json \
                 --slo response_p99_us<1ns";
    let run = compare(dir.path(), flags);
    assert_exit(&run, 3);
    let found = summary(&run);
    assert!(found["objective"]["subjects"][0]["cpu_cores"].is_f64(), "{}", found["objective"]);
    assert!(found["subjects"][0]["summary"]["steady"]["end_to_end_p50_us"]["median"].as_f64() > Some(19e3));
    assert_eq!(found["profile"]["workload"]["partitions"], 6);
    assert_eq!(found["profile"]["consumer"]["prefetch"], 1);

    let again = queuebench(dir.path(), &words(&format!("run {LATEST}/profile.toml --json")));
    assert_exit(&again, 0);
    let again = summary(&again);
    for table in ["workload", "consumer", "phase"] {
        assert_eq!(again["profile"][table], found["profile"][table]);
    }
}
