//! Users' own programs as subjects. They need Python, and no framework.

use queuebench_waiting::block_until;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::*;
use crate::folder::Folder;

const PLAIN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/workers/plain/worker.py");
const TROUBLED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/troubled_worker.py");
const RUN: [&str; 3] = ["run", "quick.toml", "--allow-programs"];

/// A hundred jobs. `keys` go to the top of the profile, and each subject is a name and its keys.
fn profile(keys: &str, subjects: &[(&str, String)]) -> Folder {
    let tables =
        subjects.iter().map(|(name, keys)| format!("[subjects.{name}]\nbackend = 'program'\n{keys}\n"));
    with_profile(&format!(
        "name = 'quick'\ntrials = 1\nworkload.payload = '256B'\n{keys}\n\
         phase = [{{ name = 'steady', model = 'open', rate = '100/s', duration = '1s' }}]\n{}",
        tables.collect::<String>()
    ))
}

fn plain(keys: &str) -> String {
    format!("command = ['python3', {PLAIN:?}]\n{keys}")
}

/// The plain program with one piece of its source replaced.
fn changed(old: &str, new: &str, keys: &str) -> String {
    let source = std::fs::read_to_string(PLAIN).expect("the example exists");
    assert!(source.contains(old), "{old}");
    format!("command = {}\n{keys}", json!(["python3", "-c", source.replace(old, new)]))
}

fn trial(dir: &Path, subject: usize) -> Value {
    record(dir)["subjects"][subject]["trials"][0].take()
}

fn figures(trial: &Value) -> &Value {
    &trial["phases"][0]["extra"]["program"]
}

