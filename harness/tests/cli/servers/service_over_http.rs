//! `queuebench load --url` against a service that answers requests, and does their work behind Redis.

use std::process::Output;
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use queuebench_pipeline::config::Settings;
use queuebench_pipeline::embedded;
use queuebench_pipeline::processor::{Processing, ProcessingError};
use queuebench_pipeline::wire::DataMessage;
use queuebench_queue::Durability::ProcessCrash;
use queuebench_queue::message::Message;
use queuebench_queue::{AnyQueue, Producer, Queue};
use queuebench_waiting::DEADLINE;
use serde_json::{Value, json};

use super::host::{Host, exchange};
use crate::requests::Shop;
use crate::{assert_exit, assert_fails, queuebench, record, text, words};

impl Host {
    /// A server that numbers the orders, publishes them to `queue`, and answers `delay` later. It drops each `drops_every`-th.
    fn open_shop(&self, queue: &str, delay: Duration, drops_every: usize) -> Shop {
        let queue = Arc::new(self.create(queue, &json!({ "trim": false })));
        let producer = Arc::new(self.runtime.block_on(Producer::open(&*queue, 64)).expect("a producer"));
        Shop::start(None, move |number, body| {
            let (producer, queue) = (Arc::clone(&producer), Arc::clone(&queue));
            async move {
                let _open = queue;
                if number % drops_every != 0 {
                    let order = format!(r#"{{"number":{number},"amount":1,"order":{body}}}"#);
                    producer.publish(Message::new(order)).await.expect("sent").await;
                }
                tokio::time::sleep(delay).await;
                let location = [("location", format!("/orders/{number}"))];
                (StatusCode::ACCEPTED, location, format!(r#"{{"id":"{number}"}}"#)).into_response()
            }
        })
    }

    fn load_shop(&self, shop: &Shop, flags: &str) -> Output {
        self.load_service(&format!(
            "--url http://{}/orders --rate 20/s --duration 1s --timeout 3s {flags}",
            shop.address
        ))
    }

    fn only_trial(&self) -> Value {
        record(self.dir.path())["subjects"][0]["trials"][0].take()
    }
}

#[test]
#[ignore = "needs Redis"]
fn a_request_that_is_dropped_after_its_202_has_no_result() {
    let host = Host::start("redis", ProcessCrash, "");
    let _worker = host.serve(Duration::ZERO, usize::MAX);
    let shop = host.open_shop("carts", Duration::ZERO, 10);
    let run = host.load_shop(&shop, "--results bills --match body.order.cart --to carts --group shop");
    assert_exit(&run, 4);
    let said = words(&text(&run.stdout)).join(" ");
    assert!(
        said.contains("orders gave no result for 2 of 20") && said.contains("until the response"),
        "{said}"
    );
}

#[test]
#[ignore = "needs Redis and a calm machine"]
fn long_check_a_group_that_gets_too_few_messages_is_not_blamed_on_a_calm_machine() {
    let host = Host::start("redis", ProcessCrash, "");
    let _worker = host.serve(Duration::ZERO, usize::MAX);
    let shop = host.open_shop("carts", Duration::ZERO, 10);
    // The group has no lag, but it has not got all messages either.
    let watched = host.load_service(&format!(
        "--url http://{}/orders --rate 20/s --duration 5s --timeout 3s --to carts --group shop --drain-deadline 4s",
        shop.address
    ));
    assert_exit(&watched, 1);
    let said = words(&text(&watched.stdout)).join(" ");
    assert!(
        said.contains("got only 90 messages for 100 accepted requests")
            && !said.contains("fell behind")
            && !said.contains("does not keep up"),
        "{said}"
    );
    assert_eq!(host.only_trial()["delivery"]["received"], 90);
}

#[test]
#[ignore = "needs Redis"]
fn a_result_that_comes_before_the_response_with_its_id_keeps_its_time() {
    let host = Host::start("redis", ProcessCrash, "");
    let shop = host.open_shop("bills", Duration::from_secs(1), usize::MAX);
    for place in ["body.id", "header.Location"] {
        let flags = format!("--results bills --match body.number --id-from {place} --expect body.amount=1");
        assert_exit(&host.load_shop(&shop, &format!("{flags} --gate response_p50_us>900ms")), 0);
        let trial = host.only_trial();
        let [result_us, response_us] = ["end_to_end_us", "response_us"]
            .map(|latency| trial["phases"][0][latency]["min"].as_f64().unwrap());
        assert!(result_us < response_us, "{result_us} and {response_us}");
        let results = &trial["phases"][0]["extra"]["service"]["results"];
        assert_eq!([&trial["delivery"]["received"], &results["of_others"]], [20, 0]);
    }
    let wrong = host.load_shop(&shop, "--results bills --match body.number --id-from body.number");
    assert_fails(&wrong, 2, "it has no id in `body.number`");
}

#[test]
#[ignore = "needs Redis"]
fn an_id_that_is_repeated_or_lies_in_a_long_body_ends_the_load() {
    let host = Host::start("redis", ProcessCrash, "");
    let flags = "--results bills --match body.id --id-from body.id";
    let repeating = Shop::start(None, async |_, _| r#"{"id":"order-0001"}"#.into_response());
    let run = host.load_shop(&repeating, flags);
    let said = words(&(text(&run.stdout) + &text(&run.stderr))).join(" ");
    assert!(!run.status.success() && said.contains("two responses have the same id"), "{said}");

    let long = Shop::start(None, async |number, _| {
        format!(r#"{{"id":"{number}","text":"{}"}}"#, "a".repeat(1 << 20)).into_response()
    });
    assert_fails(&host.load_shop(&long, flags), 2, "only up to 1 MiB");
}

#[test]
#[ignore = "needs Redis"]
fn a_result_from_before_its_request_is_none_and_an_early_dead_letter_is_ours() {
    let host = Host::start("redis", ProcessCrash, "");
    let address = host.server.address().to_owned();
    let id = |number: usize| format!("order-{number:04}");
    // Each request has its own result, but the last one's came with the first request. The fifth is a dead letter too.
    let shop = Shop::start(None, move |number, _| {
        let (results, dead_letters) = match number {
            1 => (vec![1, 20], vec![]),
            5 => (vec![5], vec![5]),
            20 => (vec![], vec![]),
            _ => (vec![number], vec![]),
        };
        for (stream, numbers) in [("bills", results), ("failed", dead_letters)] {
            for number in numbers {
                exchange(&address, &format!("XADD {stream} * payload {}\r\nQUIT\r\n", id(number)));
            }
        }
        async move {
            tokio::time::sleep(Duration::from_millis(200)).await;
            id(number).into_response()
        }
    });
    assert_exit(
        &host.load_shop(&shop, "--results bills --match body --id-from body --dead-letters failed"),
        4,
    );
    let trial = host.only_trial();
    let dead_letters = &trial["phases"][0]["extra"]["service"]["dead_letters"];
    assert_eq!([&trial["delivery"]["lost"], &dead_letters["ours"]], [2, 1]);
}

#[test]
#[ignore = "needs Redis"]
fn long_check_a_curve_has_no_rate_at_which_results_are_missing() {
    let host = Host::start("redis", ProcessCrash, "");
    let address = host.server.address().to_owned();
    let worker = Arc::new(tokio::sync::Mutex::new(()));
    // It answers about 75 requests a second. After the 50 of the first trial, it drops every third.
    let shop = Shop::start(None, move |number, _| {
        if number <= 50 || number % 3 != 0 {
            exchange(&address, &format!("XADD bills * payload order-{number:06}\r\nQUIT\r\n"));
        }
        let worker = Arc::clone(&worker);
        async move {
            let _busy = worker.lock().await;
            tokio::time::sleep(Duration::from_millis(12)).await;
            format!("order-{number:06}").into_response()
        }
    });
    let flags = "--results bills --match body --id-from body --rate 50/s --duration 1s --timeout 3s --curve";
    assert_exit(&host.load_service(&format!("--url http://{}/orders {flags}", shop.address)), 4);
    let curve = record(host.dir.path())["conclusion"]["curve"]["subjects"][0].take();
    assert!(curve["kept_up_to_per_s"].is_null() && curve["ended_early"].is_string(), "{curve}");
}

/// Publishes the id of each message as its result, and logs how many milliseconds after its sending that was.
struct Billing {
    results: Producer<<AnyQueue as Queue>::Publisher>,
    work: Duration,
    drops_every: usize,
    ages_ms: Arc<Mutex<Vec<f64>>>,
}

impl Processing for Billing {
    async fn process(&self, message: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        tokio::time::sleep(self.work).await;
        let sent_ms: f64 = text(&message.payload).parse().expect("a time");
        let number = {
            let mut ages_ms = self.ages_ms.lock().expect("no panic");
            ages_ms.push(UNIX_EPOCH.elapsed().expect("a clock").as_secs_f64() * 1e3 - sent_ms);
            ages_ms.len()
        };
        if number % self.drops_every != 0 {
            self.results.publish(Message::new(message.id.clone())).await.expect("sent").await;
        }
        Ok(Vec::new())
    }
}

/// Loads our pipeline at its gateway. Returns the run, and how old the messages were by the pipeline's own log.
fn load_pipeline(host: &Host, work_ms: u64, drops_every: usize) -> (Output, Vec<f64>) {
    let bills = host.create("bills", &json!({ "trim": false }));
    std::fs::write(host.dir.path().join("reading.json"), r#"{"source":"meter-7","data":"{{now_ms}}"}"#)
        .expect("the file is written");
    let ages_ms = Arc::<Mutex<Vec<f64>>>::default();
    let results = host.runtime.block_on(Producer::open(&bills, 64)).expect("a producer");
    let work = Duration::from_millis(work_ms);
    let billing = Billing { results, work, drops_every, ages_ms: Arc::clone(&ages_ms) };
    let mut settings = Settings::default();
    settings.processor.workers = 1;
    let pipeline = host.runtime.block_on(embedded::start_processing(settings, billing)).expect("it starts");

    let line = format!(
        "load --url http://{}/api/v1/ingest --message reading.json --id-from body.messageId --at redis={} \
             --results bills --match body --rate 20/s --duration 2s --timeout 3s --drain-deadline 30s --gate kept_up==1",
        pipeline.gateway.address(),
        host.address
    );
    let run = queuebench(host.dir.path(), &words(&line));
    host.runtime.block_on(pipeline.shutdown(DEADLINE)).expect("it stops");
    let ages_ms = ages_ms.lock().expect("no panic").clone();
    (run, ages_ms)
}

#[test]
#[ignore = "needs Redis"]
fn our_pipeline_is_followed_from_its_gateway_to_its_results() {
    let (run, _) = load_pipeline(&Host::start("redis", ProcessCrash, ""), 0, 10);
    assert_exit(&run, 4);
    let said = words(&text(&run.stdout)).join(" ");
    assert!(said.contains("ingest gave no result for 4 of 40"), "{said}");
}

#[test]
#[ignore = "needs Redis and a calm machine"]
fn long_check_our_pipeline_has_the_latency_of_its_own_log_on_a_calm_machine() {
    let host = Host::start("redis", ProcessCrash, "");
    for (work_ms, drops_every, exit_code, wanted) in [
        (0, usize::MAX, 0, "ingest keeps up"),
        (150, usize::MAX, 3, "ingest does not keep up"),
        (0, 10, 4, "ingest gave no result for 4 of 40"),
    ] {
        let (run, mut ages_ms) = load_pipeline(&host, work_ms, drops_every);
        assert_exit(&run, exit_code);
        let said = words(&text(&run.stdout)).join(" ");
        assert!(said.contains(wanted), "{said}");

        ages_ms.sort_by(f64::total_cmp);
        let ours_ms = host.only_trial()["phases"][0]["end_to_end_us"]["p50"].as_f64().unwrap() / 1e3;
        let logged_ms = ages_ms[ages_ms.len() / 2 - 1];
        assert!((ours_ms - logged_ms).abs() < 250.0, "{ours_ms} ms, and {logged_ms} ms in its log");
    }
}
