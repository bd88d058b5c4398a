//! Runs on machines that are not set up like ours: other variables, little room, few files.

use std::path::Path;
use std::process::{Command, Output};

use queuebench_testcontainers::Storage;

use super::nats::Nats;
use super::{
    PROGRAM, assert_exit, assert_fails, command, page, queuebench, record, text, with_profile, words,
};

const LOAD: &str = "name = 'quick'\ntrials = 1\nwarm_up = '0s'\nworkload.payload = '128B'\n\
    phase = [{ name = 'load', model = 'open', rate = '4/s', duration = '1s' }]\n";
const COMPARE: &str = "compare queues --via native --profile quick.toml";

fn compare(dir: &Path, more: &str) -> Command {
    command(dir, &words(&format!("{COMPARE} {more}")))
}

/// Standard output without its line breaks.
fn summary(run: &Output) -> String {
    words(&text(&run.stdout)).join(" ")
}

/// Runs a script in which `$0` is the program.
pub(super) fn with_own_mounts(dir: &Path, script: &str) -> std::io::Result<Output> {
    let mut shell = Command::new("unshare");
    shell.args(["--map-root-user", "--mount", "sh", "-ec", script, PROGRAM]);
    shell.current_dir(dir).env_remove("QUEUEBENCH_REQUIRE").output()
}

fn assert_servers_take_the_load(flags: &str) {
    let dir = with_profile(LOAD);
    // The build of a missing server would inherit the variables.
    drop(Nats::start());
    let run = compare(dir.path(), &format!("{flags} --require all"))
        .envs([("PGDATA", "/nowhere"), ("LC_ALL", "xx_XX.UTF-8"), ("GOMEMLIMIT", "much")])
        .output();
    assert_exit(&run.expect("the program starts"), 0);
    for subject in record(dir.path())["subjects"].as_array().expect("a list") {
        assert_eq!(subject["trials"][0]["delivery"]["rejected"], 0, "{}", subject["name"]);
    }
}

#[test]
#[ignore = "needs several brokers"]
fn servers_inherit_no_variables_and_are_sized_for_the_load() {
    assert_servers_take_the_load("--backends nats,redis,postgres --payload 2MiB");
}

#[test]
#[ignore = "needs NATS and PostgreSQL"]
fn long_check_postgres_is_sized_for_many_consumers() {
    assert_servers_take_the_load("--backends postgres --consumers 210");
}

#[test]
fn a_named_subject_that_did_not_start_is_the_first_caveat_with_its_log() {
    let dir = with_profile(&format!("{LOAD}[subjects.nats]\nprogram = '/usr/bin/false'"));
    let run = compare(dir.path(), "--backends memory,nats --allow-programs").output().unwrap();
    let caveat = words(text(&run.stdout).split("△").nth(1).unwrap()).join(" ");
    let log = caveat.split_once("nats was skipped: see ").expect(&caveat).1;
    let log = log.split(' ').next().unwrap().trim_end_matches('.');
    assert!(log.ends_with("nats.log") && dir.path().join(log).is_file(), "{log}");
    assert!(record(dir.path())["skipped"][0]["reason"].as_str().unwrap().contains(log));
}

#[test]
#[ignore = "needs Redis"]
fn data_goes_to_a_disk_and_in_memory_it_survives_no_power_loss() {
    let is_memory = |folder: &str| Storage::holding(folder.as_ref()).is_some_and(|storage| storage.is_memory);
    assert!(
        is_memory("/dev/shm") && !is_memory("/var/tmp"),
        "/dev/shm must be in memory, and /var/tmp on a disk"
    );
    let dir = with_profile(LOAD);
    for (more, class) in [("", "power-loss"), ("--data-dir /dev/shm", "process-crash")] {
        let mut run = compare(dir.path(), &format!("--backends redis --durability power-loss {more}"));
        let run = run.env("TMPDIR", "/dev/shm").output().unwrap();
        assert_exit(&run, 0);
        let record = record(dir.path());
        assert_eq!(record["subjects"][0]["durability"], class);
        assert_eq!(record["environment"]["data_filesystem"] == "tmpfs", !more.is_empty());
        assert_eq!(summary(&run).contains("Data in memory"), !more.is_empty(), "{}", summary(&run));
        assert!(page(dir.path()).contains("Flush of 4 KiB"));
    }
}

