//! Our Kafka producer beside Kafka's own, behind the same relay.

use std::process::Command;
use std::time::Duration;

use queuebench_testcontainers::StartOptions;

use super::{Case, FAR_MS, Idle, NEAR_MS, Relay};
use crate::{text, words};

const ROUNDS: usize = 3;

/// Runs one of Kafka's tools from the jars that the native broker uses, and returns what it printed.
fn tool(line: &str) -> String {
    let cached = std::fs::read_dir(StartOptions::default().cache_dir).expect("the broker has been fetched");
    let releases = cached.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with("kafka-"));
    let jars = releases.map(|entry| entry.path()).max().expect("the broker has been fetched");
    let mut java = Command::new("java");
    java.arg("-cp").arg(jars.join("*")).args(words(&format!("org.apache.kafka.tools.{line}")));
    let output = java.output().expect("Java starts");
    assert!(output.status.success(), "{line}: {}", text(&output.stderr));
    text(&output.stdout)
}

/// The p95 of `ProducerPerformance` with its defaults, which make it idempotent. Its first 4 s do not count.
fn p95_ms_of_java(broker: &Idle, case: Case) -> f64 {
    let Case { partitions, round_trip_ms, rate, .. } = case;
    let relay = Relay::to(broker.port, Duration::from_millis(round_trip_ms.into()));
    let printed = tool(&format!(
        "ProducerPerformance --bootstrap-server 127.0.0.1:{} --topic java-{partitions} --record-size 256 \
         --throughput {rate} --num-records {} --warmup-records {}",
        relay.port,
        8 * rate,
        4 * rate
    ));
    let last = printed.lines().rfind(|line| line.contains("steady state")).expect(&printed);
    let p95 = last.split(", ").find_map(|part| part.strip_suffix(" ms 95th")).expect(last);
    p95.parse().expect(last)
}

#[test]
#[ignore = "needs Kafka, a calm machine, and minutes"]
fn long_check_kafkas_java_producer_at_a_distance() {
    let broker = [Idle::start("kafka")];
    println!("| partitions | round trip, ms | messages/s | publish p95 of ours, ms | of Java |");
    for partitions in [1, 48] {
        let address = format!("--bootstrap-server 127.0.0.1:{}", broker[0].port);
        tool(&format!("TopicCommand {address} --create --topic java-{partitions} --partitions {partitions}"));
        for round_trip_ms in [NEAR_MS, FAR_MS] {
            let case = Case::new("kafka", "tuned", partitions, round_trip_ms);
            let mut ours = Vec::new();
            let mut of_java = Vec::new();
            for _ in 0..ROUNDS {
                let row = case.run(&broker);
                row.check();
                ours.push(row.ms("response_us", "p95"));
                of_java.push(p95_ms_of_java(&broker[0], case));
            }
            assert!(of_java.iter().all(|ms| *ms >= f64::from(round_trip_ms)), "Java passed the relay by");
            println!("| {partitions} | {round_trip_ms} | {} | {ours:.0?} | {of_java:.0?} |", case.rate);
        }
    }
}
