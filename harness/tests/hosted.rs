//! A user's test with `harness = false`, and a user's bench file. This program starts itself as each of them.

#![expect(clippy::unwrap_used, reason = "a test's helpers fail as the test does")]

use std::process::{Command, ExitCode};
use std::time::Duration;

use queuebench::{Harness, LoadTest};

const ROLE: &str = "HOSTED_ROLE";
/// What the hosted `main` exits with.
const HAS_RUN: u8 = 42;

fn load_test(name: &str) -> LoadTest {
    LoadTest::new(name).profile(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/hosted.toml"))
}

fn main() -> ExitCode {
    match std::env::var(ROLE).as_deref() {
        Ok("test") => Harness::new().host(|| ExitCode::from(HAS_RUN)),
        Ok("sweep") => {
            let test = load_test("hosted-sweep").operation("idle", async |_| Ok::<_, String>(()));
            Harness::new().bench([test.sweep("rate=50/s,100/s")])
        }
        Ok("async bench") => bench_in_async_main(),
        Ok("warnings") => pass_with_warnings(),
        Ok(role) => {
            let rate = if role == "bench" { "100/s" } else { "200/s" };
            let test = load_test("hosted").backends(["memory", "null"]).rate(rate);
            Harness::new().bench([test.gate("null.delivery.lost == 0")])
        }
        Err(_) => Harness::new().host(|| {
            a_test_is_listed_without_running();
            a_bench_has_filters_and_baselines();
            each_point_of_a_sweep_has_a_line();
            a_bench_runs_inside_a_runtime();
            a_test_that_passes_warns_of_what_that_hides();
        }),
    }
}

/// The operation needs a task of this runtime, and the queue's trial starts the program again.
#[tokio::main(worker_threads = 1)]
async fn bench_in_async_main() -> ExitCode {
    let (client, mut requests) = tokio::sync::mpsc::channel::<()>(1);
    tokio::spawn(async move { while requests.recv().await.is_some() {} });
    let calls = load_test("hosted-calls").operation("service", move |_| {
        let client = client.clone();
        async move { client.send(()).await }
    });
    let queue = load_test("hosted-queue").backends(["memory"]);
    Harness::new().bench([calls, queue])
}

#[tokio::main(flavor = "current_thread")]
async fn pass_with_warnings() -> ExitCode {
    let slow = async |_| {
        tokio::time::sleep(Duration::from_millis(20)).await;
        Ok::<_, String>(())
    };
    let test = load_test("hosted-behind").backends(["memory"]).handler(slow).consumers(1).rate("80/s");
    test.duration("1s").run().await.unwrap().assert_passed();
    ExitCode::SUCCESS
}

/// The exit code and the output.
fn start(role: &str, arguments: &str) -> (u8, String) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    let output = command.env(ROLE, role).args(arguments.split_whitespace()).output().unwrap();
    let text = String::from_utf8_lossy(if output.status.success() { &output.stdout } else { &output.stderr });
    (output.status.code().unwrap().try_into().unwrap(), text.into_owned())
}

fn a_test_is_listed_without_running() {
    assert_eq!(start("test", "--list --format terse"), (0, "hosted: test\n".to_owned()));
    assert_eq!(start("test", "--exact another_test"), (0, String::new()));
    assert_eq!(start("test", "an-argument-of-its-own").0, HAS_RUN);
    assert_eq!(start("test", "--exact hosted --nocapture").0, HAS_RUN);
}

fn a_bench_has_filters_and_baselines() {
    let listed = "load/hosted/memory: benchmark\nload/hosted/null: benchmark\n";
    assert_eq!(start("bench", "--bench --list"), (0, listed.to_owned()));
    let (code, error) = start("bench", "--bench --baseline never-saved");
    assert!(code == 1 && error.contains("--save-baseline never-saved"), "{error}");
    let (code, text) = start("bench", "--bench --save-baseline hosted memory");
    assert!(code == 0 && text.contains("load/hosted/memory      p95:"), "{text}");
    assert!(!text.contains("load/hosted/null"), "{text}");
    let (code, text) = start("bench", "--bench --baseline hosted --load-baseline hosted memory");
    assert!(code == 0 && text.contains("change from hosted"), "{text}");
    let (code, text) = start("faster bench", "--bench --baseline hosted memory");
    assert!(code == 0 && text.contains("not compared with hosted: its load is another one"), "{text}");
    assert!(!text.contains("change from"), "{text}");
}

fn each_point_of_a_sweep_has_a_line() {
    let (code, text) = start("sweep", "--bench --discard-baseline --output-format bencher");
    let names: Vec<_> = text.lines().map(|line| line.split(" ... bench: ").next().unwrap()).collect();
    let wanted = ["test load/hosted-sweep/idle/rate=50_s", "test load/hosted-sweep/idle/rate=100_s"];
    assert!(code == 0 && names == wanted && text.ends_with(" ns/iter (+/- 0)\n"), "{text}");
}

fn a_bench_runs_inside_a_runtime() {
    let (code, text) = start("async bench", "--bench --discard-baseline");
    assert!(code == 0 && text.matches(" p95: ").count() == 2, "{text}");
}

fn a_test_that_passes_warns_of_what_that_hides() {
    let output = Command::new(std::env::current_exe().unwrap()).env(ROLE, "warnings").output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    assert!(said.contains("warning: load test `hosted-behind`: memory did not keep up"), "{said}");
}
