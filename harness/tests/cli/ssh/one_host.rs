//! With one host, the whole command runs there.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Child;

use queuebench_waiting::block_until;
use rustix::process::{Pid, Signal, kill_process};

use super::Hosts;
use crate::nats::{Nats, complete_phase, light_load};
use crate::process::children_of;
use crate::{assert_exit, assert_fails, finish, is_running, queuebench, record, signal, text, words};

impl Hosts {
    fn begin_on_one(&self, line: &str) -> Child {
        self.begin_on("a", line)
    }

    /// The folders of agents and commands that are left on the host.
    fn leftovers(&self) -> usize {
        let entries = fs::read_dir(self.dir.path()).expect("it exists").flatten();
        entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("queuebench-")).count()
    }

    fn latest_files(&self) -> BTreeSet<String> {
        fn add(folder: &Path, name: &str, names: &mut BTreeSet<String>) {
            for entry in fs::read_dir(folder).expect("a folder").flatten() {
                let name = format!("{name}/{}", entry.file_name().display());
                // Which charts a run has depends on what it measured, so their folder stands for them.
                if entry.path().is_dir() && entry.file_name() != "charts" {
                    add(&entry.path(), &name, names);
                } else {
                    names.insert(name);
                }
            }
        }
        let mut names = BTreeSet::new();
        add(&self.dir.path().join("reports/runs/latest"), "", &mut names);
        names
    }
}

#[test]
#[ignore = "needs NATS and sshd"]
fn a_sweep_over_the_runners_files_gives_the_folder_that_it_gives_here() {
    let hosts = Hosts::start(&light_load("200ms").replace("'128B'", "{ kind = 'file', path = 'a.json' }"));
    let nats = Nats::start();
    for name in ["a.json", "b.json"] {
        fs::write(hosts.dir.path().join(name), name).unwrap();
    }
    let sweep =
        format!("{} --sweep payload.path=a.json,b.json --gate p95<1us --keep-inputs", super::compare(&nats));
    assert_exit(&queuebench(hosts.dir.path(), &words(&sweep)), 3);
    let here = hosts.latest_files();

    let run = finish(hosts.begin_on_one(&sweep));
    assert_exit(&run, 3);
    assert_eq!(hosts.latest_files(), here);
    let second = hosts.dir.path().join("reports/runs/latest/points/2");
    let point: serde_json::Value =
        serde_json::from_slice(&fs::read(second.join("result.json")).unwrap()).unwrap();
    complete_phase(&point["subjects"][0], 80);
    assert_eq!(point["subjects"][0]["settings"]["harness.on"], "ssh");
    assert_eq!(point["profile"]["workload"]["payload"]["path"], "b.json");
    assert!(point["command"].as_str().unwrap().contains(" --on ssh:a "), "{}", point["command"]);
    let copy = second.join("../../inputs/2-b.json");
    assert_eq!(fs::read_to_string(&copy).unwrap(), "b.json");
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&fs::metadata(copy).unwrap()) & 0o777, 0o600);
    let said = text(&[run.stdout, run.stderr].concat());
    assert!(said.contains("trial 1") && !said.contains("/queuebench-"), "{said}");
    assert_eq!(hosts.leftovers(), 0);
}

/// The arguments of the `stop` or `fetch` that a runner has printed.
pub(crate) fn printed<'a>(said: &'a str, verb: &str) -> Vec<&'a str> {
    let line = said.lines().find(|line| line.starts_with(&format!("  queuebench {verb} ")));
    words(line.expect(said))[1..].to_vec()
}

