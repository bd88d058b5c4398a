//! `server_settings`, `server_file`, and the consent that they need.

use super::{assert_exit, assert_fails, files_with, queuebench, record, text, with_profile, words};

const LOAD: &str = "name = 'quick'\ntrials = 1\nworkload.payload = '128B'\n\
    phase = [{ name = 'steady', model = 'open', rate = '100/s', duration = '300ms' }]\n";

#[test]
fn what_a_server_would_run_is_printed_and_text_needs_consent() {
    let dir = with_profile(&format!("{LOAD}[subjects]\nnats.image = 'mine:1'\nredis.program = './mine'"));
    for line in ["run quick.toml --dry-run", "profiles check quick.toml"] {
        let printed = text(&queuebench(dir.path(), &words(line)).stdout);
        assert!(
            printed.contains("nats runs the image \"mine:1\"\nredis runs the program \"./mine\""),
            "{printed}"
        );
    }
    let swept = words("run quick.toml --sweep redis.server_settings.appendfsync=no,always");
    assert_fails(&queuebench(dir.path(), &swept), 2, "add --allow-programs");
}

#[test]
#[ignore = "needs NATS"]
fn a_file_and_a_swept_setting_reach_the_server_and_a_misspelt_key_is_an_error() {
    let dir = with_profile(&format!("{LOAD}subjects.nats.server_file = 'team.conf'"));
    std::fs::write(dir.path().join("team.conf"), "authorization { token: hunter2 }\nmax_connections: 1K")
        .unwrap();
    let run = |flags| queuebench(dir.path(), &words(&format!("run quick.toml --via native {flags}")));
    assert_fails(&run(""), 2, "add --allow-programs");
    assert_fails(&run("--allow-programs"), 0, "nats leaves out log-ins and encryption: authorization");
    assert_eq!(
        record(dir.path())["subjects"][0]["settings"]["deployment.applied"]["max_connections"],
        "1000"
    );

    assert_exit(&run("--allow-programs --sweep nats.server_settings.jetstream.sync_interval=1m,7s"), 0);
    let runs = dir.path().join("reports");
    assert!(!files_with(&runs, "\"7000000000\"").is_empty(), "the client reads the interval from the server");
    assert!(files_with(&runs, "hunter2").is_empty());

    std::fs::write(dir.path().join("team.conf"), "max_conections: 5").unwrap();
    assert_fails(&run("--allow-programs"), 5, "max_conections");
}
