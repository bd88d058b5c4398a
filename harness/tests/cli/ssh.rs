//! `--on ssh:` against a real sshd on loopback, and the options of `--on`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Command, Output};

use queuebench_testcontainers::Port;
use queuebench_waiting::block_until;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::nats::{Nats, complete_phase, has_warning, light_load};
use super::{
    PROGRAM, assert_exit, assert_fails, finish, is_running, page, queuebench, record, signal, start,
    with_profile, words,
};
use crate::folder::Folder;

mod clocks;
mod metrics;
pub(super) mod one_host;

const SSHD: &str = "/usr/sbin/sshd";

/// An sshd that every host name leads to, and a folder for runs.
struct Hosts {
    dir: Folder,
    sshd: Child,
    port: u16,
}

impl Hosts {
    fn start(profile: &str) -> Self {
        let dir = with_profile(profile);
        let (home, file) = (dir.path().display(), |name| dir.path().join(name));
        let key = Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f"])
            .arg(file("key"))
            .output();
        assert_exit(&key.expect("ssh-keygen starts"), 0);
        let reserved = Port::free().expect("a port");
        let port = reserved.number();
        let server = format!(
            "ListenAddress 127.0.0.1:{port}\nHostKey {home}/key\nAuthorizedKeysFile {home}/key.pub\nStrictModes no\n\
             AuthenticationMethods publickey\nPidFile {home}/pid\nSetEnv TMPDIR={home}\n"
        );
        let client = format!(
            "HostName 127.0.0.1\nPort {port}\nIdentityFile {home}/key\nIdentityAgent none\nLogLevel ERROR\n\
             UserKnownHostsFile {home}/known_hosts\nStrictHostKeyChecking accept-new\n"
        );
        fs::write(file("sshd_config"), server)
            .and(fs::write(file("ssh_config"), client))
            .expect("they are written");
        // Only root's sshd needs this folder.
        let _ = fs::create_dir_all("/run/sshd");
        let sshd = Command::new(SSHD).arg("-Df").arg(file("sshd_config")).spawn().expect("sshd starts");
        let hosts = Self { dir, sshd, port };
        block_until("sshd listens", || hosts.dir.path().join("pid").exists());
        hosts.set_program("echo Welcome; echo $$ >>$TMPDIR/agents; exec AGENT");
        hosts
    }

    fn set_program(&self, script: &str) {
        let path = self.dir.path().join("program");
        let script = format!("#!/bin/bash\n{}\n", script.replace("AGENT", &format!("'{PROGRAM}' agent")));
        fs::write(&path, script)
            .and(fs::set_permissions(&path, fs::Permissions::from_mode(0o755)))
            .expect("ours");
    }

    /// Gives the hosts, and not the runner, the server's address in `NATS_URL`.
    fn export_address_of(&self, nats: &Nats) {
        let address = nats.at().replace("--at nats=", "");
        self.set_program(&format!("export NATS_URL={address}; echo Welcome; exec AGENT"));
    }

    fn begin(&self, line: &str) -> Child {
        self.begin_on("a,b", line)
    }

    fn begin_on(&self, hosts: &str, line: &str) -> Child {
        let home = self.dir.path().display();
        let line = format!("{line} --on ssh:{hosts} --ssh-config ssh_config --remote-program {home}/program");
        start(self.dir.path(), &words(&line))
    }

    fn run(&self, line: &str) -> Output {
        finish(self.begin(line))
    }

    fn under_load(&self, nats: &Nats) -> Child {
        let run = self.begin(&compare(nats));
        block_until("the load begins", || nats.streams().have_load());
        run
    }

    fn agents(&self) -> Vec<u32> {
        let list = fs::read_to_string(self.dir.path().join("agents")).expect("agents have started");
        list.lines().map(|pid| pid.parse().expect("a process id")).collect()
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        let _ = self.sshd.kill().and_then(|()| self.sshd.wait());
    }
}

fn compare(nats: &Nats) -> String {
    format!("compare queues --backends nats --profile quick.toml {}", nats.at())
}

#[test]
#[ignore = "needs NATS and sshd"]
fn two_hosts_replay_a_trace_that_only_the_runner_has_and_time_every_message() {
    let profile =
        light_load("1s").replace("'128B'", "{ kind = 'trace', path = 'trace.csv' }") + "[subjects.nats]";
    let hosts = Hosts::start(&profile);
    let nats = Nats::start();
    let rows = (0..9_000).map(|row| format!("{row},payload {row}\n")).collect::<String>();
    fs::write(hosts.dir.path().join("trace.csv"), format!("timestamp,payload\n{rows}")).unwrap();
    hosts.export_address_of(&nats);
    assert_exit(&hosts.run("run quick.toml --at nats --clock-tolerance 1us"), 0);
    let record = record(hosts.dir.path());
    assert!(page(hosts.dir.path()).contains("above the --clock-tolerance"), "{}", record["warnings"]);
    assert!(record["subjects"][0]["version"].as_str().unwrap().starts_with("2."));
    assert_eq!(record["subjects"][0]["provisioner"], "external");
    assert!(!has_warning(&record, "cores-shared"));
    assert_eq!(complete_phase(&record["subjects"][0], 400)["end_to_end_us"]["count"], 400);
    assert!(nats.streams().are_gone());
}

