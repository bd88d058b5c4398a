//! An upgrade under load. `.ci/checks/upgrades` covers the other servers.

use crate::evidence::{first_trial, load};
use crate::{assert_exit, assert_fails, queuebench, record, text, words};

const RUN: &str = "run quick.toml --via native --require all";

#[test]
fn an_upgrade_that_cannot_be_done_is_refused_with_the_reason() {
    let dir = load("", 50, 4, "");
    let plan = |flags: &str| queuebench(dir.path(), &words(&format!("compare queues --dry-run {flags}")));
    for (flags, wanted) in [
        ("--backends postgres@17 --upgrade-to 18", "pg_upgrade"),
        ("--backends nats@2.11.3 --upgrade-to 2.12", "want one like"),
        ("--backends nats,kafka --upgrade-to 2.12.1", "name one, as in nats@2.12.1"),
        ("--backends nats --upgrade-to valkey", "not meant for the server of nats"),
        (
            "--backends nats --upgrade-to 2.12.1 --on ssh:a,b --at nats=127.0.0.1:1",
            "has one: upgrade to 2.12.1",
        ),
        ("--backends memory --upgrade-to 2.12.1", "memory has no server"),
        ("--backends nats --upgrade-to 2.12.1 --faults kill-leader", "--faults"),
    ] {
        assert_fails(&plan(flags), 2, wanted);
    }
    assert_exit(&plan("--backends redis@7.2.4 --upgrade-to 8.8 --sweep fault.1.version=8.8,valkey@9.1"), 0);
    let for_shards = load("{ at = '1s', kind = 'upgrade', version = '2.12.1' }", 50, 4, "");
    let line = words("plan nats --profile quick.toml --at nats=127.0.0.1:1");
    assert_fails(&queuebench(for_shards.path(), &line), 2, "cannot upgrade to 2.12.1");
    let planned = plan("--backends nats@2.11.3 --replicas 3 --profile failover --upgrade-to 2.12.1");
    let planned = text(&planned.stdout);
    assert!(planned.contains("fault: upgrade to 2.12.1") && !planned.contains("kill"), "{planned}");
}

#[test]
fn a_step_that_ends_the_flushes_of_replicas_is_planned_with_a_warning() {
    let subject =
        "[subjects.'nats@2.11.9']\nreplicas = 3\nserver_settings.jetstream.sync_interval = 'always'";
    for (settings, is_warned) in [(", server_settings = {}", true), ("", false)] {
        let step = format!("{{ at = '1s', kind = 'upgrade', version = '2.12.1'{settings} }}");
        let planned = queuebench(
            load(&step, 50, 4, subject).path(),
            &words("run quick.toml --dry-run --allow-programs"),
        );
        assert_exit(&planned, 0);
        assert_eq!(
            text(&planned.stderr).contains("no longer flushes"),
            is_warned,
            "{}",
            text(&planned.stderr)
        );
    }
}

#[test]
fn a_step_that_the_makers_advise_against_is_planned_with_a_warning() {
    let dir = load("", 50, 4, "");
    let line = words("compare queues --dry-run --backends nats@2.12.1 --upgrade-to 2.11.3");
    let planned = queuebench(dir.path(), &line);
    assert_exit(&planned, 0);
    assert!(text(&planned.stderr).contains("only as far as 2.11.9"), "{}", text(&planned.stderr));
}

#[test]
fn a_step_is_refused_if_its_release_cannot_run_the_load_or_its_settings_are_not_safe() {
    for (keys, subject, wanted) in [
        ("version = '2.11.9'", "[consumer]\ndelay = '1s'\n[subjects.'nats@2.12.1']", "needs 2.12 or newer"),
        ("version = '8.8', server_settings.port = 1", "[subjects.'redis@7.2']", "cannot be set"),
        (
            "version = '8.8', server_settings.appendonly = false",
            "[subjects.'redis@7.2']\ndurability = 'process-crash'",
            "make the class volatile",
        ),
        (
            "version = '18.1', server_settings.archive_command = 'true'",
            "[subjects.'postgres@18.0']",
            "could run a command",
        ),
    ] {
        let dir = load(&format!("{{ at = '1s', kind = 'upgrade', {keys} }}"), 50, 4, subject);
        assert_fails(&queuebench(dir.path(), &words("run quick.toml --dry-run")), 2, wanted);
    }
}

#[test]
#[ignore = "needs Redis from conda-forge"]
fn long_check_a_rollback_meets_the_files_that_the_new_release_wrote() {
    let steps = "{ at = '500ms', kind = 'upgrade', version = '8.8' }, { at = '1s', kind = 'upgrade', version = '7.2.4' }";
    let dir = load(steps, 20, 2, "[subjects.'redis@7.2.4']");
    assert_exit(&queuebench(dir.path(), &words(RUN)), 1);
    let upgrades = &first_trial(&dir).1["upgrades"];
    assert!(upgrades[0]["refusal"].is_null(), "{upgrades}");
    assert!(upgrades[1]["refusal"]["last_lines"].to_string().contains("RDB format version"), "{upgrades}");
}

