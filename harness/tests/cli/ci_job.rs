//! The example job for a CI, in a repository of its own and on a queue that needs no server.

use std::path::Path;
use std::process::{Command, Output};

use super::{PROGRAM, assert_exit, assert_fails, with_profile};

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

#[test]
#[ignore = "needs more than ten seconds"]
fn a_slower_change_fails_the_job_and_still_gets_its_reports() {
    let dir = with_profile(PROFILE);
    let shell = |line: &str| shell(dir.path(), line);
    let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).expect("the job wrote it");
    let commit = "git init -q -b main && git add . && git -c user.name=test -c user.email= commit -qm base";
    assert_exit(&shell(commit), 0);
    // The base lacks this command. The slow-down is in the profile, so the baseline has another load. Without the
    // budget, a busy machine would get further trials.
    let measure = "#!/bin/sh\nexec queuebench run quick.toml --any-baseline --budget 1s \"$@\"\n";
    std::fs::write(dir.path().join("measure"), measure).expect("the file is written");
    assert_exit(&shell("chmod +x measure && sed -i s/1ms/1s/ quick.toml"), 0);

    assert_fails(&shell("slow-down.sh main ./measure"), 3, "✗ p95 <= 1.2x baseline");
    let junit = read("reports/runs/slow-down/junit.xml");
    assert!(junit.contains("<failure type=\"failure\" message=\"✗ p95 &lt;= 1.2x baseline"), "{junit}");
    let summary = read("job-summary.md");
    assert!(summary.contains("Gate failed") && summary.contains("in main"), "{summary}");

    // A command that measures nothing must not pass, nor leave the reports of the last job.
    assert_fails(&shell("slow-down.sh main true"), 1, "The base could not be measured");
    assert!(read("reports/runs/slow-down/junit.xml").contains("<error "));
    assert_fails(&shell("slow-down.sh nowhere ./measure"), 2, "BASE is a commit");
    assert_exit(&shell("test $(git worktree list | wc -l) = 1"), 0);
}
