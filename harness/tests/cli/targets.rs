//! Only the command chooses which server gets load, how fast, and which code runs.

use std::net::TcpListener;

use super::*;

/// Runs a command line in a shell that has an application's address of Redis.
fn with_exported(dir: &Path, address: &str, line: &str) -> Output {
    let variables =
        [("REDIS_URL", format!("redis://app:hunter2@{address}")), ("REDIS_CA", "/nowhere".to_owned())];
    let run = command(dir, &words(line)).envs(variables).output().expect("the program starts");
    assert!(!text(&run.stderr).contains("hunter2") && !text(&run.stdout).contains("hunter2"));
    run
}

fn first_line(run: &Output) -> String {
    text(&run.stderr).lines().next().unwrap_or_default().to_owned()
}

fn dry_run(profile: &str, line: &str) -> Output {
    let dir = with_profile(&format!("{QUICK}{profile}"));
    with_exported(dir.path(), "127.0.0.1:1", &format!("{line} --dry-run"))
}

#[test]
#[ignore = "needs Redis and Python"]
fn an_exported_address_gets_no_connection_from_a_run_or_its_programs() {
    let application = TcpListener::bind("127.0.0.1:0").unwrap();
    application.set_nonblocking(true).unwrap();
    let worker = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/workers/plain/worker.py");
    let script =
        format!(r#"[ "$REDIS_URL" = "$QUEUEBENCH_URL" ] && [ -z "$REDIS_CA" ] && exec python3 {worker}"#);
    let dir = with_profile(&format!(
        "name = 'quick'\ntrials = 1\nwarm_up = '0s'\nworkload.payload = '256B'\n\
         phase = [{{ name = 'steady', model = 'open', rate = '100/s', duration = '300ms' }}]\n\
         subjects.redis = {{}}\n\
         subjects.own = {{ backend = 'program', server = 'redis', command = ['sh', '-c', {script:?}] }}"
    ));
    let address = application.local_addr().unwrap().to_string();
    let run = with_exported(dir.path(), &address, "run quick.toml --allow-programs --require all");
    assert_fails(&run, 0, "REDIS_URL is not used");
    assert_exit(&with_exported(dir.path(), &address, "backends"), 0);
    assert_eq!(application.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[test]
fn the_first_line_names_each_server_of_others_however_it_was_named() {
    let from_variable = "redis at 127.0.0.1:1 (from REDIS_URL)";
    for (profile, line, wanted) in [
        ("", "compare queues --at redis --set redis.trim=false", from_variable),
        ("", "compare queues --backends valkey --at valkey", from_variable),
        ("[subjects.redis]\nat = '$REDIS_URL'", "run quick.toml", from_variable),
        ("", "capacity --slo p99<1s --backends nats --at nats=me:hunter2@127.0.0.1:2", "nats at 127.0.0.1:2"),
        (
            "",
            "compare queues --backends redis --sweep redis.address=127.0.0.1:2,127.0.0.1:3",
            ":2, redis at 127.0.0.1:3",
        ),
        ("[subjects.composite]\nkafka.brokers = '127.0.0.1:2'", "run quick.toml", "kafka at 127.0.0.1:2"),
    ] {
        let run = dry_run(profile, line);
        assert_exit(&run, 0);
        assert!(first_line(&run).contains(wanted), "{line}: {}", text(&run.stderr));
    }
    assert!(first_line(&dry_run("", "compare queues --backends redis")).starts_with("REDIS_URL is not used"));
}

#[test]
fn a_variable_counts_only_if_it_is_asked_for_and_must_then_be_set() {
    let dir = with_profile(&format!("{QUICK}[subjects.redis]\nat = '$REDIS_URL'"));
    for line in
        ["compare queues --at redis", "run quick.toml", "backends --at redis", "plan redis --at redis"]
    {
        let run = command(dir.path(), &words(line)).env_remove("REDIS_URL").output().unwrap();
        assert_fails(&run, 2, "REDIS_URL is not set");
    }
    for (line, wanted) in [
        ("plan redis", "--at redis=ADDRESS"),
        ("compare queues --backends redis --on ssh:127.0.0.1 --dry-run", "--at redis=ADDRESS"),
        ("load --to orders --group billing --message quick.toml --rate 1/s --dry-run", "load needs one --at"),
    ] {
        assert_fails(&with_exported(dir.path(), "127.0.0.1:1", line), 2, wanted);
    }
}

#[test]
fn a_server_of_others_gets_top_speed_only_from_a_load_that_was_named() {
    for (line, rate) in [
        ("compare queues --at redis", "100/s"),
        ("compare queues --at redis --work 100ms", "16/s"),
        ("compare queues --backends redis --set redis.address=127.0.0.1:1", "100/s"),
        ("compare pipeline --backends nats --at nats=127.0.0.1:1", "100/s"),
        ("compare kv --backends etcd --at etcd=127.0.0.1:1", "100/s"),
    ] {
        let run = dry_run("", line);
        assert_fails(&run, 0, &format!("a fixed {rate}, since others may use the server; --rate"));
        let plan = text(&run.stdout);
        assert!(plan.contains(&format!("steady: {rate}")) && !plan.contains("top speed"), "{line}: {plan}");
    }
    let swept = dry_run("", "compare kv --backends etcd --at etcd=127.0.0.1:1 --sweep rate=10/s,20/s");
    assert!(text(&swept.stdout).contains("20/s") && !text(&swept.stdout).contains("top speed"));
    for flags in ["--at redis --profile standard", "--at redis --curve", "--backends redis"] {
        let plan = text(&dry_run("", &format!("compare queues {flags}")).stdout);
        assert!(plan.contains("top speed"), "{flags}: {plan}");
    }
}

#[test]
fn a_profile_runs_no_code_and_allows_no_harm_by_itself() {
    for (keys, flags) in [
        ("redis.program = './ran'", ""),
        ("redis.program = './ran'", "--sweep consumers=1,2"),
        ("redis.image = 'localhost/absent'", ""),
        ("'memory+redis'.redis.program = './ran'", ""),
        ("kafka.properties.'plugin.library.paths' = './ran'", ""),
    ] {
        let dir = with_profile(&format!("{QUICK}[subjects]\n{keys}"));
        assert_fails(
            &queuebench(dir.path(), &words(&format!("run quick.toml {flags}"))),
            2,
            "add --allow-programs",
        );
        assert!(!dir.path().join("reports").exists(), "no run was started");
    }
    for keys in ["redis.allow_harm = true", "'memory+redis'.redis.allow_harm = true"] {
        let profile = format!("[subjects]\n{keys}");
        assert_fails(&dry_run(&profile, "run quick.toml"), 2, "add --allow-harm");
        assert_exit(&dry_run(&profile, "run quick.toml --allow-harm"), 0);
    }
}

#[test]
fn an_address_of_a_profile_gets_no_credential_and_no_file_from_outside_its_folder() {
    let dir = with_profile("");
    let shared = dir.path().join("shared");
    std::fs::create_dir(&shared).unwrap();
    for file in ["private.json", "shared/own.json"] {
        std::fs::write(dir.path().join(file), "{}").unwrap();
    }
    std::os::unix::fs::symlink("../private.json", shared.join("link.json")).unwrap();
    let run = |keys: &str, variable: &str, line: &str| {
        let phase = "phase = [{ name = 'a', model = 'open', rate = '1/s', duration = '1s' }]";
        std::fs::write(shared.join("p.toml"), format!("name = 'p'\n{phase}\n{keys}")).unwrap();
        command(dir.path(), &words(line)).env(variable, "hunter2").output().unwrap()
    };
    let service = |file: &str| {
        format!(
            "workload.message = '{file}'\nsubjects.shop = {{ backend = 'service', url = 'http://127.0.0.1:1/a' }}"
        )
    };
    let redis = |payload: &str, at: &str| format!("workload.payload = {payload}\nsubjects.redis.at = '{at}'");
    let private = "{ kind = 'file', path = '../private.json' }";
    let url = "--set shop.url=http://127.0.0.1:1/a";
    let at = "--at redis=redis://127.0.0.1:1";
    for (keys, variable, wanted, names_it) in [
        (service("own.json"), "QUEUEBENCH_HTTP_TOKEN", "would get $QUEUEBENCH_HTTP_TOKEN", url),
        (service("../private.json"), "OTHER", "private.json", url),
        (service("link.json"), "OTHER", "link.json", url),
        (
            redis("'64B'", "127.0.0.1:1"),
            "REDIS_PASSWORD",
            "redis at 127.0.0.1:1 would get $REDIS_PASSWORD",
            at,
        ),
        (redis(private, "127.0.0.1:1"), "OTHER", "private.json", at),
    ] {
        let line = "run shared/p.toml --dry-run";
        assert_fails(&run(&keys, variable, line), 2, wanted);
        assert_fails(&run(&keys, variable, &format!("{line} --set duration=2s")), 2, "add --trust-profile");
        for consent in [names_it, "--trust-profile"] {
            assert_exit(&run(&keys, variable, &format!("{line} {consent}")), 0);
        }
    }
    let planned = run(&redis("'64B'", "127.0.0.1:1"), "REDIS_PASSWORD", "plan redis --profile shared/p.toml");
    assert_fails(&planned, 2, "add --trust-profile");
    for (keys, variable) in
        [(service("own.json"), "REDIS_PASSWORD"), (redis(private, "$REDIS_URL"), "REDIS_URL")]
    {
        assert_exit(&run(&keys, variable, "run shared/p.toml --dry-run"), 0);
    }

    let listed = text(&run(&service("link.json"), "OTHER", "profiles check shared/p.toml").stdout);
    let lines = "shop sends its load to http://127.0.0.1:1/a\nit reads \"shared/link.json\", outside the profile's folder";
    assert!(listed.contains(lines), "{listed}");
}
