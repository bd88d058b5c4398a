//! `queuebench load` follows a service through its retries and dead letters, on every broker.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use queuebench_queue::Durability::ProcessCrash;
use queuebench_queue::message::Message;
use queuebench_queue::{Delivery as _, Producer, Subscriber as _};
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;

use super::host::{Host, exchange};
use crate::{assert_exit, assert_fails, queuebench, record, text, words};

const RETRY: Duration = Duration::from_millis(300);

/// Hands every fifth cart on to `carts-retry`, where it is tried twice. Once `gives_up` is set, it then goes to `carts-dlt`.
struct Service {
    gives_up: Arc<AtomicBool>,
    _tasks: [AbortOnDropHandle<()>; 2],
}

impl Host {
    fn serve_with_retries(&self) -> Service {
        let settings =
            if self.server.backend().name() == "redis" { json!({ "trim": false }) } else { json!({}) };
        let [carts, retries, dead] =
            ["carts", "carts-retry", "carts-dlt"].map(|name| self.create(name, &settings));
        let [mut first, mut second] = [&carts, &retries].map(|queue| self.subscribe(queue));
        let [to_retries, to_retries_again, to_dead] = [&retries, &retries, &dead]
            .map(|queue| self.runtime.block_on(Producer::open(queue, 16)).expect("a producer"));
        let first_try = self.runtime.spawn(async move {
            let _open = (carts, retries, dead);
            for number in 1.. {
                let Ok(delivery) = first.recv().await else { return };
                if number % 5 == 0 {
                    to_retries
                        .publish(Message::new(delivery.message().payload.clone()))
                        .await
                        .expect("sent")
                        .await;
                }
                delivery.ack().await.expect("acknowledged");
            }
        });
        let gives_up = Arc::new(AtomicBool::new(false));
        let is_failing = Arc::clone(&gives_up);
        let later_tries = self.runtime.spawn(async move {
            let mut tried = HashSet::new();
            while let Ok(delivery) = second.recv().await {
                let body = delivery.message().payload.clone();
                tokio::time::sleep(RETRY).await;
                if tried.insert(body.clone()) {
                    to_retries_again.publish(Message::new(body)).await.expect("sent").await;
                } else if is_failing.load(Relaxed) {
                    to_dead.publish(Message::new(body)).await.expect("sent").await;
                    to_dead.publish(Message::new("{\"cart\":7}")).await.expect("sent").await;
                }
                delivery.ack().await.expect("acknowledged");
            }
        });
        Service { gives_up, _tasks: [first_try, later_tries].map(AbortOnDropHandle::new) }
    }

    fn last_phase(&self) -> Value {
        record(self.dir.path())["subjects"][0]["trials"][0]["phases"][0].take()
    }

    /// `input` has the flags for the service's queue and group.
    fn follows_retries(&self, input: &str, retries: &str, dead_letters: &str) -> Service {
        let service = self.serve_with_retries();
        service.gives_up.store(true, Relaxed);
        let load = format!(
            "{input} --rate 10/s --duration 1s --then {retries} --dead-letters {dead_letters} --timeout 1s"
        );
        let failing = self.load_service(&load);
        assert_exit(&failing, 4);
        let said = words(&text(&failing.stdout)).join(" ");
        assert!(
            said.contains("dead-lettered 2 of 10") && said.contains("2 of this run, 2 of others"),
            "{said}"
        );

        service.gives_up.store(false, Relaxed);
        assert_exit(&self.load_service(&format!("{load} --gate dead_letters==0")), 0);
        let phase = self.last_phase();
        assert!(phase["end_to_end_us"]["max"].as_f64() > Some(2e6 * RETRY.as_secs_f64()), "{phase}");
        service
    }
}

#[test]
#[ignore = "needs Redis"]
fn a_service_is_followed_through_each_retry_and_into_its_dead_letters() {
    let host = Host::start("redis", ProcessCrash, "");
    let service = host.follows_retries("--to carts --group shop", "carts-retry", "carts-dlt");

    service.gives_up.store(true, Relaxed);
    let load = "--to carts --group shop --rate 10/s --duration 500ms";
    let allowed = "--then carts-retry --dead-letters carts-dlt --timeout 1s --gate dead_letters<=1";
    assert_exit(&host.load_service(&format!("{load} {allowed}")), 0);

    let unnamed = host.load_service(&format!("{load} --gate p95<60s"));
    assert_exit(&unnamed, 3);
    assert!(
        words(&text(&unnamed.stdout)).join(" ").contains("--then carts-retry"),
        "{}",
        text(&unnamed.stdout)
    );

    host.refuses_name("--to carts --group shpo", "has no group `shpo` (did you mean `shop`?)");
    host.refuses_name("--to cards --results bills --match body", "there is no stream `cards`");
    host.refuses_name("--to carts --group shop --then carts-rerty", "there is no stream `carts-rerty`");
    assert!(host.tell("EXISTS cards bills carts-rerty").starts_with(":0"));
}

#[test]
#[ignore = "needs Redis"]
fn results_hide_neither_a_stage_nor_a_mistyped_stream_of_dead_letters() {
    let host = Host::start("redis", ProcessCrash, "");
    host.tell("XGROUP CREATE carts-retry shop $ MKSTREAM");
    let address = host.server.address().to_owned();
    let _service = host.serve_with(Duration::ZERO, move |_, body| {
        exchange(
            &address,
            &format!("XADD carts-retry * payload '{body}'\r\nXADD carts-dlt * payload '{body}'\r\nQUIT\r\n"),
        );
        vec![body]
    });
    let load = "--to carts --results bills --match body.cart --rate 10/s --duration 100ms --timeout 1s";
    for (flags, cause) in [
        (
            "--group shop --then carts-retry --drain-deadline 2s",
            "all results came, but its group had not passed 1 of 1",
        ),
        ("--dead-letters carts-dtl", "there is no `carts-dtl`, and `carts-dlt` has had messages"),
    ] {
        let run = host.load_service(&format!("{load} {flags}"));
        assert_exit(&run, 1);
        assert!(words(&text(&run.stdout)).join(" ").contains(cause), "{}", text(&run.stdout));
    }
}