#[test]
#[ignore = "needs Redis from conda-forge"]
fn long_check_a_step_can_drop_a_setting_that_the_next_release_refuses() {
    // Redis 7.2 lacks the first key. The second makes Redis 8 answer before it writes.
    let subject = "[subjects.'redis@7.2.4']";
    let upgrade = "{ at = '500ms', kind = 'upgrade', version = '8.8', server_settings = { max-new-connections-per-cycle = 5, io-threads = 2 } }";
    let rollback = "{ at = '1s', kind = 'upgrade', version = '7.2.4'";

    let kept = load(&format!("{upgrade}, {rollback} }}"), 20, 2, subject);
    assert_exit(&queuebench(kept.path(), &words(RUN)), 1);
    let refusal = first_trial(&kept).1["upgrades"][1]["refusal"].to_string();
    assert!(
        refusal.contains("refused a setting") && refusal.contains("max-new-connections-per-cycle"),
        "{refusal}"
    );
    assert_eq!(record(kept.path())["subjects"][0]["durability"], "volatile");

    let dropped = load(&format!("{upgrade}, {rollback}, server_settings = {{}} }}"), 20, 2, subject);
    assert_exit(&queuebench(dropped.path(), &words(RUN)), 1);
    let refusal = first_trial(&dropped).1["upgrades"][1]["refusal"].to_string();
    assert!(refusal.contains("RDB format version") && !refusal.contains("setting"), "{refusal}");
}

#[test]
#[ignore = "needs Redis from conda-forge"]
fn a_subject_is_not_called_flushed_if_a_step_turns_that_off() {
    let subject = "[subjects.'redis@7.2.4']\nack_wait_ms = 2000\nserver_settings.appendfsync = 'always'";
    let upgrade = "{ at = '500ms', kind = 'upgrade', version = '8.8', server_settings.appendfsync = 'no' }";
    let dir = load(upgrade, 20, 2, subject);
    let run = queuebench(dir.path(), &words(&format!("{RUN} --allow-programs")));
    assert_exit(&run, 0);
    assert!(text(&run.stdout).contains(" process crash "), "{}", text(&run.stdout));
}

#[test]
#[ignore = "needs NATS and Go"]
fn long_check_three_replicas_of_nats_are_upgraded_while_the_load_goes_on() {
    let subject = "[subjects.nats]\nversion = '2.15.1'\nreplicas = 3\nack_wait_ms = 3000\n\
                   server_settings.lame_duck_grace_period = '100ms'";
    let dir = load("{ at = '1500ms', kind = 'upgrade', version = '2.15.2' }", 50, 2, subject);
    assert_exit(&queuebench(dir.path(), &words(RUN)), 0);
    let (trial, notes) = first_trial(&dir);
    let upgrade = &notes["upgrades"][0];
    assert_eq!([&upgrade["from"], &upgrade["to"]], ["2.15.1", "2.15.2"]);
    let last_back_s = upgrade["steps"][2]["end_s"].as_f64().expect("three steps");
    assert!(
        trial["phases"][0]["end_s"].as_f64() > Some(last_back_s),
        "the load outlasts the upgrade: {trial}"
    );
    assert!(notes["overtime_s"].is_f64() && upgrade["response_p95_us"]["during"].is_f64(), "{notes}");
    let witness = &notes["witness"]["delivery"];
    assert!(witness["received"].as_u64() > Some(0) && witness["lost"] == 0, "{witness}");
    assert_eq!(trial["delivery"]["lost"], 0);
    let log = std::fs::read_to_string(dir.path().join("reports/runs/latest/logs/nats.nats-0.log")).unwrap();
    assert!(log.contains("lame duck mode"), "{log}");
}

#[test]
#[ignore = "needs Redis from conda-forge"]
fn a_release_that_refuses_the_data_is_the_result_and_each_trial_begins_on_the_old_one() {
    let dir = load(
        "{ at = '500ms', kind = 'upgrade', version = '7.2.4' }",
        20,
        1,
        "[subjects.redis]\nversion = '8.8'",
    );
    assert_exit(&queuebench(dir.path(), &words(&format!("{RUN} --trials 2"))), 1);
    let record = record(dir.path());
    for trial in [0, 1].map(|index| &record["subjects"][0]["trials"][index]) {
        let upgrade = &trial["phases"][0]["extra"]["upgrades"][0];
        assert!(upgrade["from"].as_str().is_some_and(|from| from.starts_with("8.8")), "{trial}");
        assert!(upgrade["refusal"]["last_lines"].to_string().contains("RDB format version"), "{upgrade}");
        assert_eq!(trial["faults"][0]["kind"], "rollback");
        assert_eq!(trial["delivery"]["lost"], 0, "the old release has the data back");
    }
}

#[test]
#[ignore = "needs Redis from conda-forge"]
fn long_check_a_wrong_setting_of_a_step_is_quoted() {
    let step = "{ at = '500ms', kind = 'upgrade', version = '8.8', server_settings.appendfsnyc = 1 }";
    let dir = load(step, 20, 2, "[subjects.'redis@7.2.4']");
    let run = queuebench(dir.path(), &words(RUN));
    assert_exit(&run, 1);
    let refusal = first_trial(&dir).1["upgrades"][0]["refusal"].to_string();
    assert!(refusal.contains("correct the step's") && refusal.contains("appendfsnyc"), "{refusal}");
}

#[test]
#[ignore = "needs NATS and Go"]
fn long_check_a_limit_that_a_step_sets_is_not_a_full_disk() {
    let step = "{ at = '500ms', kind = 'upgrade', version = '2.15.2', server_settings.jetstream.max_file_store = 100000 }";
    let dir =
        load(step, 200, 4, "[subjects.'nats@2.15.1']\nserver_settings.lame_duck_grace_period = '100ms'");
    let run = queuebench(dir.path(), &words(RUN));
    let notes = first_trial(&dir).1;
    assert_eq!(notes["server_limits"][0]["setting"], "jetstream.max_file_store = 100000", "{notes}");
    assert!(!text(&run.stdout).contains("disk was full"), "{notes}");
}
