//! Holds the real engine against the arithmetic of a queue with workers, phase by phase. That takes a calm
//! machine. The core's `trial::simulation` holds the recorder and the judge against such arithmetic in simulated time.
//!
//! `QUEUEBENCH_ORACLE_SEEDS=0..20` draws other loads, and `--nocapture` shows each figure beside its arithmetic.

#![expect(clippy::print_stdout, reason = "the manual's figures come from this output")]

mod arithmetic;
mod load;
mod service;

use std::path::Path;
use std::process::Command;

use arithmetic::Figures;
use load::{Load, Phase, Shape};
use queuebench::LoadTest;
use serde_json::Value;
use service::Service;

/// A figure may be off by this share, and by what a busy machine adds in [`NOISE_S`].
const ERROR_SHARE: f64 = 0.05;
/// The cases have seconds of backlog, so this hides no wait between two phases.
const NOISE_S: f64 = 0.25;

#[derive(Clone, Copy, Debug)]
enum Subject {
    /// Each message is a call of the service.
    Operation,
    /// The messages wait in the memory queue, whose consumer calls the service.
    Queue,
}

/// A rush of 400/s leaves 600 calls waiting.
fn lunch() -> Load {
    let phases = vec![Phase::constant(80.0, 1.0), Phase::constant(400.0, 3.0), Phase::constant(80.0, 3.0)];
    Load { phases, service: Service::even(200) }
}

async fn measure(load: &Load, subject: Subject) -> Vec<Figures> {
    let folder = tempfile::tempdir().unwrap();
    let service = load.service.live();
    let call = move || {
        let done = service();
        async move {
            done.await;
            Ok::<_, String>(())
        }
    };
    let test = LoadTest::new("oracle");
    let test = match subject {
        Subject::Operation => {
            test.profile(load.write(folder.path(), "")).operation("service", move |_| call())
        }
        Subject::Queue => {
            let keys = format!("consumer.concurrency = {}", concurrency(load));
            test.profile(load.write(folder.path(), &keys)).backends(["memory"]).handler(move |_| call())
        }
    };
    let report = test.run().await.unwrap();
    let latency = match subject {
        Subject::Operation => "response_us",
        Subject::Queue => "end_to_end_us",
    };
    recorded(&record(report.folder()), latency)
}

/// Some more than the service has workers, so that none of them waits for the consumer.
fn concurrency(load: &Load) -> usize {
    load.service.workers + 50
}

fn record(folder: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(folder.join("result.json")).unwrap()).unwrap()
}

/// The figures of each phase.
fn recorded(record: &Value, latency: &str) -> Vec<Figures> {
    let of_phase = |phase: &Value| {
        let concluded = &record["conclusion"]["subjects"][0]["phases"][phase["name"].as_str().unwrap()];
        Figures {
            p95_s: phase[latency]["p95"].as_f64().unwrap() / 1e6,
            delivered_per_s: concluded["delivered_per_s"].as_f64().unwrap(),
            largest_backlog: concluded["largest_backlog"].as_f64().unwrap(),
            kept_up: match concluded["kept_up"].as_str().unwrap() {
                "yes" => Some(true),
                "no" => Some(false),
                _ => None,
            },
        }
    };
    record["subjects"][0]["trials"][0]["phases"].as_array().unwrap().iter().map(of_phase).collect()
}

/// Runs `load` on `subject`, and returns the figures after it has held them against the arithmetic.
async fn check(name: &str, load: &Load, subject: Subject) -> Vec<Figures> {
    let measured = measure(load, subject).await;
    let taken_max = if matches!(subject, Subject::Queue) { concurrency(load) } else { 0 };
    assert_agree(&format!("{name}, {subject:?}"), load, &measured, taken_max);
    measured
}

/// The consumer has taken up to `taken_max` of the unfinished calls, and those are no backlog.
fn assert_agree(name: &str, load: &Load, measured: &[Figures], taken_max: usize) {
    let truth = arithmetic::figures(load);
    assert_eq!(measured.len(), truth.len());
    let mut wrong = Vec::new();
    for (index, (ours, truth)) in measured.iter().zip(&truth).enumerate() {
        let phase = &load.phases[index];
        let offered_per_s = phase.due_times_s().len() as f64 / phase.length_s;
        let in_noise = offered_per_s.max(truth.delivered_per_s) * NOISE_S;
        let not_taken = truth.largest_backlog - taken_max as f64;
        // While few wait outside the consumer, the backlog may also be that inside it.
        let most = if not_taken > taken_max as f64 { not_taken } else { truth.largest_backlog };
        let backlog = ours.largest_backlog.clamp(not_taken, most);
        for (figure, ours, truth, noise) in [
            ("p95_s", ours.p95_s, truth.p95_s, NOISE_S),
            ("delivered_per_s", ours.delivered_per_s, truth.delivered_per_s, in_noise / phase.length_s),
            ("largest_backlog", ours.largest_backlog, backlog, in_noise),
        ] {
            let line = format!("{name}, phase {index}: {figure} is {ours:.3}, and {truth:.3} by arithmetic");
            println!("{line}");
            if (ours - truth).abs() > ERROR_SHARE * truth + noise {
                wrong.push(line);
            }
        }
        let line = format!(
            "{name}, phase {index}: kept_up is {:?}, and {:?} by arithmetic",
            ours.kept_up, truth.kept_up
        );
        println!("{line}");
        if truth.kept_up.is_some() && ours.kept_up != truth.kept_up {
            wrong.push(line);
        }
    }
    assert!(wrong.is_empty(), "{}\n{load:?}", wrong.join("\n"));
}