#[test]
#[ignore = "needs NATS and sshd"]
fn a_run_without_its_runner_is_stopped_and_fetched_from_another_folder() {
    let hosts = Hosts::start(&(light_load("10m") + "[subjects.nats]\n# hunter2"));
    let (nats, elsewhere) = (Nats::start(), crate::with_profile(""));
    let mut run = hosts.begin_on_one(&super::compare(&nats));
    block_until("the load begins", || nats.streams().have_load());
    signal(run.id(), Signal::STOP);
    let lines = BufReader::new(run.stderr.take().unwrap()).lines().map(Result::unwrap);
    let said = Vec::from_iter(lines.filter(|line| line.starts_with("  queuebench ")).take(2)).join("\n");
    assert_exit(&queuebench(elsewhere.path(), &printed(&said, "stop")), 0);
    assert!(nats.streams().are_gone());
    let kept = hosts.dir.path().join(printed(&said, "stop")[1]);
    assert!(crate::files_with(&kept, "hunter2").is_empty());
    run.kill().and_then(|()| run.wait()).unwrap();

    assert_fails(
        &queuebench(elsewhere.path(), &printed(&said, "fetch")),
        1,
        "`queuebench stop` asked for that",
    );
    let trial = &record(hosts.dir.path())["subjects"][0]["trials"][0];
    assert!(trial["delivery"]["lost"] == 0 && trial["delivery"]["received"].as_u64() > Some(50), "{trial}");
    assert!(queuebench_os::IS_PORTABLE || !trial.to_string().contains("harness_cpu_series"));
    assert!(!kept.exists());
    assert_fails(&queuebench(elsewhere.path(), &printed(&said, "fetch")), 1, "has no run queuebench-");
}

fn signal_family(runner: u32, children: &[u32], way: Signal) {
    signal(runner, way);
    signal_children(children, way);
}

fn signal_children(children: &[u32], way: Signal) {
    for child in children {
        // It may be gone: some children are brief, and the kernel hangs up on a stopped one when the runner ends.
        let _ = kill_process(Pid::from_raw(child.cast_signed()).expect("not zero"), way);
    }
}

#[test]
#[ignore = "needs NATS and sshd"]
fn the_load_stops_if_the_runner_is_killed_with_its_children_or_stays_silent() {
    let (hosts, nats) = (Hosts::start(&light_load("10m")), Nats::start());
    // After a kill, the lease must not be what ends the load.
    for (last, flags) in [(Signal::KILL, "--runner-timeout 1h"), (Signal::STOP, "--runner-timeout 5s")] {
        let run = hosts.begin_on_one(&format!("{} {flags}", super::compare(&nats)));
        block_until("the load begins", || nats.streams().have_load());
        let children = children_of(run.id());
        signal_family(run.id(), &children, Signal::STOP);
        signal_family(run.id(), &children, last);
        block_until("the topic is removed", || nats.streams().are_gone());
        if last == Signal::STOP {
            signal_family(run.id(), &children, Signal::CONT);
            assert_fails(&finish(run), 1, "it heard nothing from the runner");
        } else {
            finish(run);
        }
    }
}

#[test]
#[ignore = "needs NATS and sshd"]
fn a_host_examines_a_server_as_this_machine_does() {
    let (hosts, nats) = (Hosts::start(""), Nats::start());
    let examine = format!("backends {}", nats.at());
    let there = finish(hosts.begin_on_one(&examine));
    assert_fails(&there, 0, "host a");
    assert!(text(&there.stdout).contains("  version "), "{}", text(&there.stdout));
    assert_eq!(text(&there.stdout), text(&queuebench(hosts.dir.path(), &words(&examine)).stdout));
}

#[test]
#[ignore = "needs NATS and sshd"]
fn a_run_outlives_its_agent_and_ends_with_its_runner() {
    let hosts = Hosts::start(&light_load("10m"));
    let nats = Nats::start();
    for way in [Signal::INT, Signal::KILL] {
        // The lease must not be what ends the load.
        let run = hosts.begin_on_one(&format!("{} --runner-timeout 1h", super::compare(&nats)));
        block_until("the load begins", || nats.streams().have_load());
        let (stream, agents) = (nats.streams().name().clone(), hosts.agents());
        signal(*agents.last().unwrap(), Signal::KILL);
        block_until("another agent starts", || hosts.agents().len() > agents.len());
        assert_eq!(nats.streams().name(), &stream);
        // Before the new agent follows the command, nothing could tell it of the runner's end.
        let folders = || fs::read_dir(hosts.dir.path()).unwrap().flatten();
        let lease = || folders().find_map(|folder| fs::read(folder.path().join("lease")).ok());
        let before = lease();
        block_until("it follows the command", || lease() != before);
        signal(run.id(), way);
        let run = finish(run);
        block_until("the topic is removed", || nats.streams().are_gone());
        if way == Signal::INT {
            assert_fails(&run, 130, "reached host a again");
            let delivery = &record(hosts.dir.path())["subjects"][0]["trials"][0]["delivery"];
            assert!(delivery["lost"] == 0 && delivery["received"].as_u64() > Some(50), "{delivery}");
        }
        block_until("the agents end", || !hosts.agents().into_iter().any(is_running));
    }
}