#[test]
#[ignore = "needs Python"]
fn a_command_runs_only_if_it_is_allowed_and_then_beside_its_profile() {
    let dir = profile("", &[("own", "command = ['touch', 'ran']".to_owned())]);
    let (dir, inner) = (dir.path(), dir.path().join("inner"));
    std::fs::create_dir(&inner).unwrap();
    for line in ["run ../quick.toml", "run ../quick.toml --sweep consumers=1,2"] {
        assert_fails(&queuebench(&inner, &words(line)), 2, "--allow-programs");
    }
    for line in ["run ../quick.toml --dry-run", "profiles check ../quick.toml"] {
        let run = queuebench(&inner, &words(line));
        assert_exit(&run, 0);
        assert!(text(&run.stdout).contains(r#"own runs ["touch", "ran"] in "#), "{}", text(&run.stdout));
    }
    assert!(!dir.join("ran").exists());
    assert_fails(
        &queuebench(&inner, &words("run ../quick.toml --allow-programs")),
        1,
        "ended before it was ready",
    );
    std::fs::remove_file(dir.join("ran")).unwrap();
    assert_exit(&queuebench(&inner, &words("report reports/runs/latest")), 0);
    assert!(!dir.join("ran").exists());
}

#[test]
fn wrong_keys_and_impossible_loads_are_refused_beforehand() {
    for (keys, subject, wanted) in [
        ("", String::new(), "needs a `command`"),
        ("", plain("server = 'rediss'"), "is not a server"),
        ("", plain("promis = 'at-most-once'"), "`promise`"),
        ("", plain("ready_timeout = '0s'"), "must be above 0"),
        ("", plain("server = 'redis'\nat = '127.0.0.1:1'"), "one that the run starts"),
        ("consumer.fail = '1%'", plain(""), "cannot be told to fail"),
        ("workload.groups = 2", plain(""), "one group"),
        ("fault = [{ at = '1ms', kind = 'kill-consumer' }]", plain(""), "at least 5ms of work"),
    ] {
        let dir = profile(keys, &[("own", subject)]);
        assert_fails(&queuebench(dir.path(), &words("profiles check quick.toml")), 2, wanted);
    }
}

#[test]
#[ignore = "needs Python"]
fn a_program_stands_beside_a_built_in_queue_in_a_sweep_over_its_own_setting() {
    let keys =
        "workload.producers = 2\nworkload.consumers = 2\nconsumer = { work = '5ms', concurrency = 50 }";
    let dir = profile(keys, &[("own", plain("settings.lie = 'slow'\n[subjects.memory]"))]);
    let sweep = ["--sweep", "own.settings.delay_ms=0,300"];
    assert_exit(&queuebench(dir.path(), &[&RUN[..], &sweep].concat()), 0);
    let points = std::fs::read_dir(dir.path().join("reports/runs/latest/points")).unwrap();
    let mut delays = Vec::new();
    for bytes in points.flatten().filter_map(|point| std::fs::read(point.path().join("result.json")).ok()) {
        let own = &serde_json::from_slice::<Value>(&bytes).unwrap()["subjects"][0];
        let (delay_ms, trial) =
            (own["settings"]["settings"]["delay_ms"].as_f64().unwrap(), &own["trials"][0]);
        assert_eq!((&own["backend"], &trial["delivery"]["received"]), (&json!("program"), &json!(100)));
        assert!(trial["phases"][0]["end_to_end_us"]["min"].as_f64().unwrap() > (delay_ms + 5.0) * 990.0);
        assert!(figures(trial)["usage"]["rss_peak_bytes"].as_u64().unwrap() > 4 << 20);
        delays.push(delay_ms);
    }
    assert!(delays.contains(&0.0) && delays.contains(&300.0), "{delays:?}");
}

#[test]
#[ignore = "needs Python"]
fn each_lie_is_counted_and_judged_by_the_stated_promise() {
    let cases = [
        ("lose", "at-least-once", [2, 0, 0], 4),
        ("lose", "at-most-once", [2, 0, 0], 0),
        ("duplicate", "at-least-once", [0, 2, 0], 0),
        ("duplicate", "exactly-once", [0, 2, 0], 4),
        ("alter", "at-most-once", [2, 0, 2], 4),
    ];
    let runs = cases.map(|(lie, promise, ..)| {
        let dir = profile("", &[("own", plain(&format!("promise = '{promise}'\nsettings.lie = '{lie}'")))]);
        (start(dir.path(), &RUN), dir)
    });
    for ((run, dir), (lie, _, counts, code)) in runs.into_iter().zip(cases) {
        assert_exit(&finish(run), code);
        let delivery = &trial(dir.path(), 0)["delivery"];
        assert_eq!(
            ["lost", "duplicated", "corrupted"].map(|key| delivery[key].as_u64().unwrap()),
            counts,
            "{lie}"
        );
    }
}

#[test]
#[ignore = "needs Python"]
fn held_jobs_are_not_lost_and_hide_no_loss() {
    let cases = [
        ("+= 1", "own is not verified", "2 still queued", 1),
        ("= 1", "own lost 1 of 100", "1 still queued", 4),
    ];
    let runs = cases.map(|(count, ..)| {
        let own = changed("withheld += 1", &format!("withheld {count}"), "settings.lie = 'hold'");
        let dir = profile("drain_deadline = '5s'", &[("own", own)]);
        (start(dir.path(), &RUN), dir)
    });
    for ((run, dir), (_, lost, held, code)) in runs.into_iter().zip(cases) {
        assert_exit(&finish(run), code);
        let page = page(dir.path());
        assert_eq!(trial(dir.path(), 0)["delivery"]["lost"], u64::from(code == 4), "{lost}");
        assert!([lost, " 0 done twice", held].iter().all(|words| page.contains(words)), "{lost}");
    }
}

#[test]
#[ignore = "needs Python, and more than ten seconds"]
fn a_kill_interrupts_real_jobs_which_only_an_honest_queue_starts_again() {
    let keys = "consumer = { work = '600ms', concurrency = 100 }\nfault = [{ at = '300ms', kind = 'kill-consumer' }]";
    let dir = profile(keys, &[("honest", plain("")), ("forgetful", plain("settings.lie = 'forget'"))]);
    assert_exit(&queuebench(dir.path(), &RUN), 4);
    let [honest, forgetful] = [0, 1].map(|subject| trial(dir.path(), subject));
    let interrupted = |trial| figures(trial)["interrupted"].as_u64().unwrap();
    assert!(
        interrupted(&honest) > 0 && figures(&honest)["started_again"].as_u64() >= Some(interrupted(&honest))
    );
    assert_eq!(
        (&honest["delivery"]["received"], &honest["faults"][0]["kind"]),
        (&json!(100), &json!("kill-consumer"))
    );
    assert!(forgetful["delivery"]["lost"].as_u64() >= Some(interrupted(&forgetful).max(1)));
    assert_eq!(honest["delivery"]["lost"], 0);
    assert!(page(dir.path()).contains("honest (at-least-once, 1 worker killed): "));
}

/// A program whose tenth job has this trouble.
fn troubled(trouble: &str, keys: &str) -> String {
    format!("command = ['python3', {TROUBLED:?}]\nsettings.trouble = '{trouble}'\n{keys}")
}

/// Each case has a trouble, the exit code, and words of the page.
fn assert_outcomes<const N: usize>(cases: [(&str, i32, &str); N]) {
    let runs = cases.map(|(trouble, code, _)| {
        // Only a run that stays unverified waits for its deadline.
        let deadline = if code == 1 { "drain_deadline = '8s'" } else { "" };
        let dir = profile(deadline, &[("own", troubled(trouble, ""))]);
        (start(dir.path(), &RUN), dir)
    });
    for ((run, dir), (trouble, code, wanted)) in runs.into_iter().zip(cases) {
        assert_exit(&finish(run), code);
        let page = page(dir.path());
        assert!(code != 0 || trial(dir.path(), 0)["delivery"]["lost"] == 0, "{trouble}");
        assert!(page.contains(wanted) && page.contains("Program memory"), "{trouble}");
        assert!(!page.contains("queue still had") && !page.contains("1 still queued"), "{trouble}");
        let logs =
            std::fs::read_dir(dir.path().join("reports/runs/latest/logs")).expect("the logs").flatten();
        let mut logs = logs.filter_map(|it| std::fs::read_to_string(it.path().join("worker-1.log")).ok());
        assert!(logs.any(|log| log.contains("trouble with")), "{trouble}");
    }
}

#[test]
#[ignore = "needs Python, and more than ten seconds"]
fn a_job_that_raises_or_kills_its_process_is_lost_only_if_that_is_certain() {
    assert_outcomes([
        ("raise", 1, "started 1 of the jobs and written neither"),
        ("raise say", 4, "own lost 1 of 100"),
        ("raise retry die", 0, "1 attempt ended by a process that died): 0 done twice"),
    ]);
}

#[test]
#[ignore = "needs Python, and more than ten seconds"]
fn long_check_a_job_that_is_retried_repeated_or_not_counted_is_not_lost() {
    assert_outcomes([
        ("raise retry", 0, "none lost"),
        ("raise say retry", 0, "1 attempt failed): 0 done twice"),
        ("raise say uncounted", 1, "cannot count the jobs that its workers have"),
        ("repeat uncounted", 0, ": 1 done twice"),
    ]);
}

#[test]
#[ignore = "needs Python and NATS"]
fn long_check_a_worker_that_exits_when_the_leader_of_its_queue_is_killed_starts_again() {
    let own = troubled("exit-with-server", "server = 'nats'\nreplicas = 3\ndurability = 'node-loss'");
    let dir = profile("", &[("own", own)]);
    let run = queuebench(
        dir.path(),
        &[&RUN[..], &words("--via native --duration 6s --faults kill-leader")].concat(),
    );
    assert_exit(&run, 0);
    let trial = trial(dir.path(), 0);
    assert!(trial["faults"][0]["target"].as_str().unwrap().contains("(leader)"));
    assert!(page(dir.path()).contains("of workers that exited in a fault"));
    assert_eq!(trial["delivery"]["received"], trial["delivery"]["acknowledged"]);
}

#[test]
#[ignore = "needs Python and NATS"]
fn long_check_a_queue_that_is_gone_after_a_fault_has_lost_the_jobs_that_are_not_done() {
    let kill = "fault = [{ at = '300ms', kind = 'kill', duration = '100ms' }]";
    let dir = profile(kill, &[("own", troubled("raise say gone", "server = 'nats'"))]);
    assert_exit(&queuebench(dir.path(), &[&RUN[..], &["--via", "native"]].concat()), 4);
    assert_eq!(trial(dir.path(), 0)["delivery"]["lost"], 1);
    assert!(page(dir.path()).contains("own came back without its queue"));
}

#[test]
#[ignore = "needs Python"]
fn a_queue_that_cannot_count_passes_once_every_job_is_done() {
    let dir = profile("", &[("own", troubled("countless", ""))]);
    assert_exit(&queuebench(dir.path(), &RUN), 0);
    assert_eq!(trial(dir.path(), 0)["delivery"]["received"], 100);
}

#[test]
#[ignore = "needs Python, and more than ten seconds"]
fn a_queue_that_is_gone_is_not_taken_for_empty_while_a_job_is_in_work() {
    let dir = profile("drain_deadline = '3s'", &[("own", troubled("raise gone", ""))]);
    assert_exit(&queuebench(dir.path(), &RUN), 1);
    assert_eq!(trial(dir.path(), 0)["delivery"]["lost"], 0);
    assert!(page(dir.path()).contains("no longer exists"));
}

#[test]
#[ignore = "needs Python"]
fn a_worker_that_leaves_gets_sigterm_and_then_sigkill() {
    let keys = "consumer = { work = '300ms', concurrency = 100, \
                event = [{ at = '1ms', kind = 'join' }, { at = '500ms', kind = 'leave' }] }";
    let deaf = changed(r#"alarm.write([b"stop"])"#, "None", "stop_timeout = '1ms'");
    let dir = profile(keys, &[("orderly", plain("")), ("deaf", deaf)]);
    assert_exit(&queuebench(dir.path(), &RUN), 0);
    let [orderly, deaf] = [0, 1].map(|subject| trial(dir.path(), subject));
    assert_eq!(
        ["stops", "stops_timed_out", "interrupted"].map(|key| figures(&orderly)[key].clone()),
        [1, 0, 0]
    );
    assert_eq!((&figures(&deaf)["stops_timed_out"], &deaf["delivery"]["received"]), (&json!(1), &json!(100)));
}

#[test]
#[ignore = "needs Python"]
fn a_program_that_misbehaves_fails_its_trial_and_loses_nothing() {
    let cases = [
        ("command = ['./absent']".to_owned(), "cannot start `./absent`"),
        ("command = ['sleep', '600']\nready_timeout = '100ms'".to_owned(), "did not write `ready`"),
        (changed(r#""protocol":1"#, r#""protocol":2"#, ""), "speaks protocol 2"),
        (changed(r#"broker.write([b"join"])"#, "1 / 0", ""), "| ZeroDivisionError"),
        (changed("broker.write(finished)", "[][0]", ""), "| IndexError"),
        (changed("self.accept(line)", "{}[0]", ""), "| KeyError"),
        // The worker ends for want of its queue, before the producer shows why.
        (
            changed("self.accept(line)", "[it.socket.close() for it in self.held]; time.sleep(2); {}[1]", ""),
            "| KeyError: 1",
        ),
        (
            changed("self.accept(line)", "time.sleep(600)", "answer_timeout = '500ms'"),
            "did not answer a `send`",
        ),
        (changed("harness.write(events)", "harness.write([b'hello'])", ""), "worker 1 wrote `hello`"),
        (changed("harness.write(events)", "harness.write([b'x' * 999999])", ""), "more than 64 KiB"),
        (changed("harness.write(events)", "pass", ""), "reported no job"),
        (changed("monotonic_ns", "time_ns", ""), "CLOCK_MONOTONIC"),
        (changed("zlib.crc32", "zlib.adler32", ""), "a wrong `crc` for every job"),
    ];
    for some in cases.chunks(7) {
        let dirs: Vec<_> = some.iter().map(|(own, _)| profile("", &[("own", own.clone())])).collect();
        let runs: Vec<_> = dirs.iter().map(|dir| start(dir.path(), &RUN)).collect();
        for ((run, dir), (_, wanted)) in runs.into_iter().zip(&dirs).zip(some) {
            assert_fails(&finish(run), 1, wanted);
            assert_eq!(record(dir.path())["subjects"][0]["trials"], json!([]), "{wanted}");
        }
    }
}

#[test]
#[ignore = "needs Python"]
fn no_process_or_folder_outlives_a_run_that_is_interrupted_or_killed() {
    // macOS has no `setsid`, and there a daemon outlives the run.
    if queuebench_os::IS_PORTABLE {
        return;
    }
    // The producer has a child and a daemon. The worker starts after it is ready, and never gets ready.
    let script = format!(
        "if [ $QUEUEBENCH_ROLE = worker ]; then echo $$ >>pids; ln -s $QUEUEBENCH_SCRATCH scratch; exec sleep 600; fi; \
         sleep 600 & echo $$ $! >>pids; setsid sh -c 'sleep 600 & echo $! >>pids'; exec python3 {PLAIN:?}"
    );
    for ending in [Signal::INT, Signal::KILL] {
        let dir = profile("", &[("own", format!("command = {}", json!(["sh", "-c", script])))]);
        let (run, scratch) = (start(dir.path(), &RUN), dir.path().join("scratch"));
        block_until("the worker runs", || scratch.exists());
        let pids = std::fs::read_to_string(dir.path().join("pids")).unwrap();
        let running = || words(&pids).iter().filter(|pid| is_running(pid.parse().unwrap())).count();
        assert_eq!(running(), 4);
        signal(run.id(), ending);
        finish(run);
        block_until("all is gone", || running() == 0 && !scratch.exists());
    }
}
