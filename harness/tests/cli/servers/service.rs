//! `queuebench load` against a service whose every step the test knows.

use std::process::Output;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use queuebench_queue::Durability::ProcessCrash;
use queuebench_queue::message::Message;
use queuebench_queue::{Delivery as _, Producer, Subscriber as _};
use queuebench_waiting::block_until;
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;

use super::host::Host;
use crate::{assert_exit, assert_fails, page, queuebench, record, text, words};

/// Reads `carts` as the group `shop`, and copies each message to `bills`.
pub(super) struct Service {
    /// The bodies that it has read.
    read: Arc<Mutex<Vec<String>>>,
    _task: AbortOnDropHandle<()>,
}

impl Host {
    pub(super) fn serve(&self, work: Duration, drops_every: usize) -> Service {
        self.serve_with(work, move |number, body| Vec::from_iter((number % drops_every != 0).then_some(body)))
    }

    /// `results` gives the bodies for a message, from its number and its own body.
    pub(super) fn serve_with(
        &self,
        work: Duration,
        results: impl Fn(usize, String) -> Vec<String> + Send + 'static,
    ) -> Service {
        let settings =
            if self.server.backend().name() == "redis" { json!({ "trim": false }) } else { json!({}) };
        let [carts, bills] = ["carts", "bills"].map(|name| self.create(name, &settings));
        let mut subscriber = self.subscribe(&carts);
        let read = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&read);
        let task = self.runtime.spawn(async move {
            let _open = carts;
            let producer = Producer::open(&bills, 16).await.expect("a producer");
            for number in 1.. {
                let Ok(delivery) = subscriber.recv().await else { return };
                let body = delivery.message().payload.clone();
                log.lock().expect("no panic").push(text(&body));
                tokio::time::sleep(work).await;
                for result in results(number, text(&body)) {
                    producer.publish(Message::new(result)).await.expect("sent").await;
                }
                delivery.ack().await.expect("acknowledged");
            }
        });
        Service { read, _task: AbortOnDropHandle::new(task) }
    }

    pub(super) fn load_service(&self, flags: &str) -> Output {
        std::fs::write(self.dir.path().join("cart.json"), "{\"cart\":{{id}}}").expect("the file is written");
        let at = format!("{}={}", self.server.backend(), self.address);
        queuebench(self.dir.path(), &words(&format!("load --at {at} --message cart.json {flags}")))
    }

    /// A name in `flags` gives the error `wanted` once, and no report.
    pub(super) fn refuses_name(&self, flags: &str, wanted: &str) {
        let run = self.load_service(&format!("{flags} --rate 10/s --duration 1s"));
        assert_fails(&run, 2, wanted);
        let errors = words(&text(&run.stderr)).join(" ");
        assert_eq!((errors.matches(wanted).count(), text(&run.stdout).as_str()), (1, ""), "{errors}");
    }

    fn concluded(&self) -> Value {
        record(self.dir.path())["conclusion"]["subjects"][0].take()
    }

    /// What must hold on every broker. `input` has the flags that name the service's queue and group.
    pub(super) fn loads_a_service(&self, input: &str, results: &str) {
        let service = self.serve(Duration::ZERO, 10);
        let load = format!("{input} --rate 20/s --duration 1s");
        let with_results = self.load_service(&format!(
            "{load} --results {results} --match body.cart --timeout 3s --gate kept_up==1"
        ));
        assert_exit(&with_results, 4);
        assert_eq!(record(self.dir.path())["gates"][0]["holds"], false);
        assert!(
            text(&with_results.stdout).contains("gave no result for 2 of 20"),
            "{}",
            text(&with_results.stdout)
        );

        let said = words(&text(&with_results.stdout)).join(" ");
        assert!(said.contains("raise `--timeout`") && said.contains("body.cart (number)"), "{said}");

        // It drops messages here too, which nothing shows.
        let watched = self.load_service(&format!("{load} --gate *.delivery.lost==0"));
        assert_exit(&watched, 3);
        assert_eq!(self.concluded()["counts"]["received"], 20);
        for said in [text(&watched.stdout), page(self.dir.path())] {
            assert!(said.contains("results not read") && !said.contains("none lost"), "{said}");
        }

        // It got each message once, as it was given, with an id of its own.
        block_until("it has read all", || service.read.lock().expect("no panic").len() >= 40);
        let mut read = service.read.lock().expect("no panic").clone();
        assert!(read.iter().all(|body| body.starts_with("{\"cart\":") && body.len() == 25), "{read:?}");
        assert_eq!(read.len(), 40);
        read.sort();
        read.dedup();
        assert_eq!(read.len(), 40);
    }
}

const CARTS: &str = "--to carts --group shop";