#[test]
#[ignore = "needs NATS and sshd"]
fn an_interrupt_while_the_host_is_lost_stops_the_load_once_it_is_back() {
    let hosts = Hosts::start(&light_load("10m"));
    let nats = Nats::start();
    let mut run = hosts.begin_on_one(&format!("{} --runner-timeout 1h", super::compare(&nats)));
    block_until("the load begins", || nats.streams().have_load());
    hosts.set_program("exit 255");
    signal(hosts.agents()[0], Signal::KILL);
    let mut said = BufReader::new(run.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(said.any(|line| line.contains("to reach its run again")));
    signal(run.id(), Signal::INT);
    assert!(said.any(|line| line.contains("the load goes on until its machine is reached")));

    hosts.set_program("exec AGENT");
    assert!(said.any(|line| line.contains("reached host a again")));
    assert_exit(&finish(run), 130);
    assert!(nats.streams().are_gone());
    assert_eq!(record(hosts.dir.path())["subjects"][0]["trials"][0]["delivery"]["lost"], 0);
}

#[test]
#[ignore = "needs NATS and sshd"]
fn long_check_a_run_survives_a_minute_without_its_runner() {
    let hosts = Hosts::start(&light_load("80s"));
    let nats = Nats::start();
    let run = hosts.begin_on_one(&super::compare(&nats));
    block_until("the load begins", || nats.streams().have_load());
    signal(run.id(), Signal::STOP);
    std::thread::sleep(std::time::Duration::from_secs(65));
    signal(run.id(), Signal::CONT);
    assert_fails(&finish(run), 0, "reached host a again");
    complete_phase(&record(hosts.dir.path())["subjects"][0], 32_000);
    assert_eq!(hosts.leftovers(), 0);
}

#[test]
#[ignore = "needs NATS and sshd"]
fn long_check_a_run_survives_a_host_that_closes_the_stream_and_refuses_for_a_while() {
    let hosts = Hosts::start(&light_load("20s"));
    let nats = Nats::start();
    let run = hosts.begin_on_one(&super::compare(&nats));
    block_until("the load begins", || nats.streams().have_load());
    hosts.set_program("exit 255");
    signal_children(&children_of(run.id()), Signal::KILL);
    std::thread::sleep(std::time::Duration::from_secs(8));
    hosts.set_program("exec AGENT");
    assert_fails(&finish(run), 0, "reached host a again");
    complete_phase(&record(hosts.dir.path())["subjects"][0], 8_000);
}

#[test]
#[ignore = "needs NATS and sshd"]
fn long_check_hosts_sweep_and_search_for_headroom_and_one_host_loads_a_pipeline() {
    let hosts = Hosts::start(&light_load("1s"));
    let nats = Nats::start();
    let compare = super::compare(&nats);
    assert_exit(&hosts.run(&format!("{compare} --sweep shards=1,2")), 0);
    for hosts_used in ["a", "a,b"] {
        let run = hosts.begin_on(hosts_used, &format!("{compare} --rate 20/s --slo p50<5s --headroom 2"));
        assert_fails(&finish(run), 0, "40/s");
    }
    let pipeline = "compare pipeline --backends nats --at nats --rate 50/s --duration 1s --trials 1";
    assert_fails(&finish(hosts.begin_on_one(pipeline)), 2, "NATS_URL is not set");
    hosts.export_address_of(&nats);
    assert_exit(&finish(hosts.begin_on_one(pipeline)), 0);
    assert_eq!(record(hosts.dir.path())["verdicts"]["delivery"], "kept");
}
