//! The example jobs for a CI, on a queue that needs no server.

use std::path::Path;
use std::process::{Command, Output};

use super::{Folder, PROGRAM, QUICK, assert_exit, assert_fails, with_profile};

const JUNIT: &str = "reports/runs/slow-down/junit.xml";
const PROFILE: &str = r#"
name = "quick"
workload = { payload = "128B", consumers = 8 }
consumer = { work = "1ms" }
phase = [{ name = "steady", model = "open", rate = "20/s", duration = "300ms" }]
[subjects.memory]
"#;

fn shell(dir: &Path, line: &str) -> Output {
    let programs = Path::new(PROGRAM).parent().expect("it is in a folder");
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/ci");
    let path = std::env::var("PATH").expect("there is a PATH");
    Command::new("bash")
        .args(["-c", line])
        .current_dir(dir)
        .env("PATH", format!("{}:{}:{path}", programs.display(), examples.display()))
        .env("GITHUB_STEP_SUMMARY", dir.join("job-summary.md"))
        .env("GIT_CONFIG_GLOBAL", "/dev/null")
        .env_remove("QUEUEBENCH_REQUIRE")
        .output()
        .expect("there is a shell")
}

/// A repository whose branch `main` has the profile.
fn repository() -> Folder {
    let dir = with_profile(PROFILE);
    let commit = "git init -q -b main && git add . && git -c user.name=test -c user.email= commit -qm base";
    assert_exit(&shell(dir.path(), commit), 0);
    dir
}

#[test]
#[ignore = "needs Git"]
fn a_command_that_measures_nothing_fails_the_job_and_leaves_no_report_of_the_last_one() {
    let dir = repository();
    let shell = |line: &str| shell(dir.path(), line);
    assert_exit(&shell(&format!("mkdir -p reports/runs/slow-down && echo '<testsuites/>' >{JUNIT}")), 0);
    assert_fails(&shell("base-and-change.sh main true"), 1, "The base could not be measured");
    assert!(std::fs::read_to_string(dir.path().join(JUNIT)).unwrap().contains("<error "));
    assert_fails(&shell("base-and-change.sh nowhere true"), 2, "BASE is a commit");
    assert_exit(&shell("test $(git worktree list | wc -l) = 1"), 0);
}

#[test]
#[ignore = "needs more than ten seconds"]
fn long_check_a_slower_change_fails_the_job_and_still_gets_its_reports() {
    let dir = repository();
    let shell = |line: &str| shell(dir.path(), line);
    let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).expect("the job wrote it");
    // The base lacks this command. The slow-down is in the profile, so the baseline has another load. Without the
    // budget, a busy machine would get further trials.
    let measure = "#!/bin/sh\nexec queuebench run quick.toml --any-baseline --budget 1s \"$@\"\n";
    std::fs::write(dir.path().join("measure"), measure).expect("the file is written");
    assert_exit(&shell("chmod +x measure && sed -i.old s/1ms/1s/ quick.toml"), 0);

    assert_fails(&shell("base-and-change.sh main ./measure"), 3, "✗ p95 <= 1.2x baseline");
    let junit = read(JUNIT);
    assert!(junit.contains("<failure type=\"failure\" message=\"✗ p95 &lt;= 1.2x baseline"), "{junit}");
    let summary = read("job-summary.md");
    assert!(summary.contains("Gate failed") && summary.contains("in main"), "{summary}");
    assert_exit(&shell("test $(git worktree list | wc -l) = 1"), 0);
}

#[test]
#[ignore = "needs more than ten seconds"]
fn long_check_the_job_that_keeps_its_baseline_fails_on_a_slow_down() {
    let dir = with_profile(QUICK);
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/ci/slow-down.sh");
    let job = || {
        Command::new(&script)
            .args(["kept", "--backends", "memory", "--profile", "quick.toml"])
            .current_dir(dir.path())
            .env("QUEUEBENCH", PROGRAM)
            .env_remove("QUEUEBENCH_REQUIRE")
            .output()
            .expect("there is a shell")
    };
    assert_exit(&job(), 0);
    let machines = std::fs::read_dir(dir.path().join("kept")).expect("a run was kept");
    let kept = machines.flatten().next().expect("for this machine").path().join("result.json");
    // Last week everything was a thousand times as fast.
    let mut record: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&kept).expect("a record")).expect("JSON");
    for trial in record["subjects"][0]["trials"].as_array_mut().expect("trials") {
        for phase in trial["phases"].as_array_mut().expect("phases") {
            for latency in ["response_us", "end_to_end_us"] {
                let p95 = phase[latency]["p95"].as_f64().expect("a figure");
                phase[latency]["p95"] = (p95 / 1_000.0).into();
            }
        }
    }
    std::fs::write(&kept, record.to_string()).expect("the file is written");
    let slower = job();
    assert_fails(&slower, 3, "✗ *.*.response_p95_us");
    assert_fails(&slower, 3, "✗ *.*.end_to_end_p95_us");
    // A baseline with a different load is not comparable.
    record["profile"]["workload"]["payload"] = "1KiB".into();
    std::fs::write(&kept, record.to_string()).expect("the file is written");
    assert_fails(&job(), 2, "its load is another one, and differs in `workload.payload`");
}
