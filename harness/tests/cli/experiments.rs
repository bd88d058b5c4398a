//! One load means the same as flags, as a sweep's point and in `--dry-run`.

use queuebench_waiting::block_until;
use serde_json::Value;

use super::*;

fn plan(profile: &str, command: &str) -> String {
    let run = queuebench(with_profile(profile).path(), &words(&format!("{command} --dry-run")));
    assert_exit(&run, 0);
    text(&run.stdout)
}

#[test]
fn a_point_has_the_load_of_its_flags() {
    let of = |flags: &str| plan("", &format!("compare queues --backends redis --faults kill-leader {flags}"));
    let flags = of("--rate 100/s --work 20ms --consumers 16 --concurrency 2");
    assert!(flags.contains("--prefetch 2 --partitions 16 --duration 10s"), "{flags}");
    for swept in [
        "--rate 100/s --concurrency 2 --sweep work=20ms --sweep consumers=15..16",
        "--work 20ms --consumers 16 --sweep rate=100/s --sweep consumer.concurrency=2",
    ] {
        assert!(of(swept).ends_with(&flags), "{}", of(swept));
    }
}

#[test]
fn flags_set_the_topics_and_the_producers_and_are_in_the_command_that_repeats_the_run() {
    let dir = with_profile(QUICK);
    let compare = |flags: &str| {
        command(dir.path(), &[&COMPARE[..], &words(flags)].concat()).env_remove("CARGO").output().unwrap()
    };
    assert_exit(&compare("--trials 1 --topics 2 --producers 3"), 0);
    let record = record(dir.path());
    let workload = &record["profile"]["workload"];
    assert_eq!([&workload["topics"], &workload["producers"]], [2, 3]);
    assert!(record["command"].to_string().contains("--topics 2 --producers 3"), "{}", record["command"]);
    assert!(record["command"].to_string().contains(PROGRAM), "outside cargo, it names the program");
    assert_eq!(record["subjects"][0]["trials"][0]["phases"][0]["response_us"]["count"], 300);
    assert_fails(&compare("--topics 200 --producers 200"), 2, "times topics must be at most 10000");
    assert_fails(&compare("--producers 2 --sweep producers=1,2"), 2, "--producers sets the same key");
}

#[test]
fn flags_and_set_are_checked_together() {
    let tiny = "compare queues --backends nats --payload 10B";
    assert!(plan("", &format!("{tiny} --set stamp=header")).contains("--payload 10B"));
    let run = queuebench(with_profile("").path(), &words(&format!("{tiny} --set stamp=body --dry-run")));
    assert_fails(&run, 2, "--payload 10B: ");
}

#[test]
fn a_dry_run_shows_what_would_run() {
    let events = format!(
        "fault = [{{ at = '50ms', kind = 'kill', duration = '50ms' }}]\n{QUICK}[[consumer.event]]\nat = '100ms'\nkind = 'join'"
    );
    assert!(plan(&events, "run quick.toml").contains("100ms  consumers: 1 more"));
    let search = "capacity --profile quick.toml --slo errors<1 --work 10ms --backends nats";
    assert!(plan(QUICK, search).contains("probe: 100/s"));
    assert_fails(&queuebench(with_profile(&events).path(), &words(search)), 2, "has faults or events");
    let slow = plan("", "compare queues --rate 1/s --work 60s --concurrency 40");
    assert!(slow.contains("drain, for at most 3m"), "{slow}");
    for (flags, wanted) in
        [("--rate 5k/s --work 5ms", "2 can finish only 400/s"), ("--hold 1ms", "--hold must be")]
    {
        let command = format!("run quick.toml --dry-run {flags}");
        assert_fails(&queuebench(with_profile(&events).path(), &words(&command)), 2, wanted);
    }
}

#[test]
fn an_objective_on_our_own_servers_is_held_unless_its_length_is_given() {
    let holds = |flags: &str| {
        let plan = plan("", &format!("{flags} --backends memory,postgres,nats"));
        plan.lines().find_map(|line| line.strip_prefix("Then a soak test of ")).unwrap_or_default().to_owned()
    };
    for command in ["compare queues --rate 9/s --slo errors<1", "capacity --slo errors<1"] {
        assert_eq!(holds(command), "postgres for 90s, nats for 2m.");
        assert_eq!(holds(&format!("{command} --at nats=127.0.0.1:1")), "postgres for 90s.");
        for flag in ["--trials 3", "--duration 5s", "--hold 0s"] {
            assert_eq!(holds(&format!("{command} {flag}")), "");
        }
    }
    assert_eq!(holds("compare queues"), "");
}

#[test]
fn a_sweep_refuses_as_a_plain_run_does_reaches_a_phases_payload_and_joins_the_history() {
    let dir = with_profile(
        "name = 'own'\ntrials = 1\nworkload.payload = '128B'\nconsumer.fail = '10%'\n\
         phase = [{ name = 'steady', model = 'open', rate = '50/s', duration = '200ms', payload = '4KiB' }]\n\
         subjects = { memory = {}, nats = { max_deliver = 1 } }",
    );
    let sweep = |start| queuebench(dir.path(), &words(&format!("{start} --sweep payload=100B,200B --json")));
    assert_fails(&sweep("run quick.toml"), 2, "nats: `consumer.max_attempts` is above its delivery limit");
    let run = sweep("compare queues --backends memory --profile quick.toml");
    assert_exit(&run, 0);
    let summary: Value = serde_json::from_slice(&run.stdout).unwrap();
    assert_eq!(summary["sweep"]["points"][1]["run"]["profile"]["phase"][0]["payload"]["size"], "200B");
    let history = text(&queuebench(dir.path(), &words("history --subject memory")).stdout);
    assert!(history.contains("payload = 100B") && history.contains("payload = 200B"), "{history}");
}

#[test]
#[ignore = "needs NATS"]
fn an_interrupted_trial_of_several_shards_is_kept() {
    let dir = with_profile("");
    let flags =
        "compare queues --backends nats --via native --shards 3 --rate 300/s --duration 60s --trials 1";
    let said = dir.path().join("said");
    let mut run = command(dir.path(), &words(flags));
    let run = run.stdout(Stdio::piped()).stderr(std::fs::File::create(&said).unwrap()).spawn().unwrap();
    let said = || std::fs::read_to_string(&said).unwrap();
    block_until("the load runs", || logs(dir.path()).contains("trial 1: steady"));
    assert!(!said().contains("trial 1: steady"), "a trial has one line, at its end: {}", said());
    signal(run.id(), rustix::process::Signal::INT);
    assert_exit(&finish(run), 130);
    let acknowledged = record(dir.path())["subjects"][0]["trials"][0]["delivery"]["acknowledged"].as_u64();
    assert!(acknowledged > Some(0) && !said().contains("stream not found"), "{}", said());
}
