//! A Kafka that takes only OAuth tokens, and wants a new one every few seconds.

use std::process::Output;

use queuebench_queue::Durability::ProcessCrash;
use queuebench_waiting::block_until;
use serde_json::json;

use super::host::{Host, free_port};
use crate::{assert_exit, assert_fails, command, files_with, record, text, words};

/// Prints a token that lasts for six seconds, which leaves a busy broker some for a log-in. Kafka's own validator for tests wants no signature.
const PRINT_TOKEN: &str = r#"part() { printf %s "$1" | base64 | tr -d '=\n' | tr /+ _-; }
now=$(date +%s)
echo "$(part '{"alg":"none"}').$(part "{\"sub\":\"bench\",\"iat\":$((now - 1)),\"exp\":$((now + 6))}")."
"#;
/// How each of those tokens begins.
const TOKEN_START: &str = "eyJhbGciOiJub25lIn0";

fn start() -> Host {
    let port = free_port();
    let jaas = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"broker\";";
    let mut host = Host::start("kafka", ProcessCrash, "");
    let path = host.server.facts().command.last().expect("its configuration");
    let extended = |line: &str| match line.split_once('=') {
        Some(("listeners" | "advertised.listeners", _)) => format!("{line},TOKEN://127.0.0.1:{port}\n"),
        Some(("listener.security.protocol.map", _)) => format!("{line},TOKEN:SASL_PLAINTEXT\n"),
        _ => format!("{line}\n"),
    };
    let mut config: String =
        std::fs::read_to_string(path).expect("it exists").lines().map(extended).collect();
    let jaas = format!("oauthbearer.sasl.jaas.config={jaas}");
    for setting in
        ["sasl.enabled.mechanisms=OAUTHBEARER", &jaas, "oauthbearer.connections.max.reauth.ms=2000"]
    {
        config += &format!("listener.name.token.{setting}\n");
    }
    std::fs::write(path, config).expect("the file is ours");
    host.runtime
        .block_on(async { host.server.kill().await.and(host.server.restart().await) })
        .expect("it restarts");
    host.address = format!("127.0.0.1:{port}");
    std::fs::write(host.dir.path().join("token.sh"), PRINT_TOKEN).expect("the file is written");
    host
}

/// `token` is a variable's name after `KAFKA_TOKEN_`, and its value.
fn run(host: &Host, line: &str, token: (&str, &str)) -> Output {
    let line = format!("{line} --at kafka={} --rate 50/s --trials 1", host.address);
    let mut run = command(host.dir.path(), &words(&line));
    run.envs([("KAFKA_SASL_MECHANISM", "OAUTHBEARER"), ("KAFKA_SECURITY_PROTOCOL", "SASL_PLAINTEXT")]);
    run.env(format!("KAFKA_TOKEN_{}", token.0), token.1).output().expect("it starts")
}

fn write_profile(host: &Host, subjects: &str) {
    let profile = format!(
        "name = 'tokens'\nwarm_up = '0s'\nworkload.payload = '128B'\n\
         phase = [{{ name = 'load', model = 'open', rate = '50/s', duration = '8s' }}]\n[subjects]\n{subjects}"
    );
    std::fs::write(host.dir.path().join("quick.toml"), profile).expect("the file is written");
}

fn assert_undisturbed(host: &Host, run: &Output) {
    assert_exit(run, 0);
    for subject in record(host.dir.path())["subjects"].as_array().expect("a list") {
        let delivery = &subject["trials"][0]["delivery"];
        assert_eq!(
            json!([delivery["received"], delivery["unknown"]]),
            json!([400, 0]),
            "{}",
            subject["name"]
        );
    }
    let said = text(&[&run.stdout[..], &run.stderr].concat());
    assert!(!said.contains(TOKEN_START) && !said.contains("uthentication"), "{said}");
    let folder = host.dir.path().join("reports/runs/latest").canonicalize().expect("a folder");
    assert!(files_with(&folder, TOKEN_START).is_empty());
}

#[test]
#[ignore = "needs Kafka"]
fn long_check_a_load_outlasts_its_tokens() {
    let host = start();
    write_profile(&host, "kafka = {}");
    assert_undisturbed(&host, &run(&host, "run quick.toml", ("COMMAND", "sh token.sh")));
    let failing = run(&host, "run quick.toml", ("COMMAND", "echo no such role >&2; exit 7"));
    assert_fails(&failing, 5, "KAFKA_TOKEN_COMMAND ended with 7: no such role");
}

#[test]
#[ignore = "needs Kafka, and a minute"]
fn long_check_every_client_renews_its_token_and_a_lapse_is_not_the_brokers_fault() {
    let host = start();
    write_profile(
        &host,
        "stock = { backend = 'kafka', client = 'stock' }\nshare = { backend = 'kafka', group_type = 'share' }",
    );
    assert_undisturbed(&host, &run(&host, "run quick.toml", ("COMMAND", "sh token.sh")));

    write_profile(&host, "kafka = {}");
    let renewing = "while :; do sh token.sh >new && mv new token; sleep 1; done";
    let mut writer =
        std::process::Command::new("sh").args(["-c", renewing]).current_dir(host.dir.path()).spawn().unwrap();
    block_until("there is a token", || host.dir.path().join("token").exists());
    let [of_file, pipeline] =
        ["run quick.toml", "compare pipeline --backends kafka --profile quick.toml --out other"]
            .map(|line| run(&host, line, ("FILE", "token")));
    writer.kill().and_then(|()| writer.wait()).unwrap();
    assert_undisturbed(&host, &of_file);
    assert_exit(&pipeline, 0);

    // Each process gets one token, and no second.
    let lapsed = run(&host, "run quick.toml", ("COMMAND", "mkdir of-$PPID 2>/dev/null && sh token.sh"));
    assert_fails(&lapsed, 1, "the token ran out: KAFKA_TOKEN_COMMAND ended with 1");
    assert!(!text(&lapsed.stdout).contains("unavailable"), "{}", text(&lapsed.stdout));
}
