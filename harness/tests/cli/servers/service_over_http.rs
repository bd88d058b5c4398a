//! `queuebench load --url` against a service that answers requests, and does their work behind Redis.

use std::process::Output;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use queuebench_queue::Durability::ProcessCrash;
use queuebench_queue::Producer;
use queuebench_queue::message::Message;
use serde_json::{Value, json};

use super::host::{Host, exchange};
use crate::requests::Shop;
use crate::{assert_exit, assert_fails, record, text, words};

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

    // The group has no lag, but it has not got all messages either.
    let watched = host.load_shop(&shop, "--to carts --group shop --drain-deadline 4s");
    assert_exit(&watched, 1);
    let said = words(&text(&watched.stdout)).join(" ");
    assert!(
        said.contains("got only 18 messages for 20 accepted requests") && !said.contains("fell behind"),
        "{said}"
    );
    assert_eq!(host.only_trial()["delivery"]["received"], 18);
}

#[test]
#[ignore = "needs Redis"]
fn a_result_that_comes_before_the_response_with_its_id_keeps_its_time() {
    let host = Host::start("redis", ProcessCrash, "");
    let shop = host.open_shop("bills", Duration::from_secs(1), usize::MAX);
    for place in ["body.id", "header.Location"] {
        let flags = format!("--results bills --match body.number --id-from {place} --expect body.amount=1");
        assert_exit(
            &host.load_shop(&shop, &format!("{flags} --gate p50<900ms --gate response_p50_us>900ms")),
            0,
        );
        let trial = host.only_trial();
        let results = &trial["phases"][0]["extra"]["service"]["results"];
        assert_eq!([&trial["delivery"]["received"], &results["of_others"]], [20, 0]);
    }
    let wrong = host.load_shop(&shop, "--results bills --match body.number --id-from body.number");
    assert_fails(&wrong, 2, "it has no id in `body.number`");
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