/// Two ways of saying one load end in the same place.
fn assert_same_end(one: &[Figures], other: &[Figures]) {
    let [one, other] = [one, other].map(|phases| phases[phases.len() - 1]);
    assert!((one.p95_s - other.p95_s).abs() <= ERROR_SHARE * one.p95_s + NOISE_S, "{one:?}\n{other:?}");
    assert_eq!(one.kept_up, other.kept_up);
}

async fn check_drawn(usual_seeds: std::ops::Range<u64>, subject: Subject) {
    let seeds = std::env::var("QUEUEBENCH_ORACLE_SEEDS").map_or(usual_seeds, |text| {
        let (from, to) = text.split_once("..").expect("seeds like 0..20");
        from.parse().unwrap()..to.parse().unwrap()
    });
    for seed in seeds {
        check(&format!("seed {seed}"), &Load::drawn(seed), subject).await;
    }
}

/// The backlog must be seconds long to stand out from [`NOISE_S`].
#[tokio::test]
#[ignore = "takes 20 s"]
async fn long_check_the_backlog_of_a_rush_reaches_the_next_phase_of_a_queue_and_of_an_operation() {
    let of_queue = check("lunch", &lunch(), Subject::Queue).await;
    let of_operation = check("lunch", &lunch(), Subject::Operation).await;
    assert_same_end(&of_queue, &of_operation);
}

#[tokio::test]
#[ignore = "takes 25 s"]
async fn long_check_drawn_loads_on_an_operation() {
    check_drawn(0..2, Subject::Operation).await;
}

#[tokio::test]
#[ignore = "takes 25 s"]
async fn long_check_drawn_loads_on_a_queue() {
    check_drawn(3..5, Subject::Queue).await;
}

#[tokio::test]
#[ignore = "takes 25 s"]
async fn long_check_a_phase_that_is_cut_into_pieces_gives_the_same_answer() {
    let service = Service::even(50);
    let whole = Load { phases: vec![Phase::constant(70.0, 8.0)], service: service.clone() };
    let pieces = Load { phases: vec![Phase::constant(70.0, 2.0); 4], service };
    let of_whole = check("whole", &whole, Subject::Queue).await;
    let of_pieces = check("pieces", &pieces, Subject::Queue).await;
    assert_same_end(&of_whole, &of_pieces);
}

#[tokio::test]
#[ignore = "takes 20 s"]
async fn long_check_steps_give_the_same_answer_as_phases() {
    let rates = [100.0, 300.0, 400.0];
    let steps = vec![Phase { shape: Shape::Steps(rates.to_vec()), length_s: 6.0 }];
    let phases = rates.map(|per_s| Phase::constant(per_s, 2.0)).to_vec();
    let service = Service::even(200);
    let of_steps =
        check("steps", &Load { phases: steps, service: service.clone() }, Subject::Operation).await;
    let of_phases = check("phases", &Load { phases, service }, Subject::Operation).await;
    assert_same_end(&of_steps, &of_phases);
}

/// Consumers that work need a single shard. So here a pause of the server makes the backlog.
#[test]
#[ignore = "needs NATS"]
fn long_check_a_pause_across_two_phases_gives_the_same_answer_with_one_shard_or_two() {
    let service = Service { workers: 1_000, work_s: vec![0.0], stall_s: 1.5..4.0 };
    let load = Load { phases: vec![Phase::constant(200.0, 2.0), Phase::constant(200.0, 4.0)], service };
    let [one, two] = [1, 2].map(|shards| {
        let folder = tempfile::tempdir().unwrap();
        let keys =
            format!("shards = {shards}\nfault = [{{ at = '1500ms', kind = 'pause', duration = '2500ms' }}]");
        let run = Command::new(env!("CARGO_BIN_EXE_queuebench"))
            .args([
                "compare",
                "queues",
                "--backends",
                "nats",
                "--via",
                "native",
                "--require",
                "all",
                "--profile",
            ])
            .arg(load.write(folder.path(), &keys))
            .current_dir(folder.path())
            .output()
            .unwrap();
        assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr));
        let record = record(&folder.path().join("reports/runs/latest"));
        let measured = recorded(&record, "end_to_end_us");
        // A busy machine stops and resumes the server a little late.
        let pause = &record["subjects"][0]["trials"][0]["faults"][0];
        let mut as_paused = load.clone();
        as_paused.service.stall_s = pause["start_s"].as_f64().unwrap()..pause["end_s"].as_f64().unwrap();
        assert_agree(&format!("{shards} shards"), &as_paused, &measured, 0);
        measured
    });
    assert_same_end(&one, &two);
}
