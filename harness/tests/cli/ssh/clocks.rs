//! Hosts whose clocks differ by a known time, and a runner that is far from them.

use std::process::Stdio;
use std::time::Duration;

use super::{Hosts, compare};
use crate::distance::relay::Relay;
use crate::nats::{Nats, light_load};
use crate::{assert_exit, command, finish, record, text, words};

const AHEAD_NS: u64 = 5_000_000_000;

#[test]
#[ignore = "needs NATS, sshd and time namespaces"]
fn timed_a_runner_50_ms_away_leaves_the_clocks_within_a_millisecond_of_the_truth() {
    // The load outlasts the time between two readings.
    let hosts = Hosts::start(&light_load("2500ms"));
    hosts.set_program(
        "mkdir $TMPDIR/first 2>/dev/null && exec AGENT\nexec unshare --map-root-user --time --monotonic 5 --fork AGENT",
    );
    let (nats, relay) = (Nats::start(), Relay::to(hosts.port, Duration::from_millis(100)));
    let (dir, port) = (hosts.dir.path(), relay.port);
    let line = format!(
        "{} --on ssh:a:{port},b:{port} --ssh-config ssh_config --remote-program {}/program",
        compare(&nats),
        dir.display()
    );
    let mut runner = command(dir, &words(&line));
    runner.env("QUEUEBENCH_LOG", "queuebench::run::trial::remote::clock=debug");
    let run = finish(runner.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap());
    assert_exit(&run, 0);

    let said = text(&run.stderr);
    let (_, ahead) = said.split_once("ahead_ns=[0, ").expect(&said);
    let ahead_ns: i64 = ahead.split_once(']').unwrap().0.parse().unwrap();
    let error_ns = ahead_ns.unsigned_abs().abs_diff(AHEAD_NS);
    let phase = &record(dir)["subjects"][0]["trials"][0]["phases"][0];
    let uncertainty_us = phase["extra"]["clock_uncertainty_us"].as_u64().unwrap();
    println!("the offset is {error_ns} ns from the truth, and the uncertainty is {uncertainty_us} µs");
    assert!(error_ns <= uncertainty_us * 1_000 && uncertainty_us < 1_000);
    // Without the correction, some messages would seem 5 s late.
    assert!(phase["end_to_end_us"]["max"].as_f64().unwrap() < 2e6, "{phase}");
}