#[test]
#[ignore = "needs Redis"]
fn long_check_a_slow_message_in_a_pause_is_no_outage() {
    let host = Host::start("redis", ProcessCrash, "");
    let _service = host.serve_with(Duration::ZERO, |number, body| {
        if number == 80 {
            std::thread::sleep(Duration::from_secs(2));
        }
        vec![body]
    });
    let phase =
        |name, rate| format!("{{ name = '{name}', model = 'open', rate = '{rate}/s', duration = '4s' }}");
    let phases = [phase("before", 20), phase("pause", 0), phase("after", 20)].join(", ");
    let profile = format!("name = 'pause'\nworkload.payload = '64B'\nphase = [{phases}]");
    std::fs::write(host.dir.path().join("pause.toml"), profile).expect("the file is written");
    let run = host.load_service(
        "--to carts --results bills --match body.cart --profile pause.toml --trials 1 --gate unavailable<1s",
    );
    assert_exit(&run, 0);
    assert!(text(&run.stdout).contains(" keeps up with "), "{}", text(&run.stdout));
}

#[test]
#[ignore = "needs Redis"]
fn three_shards_count_a_services_messages_and_missing_results_once() {
    let host = Host::start("redis", ProcessCrash, "");
    let service = host.serve(Duration::ZERO, 10);
    let flags = "--rate 60/s --duration 1s --shards 3 --results bills --match body.cart --timeout 1s";
    let run = host.load_service(&format!("{CARTS} {flags}"));
    assert_exit(&run, 4);
    assert!(text(&run.stdout).contains("gave no result for 6 of 60"), "{}", text(&run.stdout));
    let read = service.read.lock().unwrap().clone();
    assert_eq!(std::collections::BTreeSet::from_iter(&read).len(), 60);
    let trial = &record(host.dir.path())["subjects"][0]["trials"][0];
    assert_eq!(trial["phases"][0]["end_to_end_us"]["count"], 54);
    let seen = &trial["phases"][0]["extra"]["service"];
    assert_eq!(json!([seen["results"]["of_others"], seen["group"]["of_others"]]), json!([0, 0]), "{trial}");
    // The evidence names the ids that the service dropped.
    let file = host.dir.path().join("reports/runs/latest/evidence/shop-0.jsonl");
    let evidence = std::fs::read_to_string(file).unwrap();
    let is_named = |body: &&String| evidence.contains(body.trim_matches(|c: char| !c.is_ascii_digit()));
    assert_eq!(Vec::from_iter(read.iter().filter(is_named)), Vec::from_iter(read.iter().skip(9).step_by(10)));
}

#[test]
#[ignore = "needs Redis"]
fn a_slow_service_and_a_dead_one_are_caught_by_their_group_alone() {
    let host = Host::start("redis", ProcessCrash, "");
    // A host that pauses may explain a miss by a second or two, which would leave the objective undecided.
    let service = host.serve(Duration::from_millis(100), usize::MAX);
    let slow = host.load_service(&format!("{CARTS} --rate 40/s --duration 2s --slo p99<1s"));
    assert_exit(&slow, 3);
    assert!(text(&slow.stdout).contains("shop does not keep up"), "{}", text(&slow.stdout));
    // It finishes at most 10 a second, so 60 of the 80 are left, which take it 6 s. Late sends leave fewer.
    let concluded = host.concluded();
    assert_eq!(concluded["verdict"], "missed");
    assert!(concluded["service"]["group"]["largest_lag"].as_u64() >= Some(45), "{concluded}");
    assert!(concluded["service"]["catch_up_s"].as_f64() > Some(5.5), "{concluded}");

    drop(service);
    let dead = host.load_service(&format!("{CARTS} --rate 10/s --duration 1s --drain-deadline 4s"));
    assert_fails(&dead, 1, "the group `shop` has");
    assert!(text(&dead.stdout).contains("not done with 10 of 10 messages"), "{}", text(&dead.stdout));
}

#[test]
#[ignore = "needs Redis"]
fn a_service_that_we_see_no_longer_has_no_outage_and_no_rate() {
    let host = Host::start("redis", ProcessCrash, "");
    let service = host.serve(Duration::ZERO, usize::MAX);
    host.tell("ACL SETUSER app on >hunter2 ~* +@all");
    let load = format!(
        "load --at redis=redis://app:hunter2@{} {CARTS} --message cart.json --rate 50/s --duration 4s \
         --drain-deadline 1s --gate received_per_s>40",
        host.address.trim_start_matches("redis://")
    );
    std::fs::write(host.dir.path().join("cart.json"), "{}").unwrap();
    let run = crate::start(host.dir.path(), &words(&load));
    block_until("it has read 50", || service.read.lock().unwrap().len() >= 50);
    host.tell("ACL SETUSER app -xinfo -xpending");

    let run = crate::finish(run);
    assert_exit(&run, 3);
    let answer = words(&text(&run.stdout)).join(" ");
    assert!(answer.contains("shop is not verified") && answer.contains("Gate inconclusive"), "{answer}");
    assert!(!answer.contains("finished no message for at least"), "{answer}");
}

