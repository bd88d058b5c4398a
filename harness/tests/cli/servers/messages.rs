//! What `queuebench load` sends to a broker, and what the run's folder keeps of it.

use std::process::Command;

use queuebench_queue::Durability::ProcessCrash;
use queuebench_queue::message::Message;
use queuebench_queue::{Delivery as _, Producer, Subscriber as _};
use serde_json::json;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::host::Host;
use crate::{assert_exit, queuebench, text, words};

/// Reads `orders` as the group `shop` while the host lives, and copies each body to `invoices`. Returns what it reads.
fn copy_orders(host: &Host) -> UnboundedReceiver<Message> {
    let [orders, invoices] = ["orders", "invoices"].map(|name| host.create(name, &json!({ "trim": false })));
    let mut subscriber = host.subscribe(&orders);
    let (log, read) = unbounded_channel();
    host.runtime.spawn(async move {
        let _open = orders;
        let producer = Producer::open(&invoices, 16).await.expect("a producer");
        while let Ok(delivery) = subscriber.recv().await {
            let _ = log.send(delivery.message().clone());
            producer.publish(Message::new(delivery.message().payload.clone())).await.expect("sent").await;
            delivery.ack().await.expect("acknowledged");
        }
    });
    read
}

#[test]
#[ignore = "needs Redis"]
fn the_service_gets_its_credentials_and_the_folder_does_not() {
    let host = Host::start("redis", ProcessCrash, "");
    let mut read = copy_orders(&host);
    let dump = r#"{"topic":"t","partition":0,"offset":7,"headers":["cookie","hunter2-a"],"payload":"{}"}"#;
    std::fs::write(host.dir.path().join("dump.json"), dump).expect("the file is written");
    let load = format!(
        "load --at redis={} --to orders --group shop --message dump.json --rate 10/s --duration 500ms \
         --header Authorization=hunter2-b --header tenant=north --keep-inputs",
        host.address
    );
    let run = queuebench(host.dir.path(), &words(&load));
    assert_exit(&run, 0);
    assert!(text(&run.stderr).contains("has no copy of"), "{}", text(&run.stderr));

    let message = format!("{:?}", read.try_recv().expect("a message").headers);
    assert!(message.contains("hunter2-a") && message.contains("hunter2-b"), "{message}");
    let files_with = |word: &str| {
        let found =
            Command::new("grep").args(["-rlF", word, "reports"]).current_dir(host.dir.path()).output();
        text(&found.expect("grep is needed").stdout)
    };
    assert_eq!(files_with("hunter2"), "");
    let kept = files_with("north");
    assert!(["result.json", "index.html", "profile.toml"].iter().all(|file| kept.contains(file)), "{kept}");
}