#[test]
fn a_data_folder_that_servers_cannot_use_is_refused() {
    let dir = with_profile(LOAD);
    for (folder, wanted) in [("quick.toml/data", "not a folder"), ("a,b", "without `,`")] {
        assert_fails(&queuebench(dir.path(), &["compare", "queues", "--data-dir", folder]), 2, wanted);
    }
}

#[test]
#[ignore = "needs Redis and a mount"]
fn the_limits_of_the_machine_are_named() {
    let dir = with_profile(&format!("drain_deadline = '2s'\n{LOAD}"));
    let shell = |script: &str| with_own_mounts(dir.path(), script);
    let mount = "mkdir -p small; mount -t tmpfs -o size=2m small small";
    assert_exit(&shell(mount).unwrap(), 0);
    let compare = |before: &str, more: &str| {
        shell(&format!("{before}; exec \"$0\" {COMPARE} --backends redis {more}")).unwrap()
    };
    let run = compare(mount, "--payload 1MiB --data-dir small");
    assert_exit(&run, 1);
    assert!(summary(&run).contains("this machine's disk"), "{}", summary(&run));
    assert_fails(
        &compare("ulimit -n 256", "--consumers 200"),
        2,
        "this machine's limit of open files is 256",
    );
}

#[test]
#[ignore = "needs Redis and a mount"]
fn a_load_ends_at_the_reserve_and_the_next_subject_has_the_disk_again() {
    let load = "name = 'quick'\ntrials = 1\nwarm_up = '0s'\nworkload.payload = '64KiB'\n\
        phase = [{ name = 'load', model = 'open', rate = '100/s', duration = '1m' }]\n\
        subjects = { a = { backend = 'redis' }, b = { backend = 'redis' } }";
    let dir = with_profile(load);
    let mount = "mkdir -p small; mount -t tmpfs -o size=24m small small";
    assert_exit(&with_own_mounts(dir.path(), mount).unwrap(), 0);
    let script = format!("{mount}; exec \"$0\" run quick.toml --via native --data-dir small");
    let run = with_own_mounts(dir.path(), &script).unwrap();
    assert_exit(&run, 1);
    assert!(summary(&run).contains("small was nearly full"), "{}", summary(&run));
    for at in 0..2 {
        let trial = &record(dir.path())["subjects"][at]["trials"][0];
        assert!(trial["delivery"]["acknowledged"].as_u64() > Some(100), "{}", trial["delivery"]);
        assert!(trial["delivery"]["attempted"].as_u64() < Some(5_000), "the whole load has 6,000");
    }
}

#[test]
fn a_dry_run_warns_of_a_hold_that_cannot_fit() {
    let dir = with_profile(LOAD);
    for (load, warns) in [("--rate 100k/s --payload 1MB", true), ("--rate 1/s", false)] {
        let line = format!("compare queues --backends kafka --via native --hold 1h --dry-run {load}");
        let run = queuebench(dir.path(), &words(&line));
        assert_exit(&run, 0);
        assert_eq!(text(&run.stderr).contains("the soak test of kafka does not fit"), warns);
    }
}

#[test]
#[ignore = "needs Redis"]
fn subjects_on_one_server_are_said_to_share_its_memory() {
    let subjects =
        "subjects = { redis = {}, twin = { backend = 'redis' }, apart = { backend = 'redis', cores = 1 } }";
    let dir = with_profile(&format!("{LOAD}{subjects}"));
    assert_exit(&queuebench(dir.path(), &words("run quick.toml --via native --require all")), 0);
    let record = record(dir.path());
    let others =
        [0, 1, 2].map(|at| record["subjects"][at]["settings"]["harness.shares_server_with"][0].as_str());
    assert_eq!(others, [Some("twin"), Some("redis"), None]);
}