#[test]
#[ignore = "needs Redis"]
fn a_gate_allows_a_filter_and_a_wrong_place_of_the_id_ends_the_run_early() {
    let host = Host::start("redis", ProcessCrash, "");
    let _service = host.serve(Duration::ZERO, 2);
    let filtered =
        format!("{CARTS} --rate 20/s --duration 1s --results bills --match body.cart --timeout 1s");
    assert_exit(&host.load_service(&format!("{filtered} --gate *.*.missing_share<=60%")), 0);
    // The verdict follows the gates that the record has.
    let verdict_after = |flags: &str| {
        assert_exit(&queuebench(host.dir.path(), &words(&format!("report reports/runs/latest {flags}"))), 0);
        record(host.dir.path())["verdicts"]["delivery"].take()
    };
    assert_eq!(verdict_after("--forget-gate *.*.missing_share<=60%"), "violated");
    assert_eq!(verdict_after("--gate *.steady.missing_share<=55%"), "kept");

    let misplaced =
        host.load_service("--to carts --rate 20/s --duration 10m --results bills --match body.id");
    assert_fails(&misplaced, 1, "give `--match body.cart`");
}

#[test]
#[ignore = "needs Redis"]
fn the_user_says_which_of_several_results_counts() {
    let host = Host::start("redis", ProcessCrash, "");
    let _service = host.serve_with(Duration::ZERO, |number, body| {
        let last = if number % 10 == 0 { "FAILURE" } else { "SUCCESS" };
        ["STARTED", last]
            .map(|status| format!("{{\"of\":{body},\"status\":\"{status}\",\"token\":\"hunter2\"}}"))
            .into()
    });
    let load = format!(
        "{CARTS} --rate 20/s --duration 1s --results bills --match body.of --timeout 2s --slo p99<9s"
    );
    let unsaid = host.load_service(&load);
    assert_exit(&unsaid, 3);
    assert_eq!(host.concluded()["verdict"], "not-judged");
    assert_eq!(host.concluded()["counts"]["duplicated"], 0);
    assert!(text(&unsaid.stdout).contains("`--results-per-message`"), "{}", text(&unsaid.stdout));

    assert_exit(&host.load_service(&format!("{load} --expect body.status=SUCCESS")), 4);
    assert_eq!(host.concluded()["counts"]["lost"], 2);
    let page = page(host.dir.path());
    assert!(
        page.contains("another value or none in body.status") && page.contains("reads like an error"),
        "{page}"
    );
    assert!(!page.contains("FAILURE") && !page.contains("hunter2"), "{page}");

    assert_exit(&host.load_service(&format!("{load} --results-per-message 2")), 0);
    assert_eq!(host.concluded()["counts"]["duplicated"], 0);
}

#[test]
#[ignore = "needs Redis"]
fn a_trimmed_stream_gives_no_pass_and_a_misspelt_one_is_not_created() {
    let host = Host::start("redis", ProcessCrash, "");
    let _service = host.serve(Duration::from_millis(200), usize::MAX);
    let run = std::thread::scope(|scope| {
        let run = scope.spawn(|| host.load_service(&format!("{CARTS} --rate 40/s --duration 2s")));
        block_until("the load on the trimmed stream ends", || {
            host.tell("XTRIM carts MAXLEN 2");
            run.is_finished()
        });
        run.join().expect("no panic")
    });
    assert_fails(&run, 1, "the broker removed messages");

    // A user who may only write creates no stream under a misspelt name.
    host.tell("ACL SETUSER app on >hunter2 ~* +xadd +xread +xrevrange +ping +info");
    let address = host.address.trim_start_matches("redis://");
    let flags =
        "--to cards --results bills --match body --timeout 1s --rate 5/s --duration 1s --message cart.json";
    let misspelt = queuebench(
        host.dir.path(),
        &words(&format!("load --at redis=redis://app:hunter2@{address} {flags}")),
    );
    assert!(text(&misspelt.stdout).contains("there is no such stream"), "{}", text(&misspelt.stderr));
    assert!(host.tell("EXISTS cards").starts_with(":0"));
}

#[test]
#[ignore = "needs Redis"]
fn a_load_must_fit_into_a_stream_that_its_producers_trim() {
    let host = Host::start("redis", ProcessCrash, "");
    host.tell(&"XADD carts MAXLEN 100 * payload theirs\r\n".repeat(101));
    host.tell("XGROUP CREATE carts shop 0");
    let refused = host.load_service(&format!("{CARTS} --rate 10/s --duration 1s"));
    assert_fails(&refused, 5, "It has 100 unread ones and room for 0 more");
}

#[test]
#[ignore = "needs Redis"]
fn the_headers_of_a_load_count_against_its_room() {
    let host = Host::start("redis", ProcessCrash, "");
    host.tell("XGROUP CREATE carts shop 0 MKSTREAM");
    let header = "x".repeat(4_000);
    let refused =
        host.load_service(&format!("{CARTS} --rate 500/s --duration 2s --room 2MB --header x={header}"));
    assert_fails(&refused, 5, "would store 4.2 MB on redis");
}
