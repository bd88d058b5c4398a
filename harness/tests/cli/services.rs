//! What `queuebench load` says before it reaches a broker.

use crate::{assert_exit, assert_fails, queuebench, text, with_profile, words};

const LOAD: &str =
    "load --to orders --group billing --message quick.toml --rate 500/s --duration 1m --dry-run";

#[test]
fn a_dry_run_shows_the_first_message_as_it_was_given() {
    let dir = with_profile("{\"id\":{{id}}}");
    let shown = queuebench(dir.path(), &words(&format!("{LOAD} --at nats=127.0.0.1:1 --header kind=test")));
    assert_exit(&shown, 0);
    let shown = text(&shown.stdout);
    assert!(shown.contains("30000 messages would go to the subject `orders` of nats."), "{shown}");
    assert!(shown.contains(":\n  header.kind: test\n  body: {\"id\":"), "{shown}");
}

#[test]
fn an_error_names_the_flag() {
    let dir = with_profile("{}");
    for (flags, wanted) in [
        ("--at postgres=127.0.0.1:1", "load needs one --at"),
        (
            "--at nats=127.0.0.1:1 --results bills --match body.id",
            "--match needs {{id}} or {{uuid}} in every message",
        ),
        ("--at nats=127.0.0.1:1 --results bills --match body --expect status=OK", "want PLACE=VALUE"),
        ("--at nats=127.0.0.1:1 --results bills --match body --expect body=", "want PLACE=VALUE"),
        ("--at nats=127.0.0.1:1 --results bills --match body --results-per-message 0", "at least 1"),
        (
            "--at nats=127.0.0.1:1 --results * --match body.id",
            "--results also matches where the messages are sent",
        ),
        (
            "--at rabbitmq=127.0.0.1:1 --key a.{{id}} --results orders --results-key a.# --match key",
            "--results-key also matches",
        ),
        ("--at nats=127.0.0.1:1 --then retry@", "want NAME, NAME@GROUP or `none`"),
        ("--at nats=127.0.0.1:1 --then retry --then none", "--then cannot be `none` beside a stage"),
        ("--at nats=127.0.0.1:1 --dead-letters *", "--dead-letters also matches where the messages are sent"),
        (
            "--at nats=127.0.0.1:1 --dead-letters dlt --drain-deadline 9s",
            "--timeout must be at least 1s, and below",
        ),
        ("--at nats=127.0.0.1:1 --header to={{body.customer}}", "has no value for `{{body.customer}}`"),
        ("--at nats=127.0.0.1:1 --field body", "--field has no effect"),
        (
            "--at redis=127.0.0.1:1 --field {{now}}",
            "--field is the same for all messages, so it cannot have {{now}}",
        ),
        ("--at nats=127.0.0.1:1 --results a.{{id}} --match body", "--results is the same for all messages"),
        ("--at nats=127.0.0.1:1 --header nats-msg-id=a", "as with --header 'nats-msg-id={{uuid}}'"),
        ("--at nats=127.0.0.1:1 --sweep message.headers.cookie=a,b", "the report would show a credential"),
        ("--at nats=127.0.0.1:1 --work 5ms", "--work has no effect"),
        ("--at rabbitmq=127.0.0.1:1 --shards 2", "one shard must send them all"),
    ] {
        assert_fails(&queuebench(dir.path(), &words(&format!("{LOAD} {flags}"))), 2, wanted);
    }
}

#[test]
fn a_placeholder_in_the_destination_is_refused_with_the_places_that_the_broker_has() {
    let dir = with_profile("{}");
    let load = LOAD.replace("orders", "orders.{{id}}");
    for (broker, places) in [("kafka", "--key, --header"), ("nats", "--header")] {
        let refused = queuebench(dir.path(), &words(&format!("{load} --at {broker}=127.0.0.1:1")));
        assert_fails(&refused, 2, "--to is the same for all messages, so it cannot have {{id}}");
        assert_fails(&refused, 2, &format!("goes into {places} or the body"));
    }
}

#[test]
fn an_array_is_said_to_go_out_as_one_message() {
    let dir = with_profile("[{\"id\":1}, {\"id\":2}]");
    let shown = queuebench(dir.path(), &words(&format!("{LOAD} --at nats=127.0.0.1:1")));
    assert_exit(&shown, 0);
    let said = text(&shown.stderr);
    assert!(
        said.contains("warning: quick.toml is a JSON array, and goes out whole as ONE message"),
        "{said}"
    );
    assert!(text(&shown.stdout).contains("body: [{\"id\":1}, {\"id\":2}]"));
}

#[test]
fn a_run_starts_no_broker_for_a_service() {
    let dir = with_profile(
        "name = 'two'\nworkload.message = 'quick.toml'\nphase = [{ name = 'a', model = 'open', rate = '1/s', duration = '1s' }]\n\
         subjects.old = { backend = 'service', server = 'nats', to = 'orders', group = 'old' }",
    );
    assert_fails(&queuebench(dir.path(), &words("run quick.toml")), 2, "old needs the address of its broker");
}
