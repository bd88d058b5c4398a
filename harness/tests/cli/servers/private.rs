//! Marked values in a service's messages, results and dead letters reach a terminal, and nothing else.

use std::fs;
use std::process::Output;
use std::time::Duration;

use queuebench_queue::Durability::ProcessCrash;
use serde_json::json;

use super::host::Host;
use crate::private::{MARK, assert_has_no_mark, plant};
use crate::terminal::output_on_terminal;
use crate::{assert_exit, assert_fails, page, queuebench, text, words};

const ORDER: &str = r#"{"cart":{{id}},"email":"§@example.org"}"#;

/// The result for a message, with values of the service's own, also as a name.
fn bill(body: &str) -> Vec<String> {
    vec![format!(r#"{{"of":{body},"status":"failed: {MARK}","due":{{"{MARK}@example.org":7}}}}"#)]
}

impl Host {
    fn load_command(&self, flags: &str) -> String {
        format!("load --at redis={} --to carts --rate 20/s --duration 300ms {flags}", self.address)
    }

    fn run_profile(&self, flags: &str) -> Output {
        queuebench(self.dir.path(), &words(&format!("run --at redis={} {flags}", self.address)))
    }

    #[track_caller]
    fn load_with_exit(&self, flags: &str, code: i32) -> Output {
        let run = queuebench(self.dir.path(), &words(&self.load_command(flags)));
        assert_exit(&run, code);
        run
    }
}

#[test]
#[ignore = "needs Redis"]
fn only_a_terminal_gets_the_values_of_messages_and_results() {
    let host = Host::start("redis", ProcessCrash, "");
    let dir = host.dir.path();
    let _service = host.serve_with(Duration::ZERO, |_, body| bill(&body));
    plant(dir, "order.json", ORDER);
    plant(dir, "orders.jsonl", &format!("{ORDER}\n{ORDER}\n"));
    let dumped =
        json!({ "topic": "a", "partition": 0, "offset": 0, "payload": "\"§\"", "headers": ["tenant", "§"] });
    plant(dir, "dump.json", &dumped.to_string());
    fs::create_dir(dir.join("orders")).unwrap();
    plant(dir, &format!("orders/{MARK}.bin"), "\"§\"");

    let results = "--results bills --timeout 1s";
    let typical = format!("--message order.json {results} --match body.of.cart");
    let mut outputs = vec![host.load_with_exit(&typical, 0)];
    let page = page(dir);
    assert!(page.contains("body.due.* (number)") && page.contains("reads like an error"), "{page}");
    outputs.extend([
        host.load_with_exit(
            &format!("--message orders.jsonl {results} --match body --expect body.status=ok"),
            4,
        ),
        host.load_with_exit(&format!("--message order.json {results} --match body.due"), 1),
        host.load_with_exit("--message order.json --group shop --dead-letters bills --timeout 1s", 4),
        host.load_with_exit("--message dump.json --group shop", 0),
        host.load_with_exit("--message orders --group shop --shards 2", 0),
    ]);

    let command = host.load_command(&typical);
    let shown = output_on_terminal(dir, &format!(r#"CI= "$0" {command}; echo ends; CI=true "$0" {command}"#));
    let (for_person, for_ci) = shown.split_once("ends\r\n").unwrap();
    assert!(for_person.contains(&format!(r#""status":"failed: {MARK}""#)), "{for_person}");
    assert!(for_ci.contains("A typical one") && !for_ci.contains(MARK), "{for_ci}");
    assert_has_no_mark(dir, &outputs);
}

#[test]
#[ignore = "needs Redis"]
fn the_values_in_a_profile_stay_there_and_a_repeated_run_reads_them() {
    let host = Host::start("redis", ProcessCrash, "");
    let dir = host.dir.path();
    let _service = host.serve_with(Duration::ZERO, |_, body| bill(&body));
    plant(dir, "order.json", ORDER);
    let profile = "name = 'own'\nphase = [{ name = 'a', model = 'open', rate = '20/s', duration = '300ms' }]\n\
                   workload.message = { path = 'order.json', headers = { tenant = '§-{{id}}' } }\n\
                   [subjects.shop]\nbackend = 'service'\nserver = 'redis'\nto = 'carts'\nresults = 'bills'\n\
                   match = 'body'\ntimeout = '1s'\nexpect = 'body.of.email=§@example.org'\n";
    plant(dir, "own.toml", profile);
    let first = host.run_profile("own.toml");
    assert_exit(&first, 0);
    let folder = dir.join("reports/runs/latest").canonicalize().unwrap();
    let repeat = format!("{}/profile.toml", folder.display());
    let again = host.run_profile(&repeat);
    assert_exit(&again, 0);
    assert!(
        text(&host.run_profile(&format!("{repeat} --dry-run")).stdout)
            .contains(&format!("header.tenant: {MARK}-"))
    );
    assert_has_no_mark(dir, &[first, again]);

    assert_exit(&host.run_profile("own.toml --keep-inputs --out kept"), 0);
    fs::remove_file(dir.join("own.toml")).unwrap();
    fs::remove_file(dir.join("order.json")).unwrap();
    assert_fails(&host.run_profile(&repeat), 2, "own.toml: is missing");
    assert_exit(&host.run_profile("kept/latest/profile.toml"), 0);
}
