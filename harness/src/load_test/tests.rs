use queuebench_harness::envelope::Stamp;

use super::*;
use crate::run::experiment::{Experiment, Remarks};

fn resolve(test: &LoadTest) -> Experiment {
    test.request(Path::new("unused")).unwrap().resolve(Remarks::IGNORED).unwrap()
}

fn nats() -> LoadTest {
    LoadTest::new("same").backends(["nats"]).flags(["--via=native"])
}

#[test]
fn a_method_gives_the_load_and_the_command_of_its_flag() {
    let by_methods =
        nats().rate("9").rate("50").payload("2kb").consumers(3).trials(2).replicas(5).replicas(3);
    let by_methods =
        resolve(&by_methods.fault("kill-leader").fault("pause-leader").gate("*.delivery.lost==0"));
    let flags = "--rate 50 --payload 2kb --consumers 3 --trials 2 --replicas 3 --faults kill-leader,pause-leader \
                     --gate *.delivery.lost==0";
    let by_flags = resolve(&nats().flags(flags.split(' ')));
    assert_eq!(by_methods.profile, by_flags.profile);
    assert_eq!(by_methods.command, by_flags.command);
    let command = by_methods.command;
    assert!(
        command.contains("--faults kill-leader --faults pause-leader --replicas 3 --trials 2"),
        "{command}"
    );
}

#[test]
fn a_method_without_a_flag_sets_its_key() {
    let profile = resolve(&nats().profile("jobs").stamp_in_header().max_attempts(3).backoff("10ms")).profile;
    assert_eq!(profile.workload.stamp, Stamp::Header);
    let consumer = profile.consumer.unwrap();
    assert_eq!(consumer.max_attempts, 3);
    assert_eq!(consumer.backoff.0, Duration::from_millis(10));
}

#[test]
fn a_server_of_others_gets_a_modest_rate() {
    let command = resolve(&LoadTest::new("guest").at("redis=127.0.0.1:1")).command;
    assert!(command.contains("--rate 100/s") && command.contains("--at redis=127.0.0.1:1"), "{command}");
}

#[test]
fn a_program_that_the_test_names_needs_consent_only_in_the_profile_of_its_folder() {
    let test = LoadTest::new("mine").backends(["redis"]).flags(["--set", "redis.program=./mine"]);
    let experiment = resolve(&test);
    crate::run::refuse_what_cannot_start(&experiment).unwrap();
    assert!(experiment.repeat.point.contains("--allow-programs"), "{}", experiment.repeat.point);
}