#[test]
#[ignore = "needs Redis"]
fn a_result_clears_no_dead_letter_of_unknown_origin_and_no_late_repeat() {
    let host = Host::start("redis", ProcessCrash, "");
    let address = host.server.address().to_owned();
    let _service = host.serve_with(Duration::ZERO, move |_, body| {
        exchange(&address, "XADD carts-dlt * payload broken\r\nQUIT\r\n");
        let address = address.clone();
        let repeat = format!("XADD bills * payload '{body}'\r\nQUIT\r\n");
        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(1_500));
            exchange(&address, &repeat);
        });
        vec![body]
    });
    let load = "--to carts --group shop --results bills --match body.cart --rate 10/s --duration 100ms";
    for (flags, code, wanted) in [
        ("", 0, "`carts-dlt` grew during the load"),
        ("--gate dead_letters==0", 3, "the run did not read any; name their place with --dead-letters"),
        ("--timeout 1s --dead-letters carts-dlt", 1, "`carts-dlt` got 1 dead letter without an id"),
        ("--timeout 3s --gate duplicated==0", 3, "1 repeated"),
    ] {
        let run = host.load_service(&format!("{load} {flags}"));
        assert_exit(&run, code);
        assert!(words(&text(&run.stdout)).join(" ").contains(wanted), "{}", text(&run.stdout));
    }
    assert_exit(&host.load_service(load), 0);
    let later = queuebench(host.dir.path(), &words("report reports/runs/latest --gate duplicated==0"));
    assert_fails(&later, 3, "did not wait for late duplicates");
}

#[test]
#[ignore = "needs Redis"]
fn dead_letters_are_read_until_the_timeout_and_a_gap_there_is_no_pass() {
    let host = Host::start("redis", ProcessCrash, "");
    let address = host.server.address().to_owned();
    let _service = host.serve_with(Duration::ZERO, move |number, body| {
        let address = address.clone();
        let letter = format!("XADD failed * payload '{body}'\r\nQUIT\r\n");
        if number == 1 {
            std::thread::spawn(move || {
                std::thread::sleep(Duration::from_millis(1_500));
                exchange(&address, &letter);
            });
        }
        vec![body]
    });
    let load = "--to carts --group shop --rate 10/s --duration 100ms";
    let late = host.load_service(&format!("{load} --dead-letters failed --timeout 3s"));
    assert_exit(&late, 4);
    assert!(text(&late.stderr).contains("this takes about 4 s"), "{}", text(&late.stderr));

    // All results are there, but nothing shows this user whether an empty stream has lost entries.
    host.tell("ACL SETUSER app on >hunter2 ~* +xadd +xread +xrevrange +ping +info");
    let blind = format!(
        "load --at redis=redis://app:hunter2@{} --to carts --message cart.json --rate 10/s --duration 100ms --results bills \
         --match body.cart --dead-letters empty --timeout 1s",
        host.server.address()
    );
    assert_fails(&queuebench(host.dir.path(), &words(&blind)), 1, "may have missed dead letters in `empty`");
}

#[test]
#[ignore = "needs Redis"]
fn a_stream_of_results_must_exist_at_the_end_and_the_last_search_must_succeed() {
    let host = Host::start("redis", ProcessCrash, "");
    let address = host.server.address().to_owned();
    let _service = host.serve_with(Duration::ZERO, move |_, body| {
        // The user `app` keeps the connections that it has, and gets no new one.
        exchange(&address, &format!("XADD fresh * payload '{body}'\r\nACL SETUSER app off\r\nQUIT\r\n"));
        Vec::new()
    });
    let load = "--to carts --rate 10/s --duration 100ms";
    let results = format!("{load} --match body.cart --timeout 1s --results");
    assert_exit(&host.load_service(&format!("{results} fresh")), 0);
    let mistyped = host.load_service(&format!("{results} frseh"));
    assert_fails(&mistyped, 1, "there is no stream `frseh`");
    assert!(!text(&mistyped.stdout).contains("gave no result"), "{}", text(&mistyped.stdout));

    host.tell("ACL SETUSER app on >hunter2 ~* +@all");
    let at = format!("redis=redis://app:hunter2@{}", host.server.address());
    let locked_out = format!("load --at {at} --message cart.json {load} --group shop");
    assert_fails(&queuebench(host.dir.path(), &words(&locked_out)), 1, "may miss retries and dead letters");
}

#[test]
#[ignore = "needs NATS"]
fn long_check_retries_and_dead_letters_are_followed_on_nats() {
    let host = Host::start("nats", ProcessCrash, "");
    host.follows_retries("--to carts.messages --group shop", "carts-retry.messages", "carts-dlt.messages");
    host.refuses_name("--to cards --results bills --match body", "no stream stores the subject `cards`");
}

#[test]
#[ignore = "needs Kafka"]
fn long_check_retries_and_dead_letters_are_followed_on_kafka() {
    let host = Host::start("kafka", ProcessCrash, "");
    host.follows_retries("--to carts --group shop", "carts-retry", "carts-dlt");
    for flags in [
        "--to cards --results carts-dlt --match body",
        "--to carts --results cards --match body",
        "--to carts --group shop --then cards",
        "--to carts --group shop --dead-letters cards",
    ] {
        host.refuses_name(flags, "there is no topic `cards`");
    }
}