#[test]
#[ignore = "needs NATS and sshd"]
fn long_check_a_capacity_search_runs_on_hosts() {
    let hosts = Hosts::start(&light_load("1s"));
    let nats = Nats::start();
    let search = "capacity --slo response_p50_us<10s --from 20/s --to 20/s --step 1s --trials 1";
    let run = hosts.run(&compare(&nats).replace("compare queues", search));
    // On a busy machine the rate may not hold.
    assert!(matches!(run.status.code(), Some(0 | 3)), "{run:?}");
    assert_eq!(record(hosts.dir.path())["capacity"]["subjects"][0]["probes"][0]["response_us"]["count"], 20);
}

#[test]
#[ignore = "needs NATS and sshd"]
fn load_and_topics_go_with_a_runner_that_is_interrupted_frozen_or_killed() {
    let hosts = Hosts::start(&light_load("10m"));
    let nats = Nats::start();
    for way in [Signal::INT, Signal::STOP, Signal::KILL] {
        let run = hosts.under_load(&nats);
        signal(run.id(), way);
        block_until("the topic is removed", || nats.streams().are_gone());
        signal(run.id(), Signal::CONT);
        let run = finish(run);
        if way == Signal::INT {
            assert_exit(&run, 130);
            assert_eq!(
                record(hosts.dir.path())["subjects"][0]["trials"][0]["delivery"]["lost"],
                0,
                "{run:?}"
            );
        } else if way == Signal::STOP {
            assert_fails(&run, 1, "heard nothing from the runner");
        }
        block_until("the agents end", || !hosts.agents().into_iter().any(is_running));
    }
}

#[test]
#[ignore = "needs NATS and sshd"]
fn long_check_a_host_that_goes_silent_fails_the_trial_and_not_the_server() {
    let hosts = Hosts::start(&light_load("10m"));
    let nats = Nats::start();
    let run = hosts.under_load(&nats);
    signal(hosts.agents()[1], Signal::STOP);
    let run = finish(run);
    signal(hosts.agents()[1], Signal::KILL);
    assert_fails(&run, 1, "was lost: it sent nothing");
    let record = record(hosts.dir.path());
    assert!(
        has_warning(&record, "nats trial 1: host ") && record["verdicts"]["delivery"].is_null(),
        "{record}"
    );
}

#[test]
#[ignore = "needs NATS and sshd"]
fn another_host_removes_the_topic_of_one_that_died() {
    let hosts = Hosts::start(&light_load("10m"));
    let nats = Nats::start();
    let run = hosts.under_load(&nats);
    let is_first = |shard: &u32| crate::process::command_of(*shard).contains("results/0/");
    let owner = hosts.agents().into_iter().find(|agent| super::shards_of(*agent).iter().any(is_first));
    signal(owner.unwrap(), Signal::KILL);
    assert_fails(&finish(run), 1, "host a was lost");
    assert!(nats.streams().are_gone());
}

#[test]
#[ignore = "needs NATS and sshd"]
fn another_version_a_missing_program_and_a_cut_stream_are_named() {
    let hosts = Hosts::start(&light_load("100ms"));
    let nats = Nats::start();
    for (program, wanted) in [
        ("echo 'queuebench agent 0.0.1 (protocol 1)'", "it has version 0.0.1"),
        ("no-such-program", "no-such-program: command not found"),
        (
            "exec 3<&0; dd bs=1 count=2500 status=none < <(AGENT <&3 2>&-)",
            "host a was lost: its stream ended",
        ),
    ] {
        hosts.set_program(program);
        assert_fails(&hosts.run(&compare(&nats)), 1, wanted);
    }
}

#[test]
fn wrong_options_are_refused_and_a_dry_run_prints_the_job() {
    let dir = with_profile(&light_load("5s"));
    let run = |options: &str| {
        let line = format!("compare queues --profile quick.toml --dry-run --backends {options}");
        queuebench(dir.path(), &words(&line))
    };
    for (options, wanted) in [
        ("null --on nomad", "want `kubernetes` or"),
        ("null --on ssh:a,-v", "`-v` is not a host"),
        ("null --on ssh:a,b --shards 1", "b would get no shard"),
        ("null --on ssh:a --image x", "--image is for --on kubernetes"),
        ("null --on kubernetes", "needs --image"),
        ("null --on ssh:a --runner-timeout 1s", "must be 5s to 24h"),
        ("null --on ssh:a --via native", "takes --at"),
        ("null --on ssh:a,b --faults kill-leader", "injects no faults with several shards"),
        ("redis --on ssh:a", "--at redis=ADDRESS"),
        ("pipeline-memory --on ssh:a,b", "takes one machine; give --on one host"),
    ] {
        assert_fails(&run(options), 2, wanted);
    }
    let with_secret = "redis --on kubernetes --image x --secret with-the-address";
    assert_fails(&run(with_secret), 2, "`--at redis`");
    assert_fails(
        &run(&format!("{with_secret} --at redis")),
        0,
        "that REDIS_URL names on the machines of --on",
    );
    let line = "compare queues --backends redis --at redis=127.0.0.1:1 --on ssh:a --dry-run";
    let with_password = super::command(dir.path(), &words(line)).env("REDIS_PASSWORD", "hunter2").output();
    assert_fails(&with_password.unwrap(), 0, "--on does not send REDIS_PASSWORD. ");
    let dry = run("nats --at nats=me:hunter2@127.0.0.1:1 --on kubernetes --image x --shards 8");
    let job = &serde_json::from_slice::<Value>(&dry.stdout).expect("nothing but the manifest")["spec"];
    assert_eq!(
        json!([job["completionMode"], job["completions"], job["ttlSecondsAfterFinished"]]),
        json!(["Indexed", 8, 60])
    );
    assert!(job["activeDeadlineSeconds"].is_u64() && !job.to_string().contains("hunter2"), "{job}");
}
