//! Many clients and groups on real servers.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use queuebench_queue::Durability::ProcessCrash;
use queuebench_waiting::block_until;
use serde_json::{Value, json};

use super::host::{Host, exchange, free_port};
use crate::{assert_exit, finish, page, text};

const TOPICS: u64 = 200;

fn get(address: &str, path: &str) -> Value {
    let request = format!("GET {path} HTTP/1.0\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n\r\n");
    // A busy RabbitMQ answers some requests without a body.
    block_until("the server answers with JSON", || {
        let reply = exchange(address, &request);
        let body = reply.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        serde_json::from_str::<Value>(body).map_err(|_| reply)
    })
}

/// Loads each topic with two producers and three consumers, until the server `counts` the `wanted` queues and connections.
fn agrees(host: &Host, wanted: [u64; 2], counts: impl Fn() -> [u64; 2]) {
    let run = host.begin("", "duration = '20s'", &format!("--topics {TOPICS} --producers 2 --consumers 3"));
    block_until(&format!("the server counts {wanted:?}"), || {
        let seen = counts();
        if seen == wanted { Ok(()) } else { Err(seen) }
    });
    assert_exit(&finish(run), 0);
    let delivery = &host.subject()["trials"][0]["delivery"];
    assert_eq!(json!([delivery["received"], delivery["lost"]]), json!([2_000, 0]));
    block_until("no queue is left", || counts()[0] == 0);
}

#[test]
#[ignore = "needs NATS, and a minute"]
fn long_check_nats_counts_our_streams_and_connections() {
    let host = Host::start("nats", ProcessCrash, "");
    let url = host.server.monitoring_url().expect("our own server has one");
    let number = |path, key: &str| get(url.trim_start_matches("http://"), path)[key].as_u64().unwrap();
    // Each stream has one more connection, to manage it. The last one watches the server's limits.
    agrees(&host, [TOPICS, 6 * TOPICS + 1], || [number("/jsz", "streams"), number("/varz", "connections")]);
}

#[test]
#[ignore = "needs Redis, and a minute"]
fn long_check_redis_counts_our_streams_and_connections() {
    let host = Host::start("redis", ProcessCrash, "");
    let after = |command, start: &str| {
        let reply = host.tell(command);
        reply.split_once(start).unwrap().1.lines().next().unwrap().parse::<u64>().unwrap()
    };
    // A consumer acknowledges on a second connection, and a stream has one to manage it. The last is that of the question.
    agrees(&host, [TOPICS, 9 * TOPICS + 1], || {
        [after("DBSIZE", ":"), after("INFO clients", "connected_clients:")]
    });
}

#[test]
#[ignore = "needs RabbitMQ, and a minute"]
fn long_check_rabbitmq_counts_our_queues_and_connections() {
    let port = free_port();
    let script = format!(
        "echo '[rabbitmq_management].' > \"$RABBITMQ_ENABLED_PLUGINS_FILE\"\n\
         printf 'management.tcp.ip = 127.0.0.1\\nmanagement.tcp.port = {port}\\n' >> \"$RABBITMQ_CONFIG_FILE\""
    );
    let host = Host::start("rabbitmq", ProcessCrash, &script);
    agrees(&host, [TOPICS, 5 * TOPICS], || {
        let totals = &get(&format!("127.0.0.1:{port}"), "/api/overview")["object_totals"];
        ["queues", "connections"].map(|key| totals[key].as_u64().unwrap_or(0))
    });
}

/// Passes connections on to Redis, and holds back for a second what the first group reads. It ends with the process.
fn relay_with_late_group(server: String) -> String {
    let copy = |mut from: TcpStream, mut to: TcpStream, before: &dyn Fn(&str)| {
        let mut bytes = [0; 4_096];
        while let Ok(length @ 1..) = from.read(&mut bytes) {
            before(&text(&bytes[..length]));
            let _ = to.write_all(&bytes[..length]);
        }
        let _ = to.shutdown(Shutdown::Both);
    };
    let listener = TcpListener::bind("127.0.0.1:0").expect("a socket");
    let address = listener.local_addr().expect("a socket").to_string();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(&server) else { return };
            client.set_nodelay(true).and(server.set_nodelay(true)).expect("a socket");
            let (requests, replies) =
                (client.try_clone().expect("a socket"), server.try_clone().expect("a socket"));
            let is_late = Arc::new(AtomicBool::new(false));
            let found = Arc::clone(&is_late);
            let is_first_groups =
                |request: &str| request.contains("XREADGROUP") && request.contains("-group-0\r\n");
            std::thread::spawn(move || {
                copy(requests, server, &|it| _ = found.fetch_or(is_first_groups(it), Ordering::Relaxed))
            });
            let pause = move || Duration::from_secs(is_late.load(Ordering::Relaxed).into());
            std::thread::spawn(move || copy(replies, client, &|_| std::thread::sleep(pause())));
        }
    });
    address
}

#[test]
#[ignore = "needs Redis and a calm machine"]
fn timed_one_late_group_of_32_is_named_and_misses_the_limit_that_all_together_meet() {
    let mut host = Host::start("redis", ProcessCrash, "");
    host.address = relay_with_late_group(host.address.clone());
    let run = host.load("", "duration = '2s'", "--groups 32 --rate 10/s --gate p95<900ms");
    assert_exit(&run, 3);
    assert!(host.subject()["trials"][0]["phases"][0]["end_to_end_us"]["p95"].as_f64() < Some(900e3));
    let said = crate::words(&text(&run.stdout)).join(" ");
    assert!(said.contains("group 1 of 32 stands out"), "{said}");
    assert!(page(host.dir.path()).contains("group 1 of 32, stands out"));
}

#[test]
#[ignore = "needs Redis"]
fn shards_that_only_publish_leave_the_final_group_to_each_other() {
    let host = Host::start("redis", ProcessCrash, "");
    assert_exit(&host.run("", "--groups 0 --shards 3 --trials 3"), 0);
    assert_eq!(host.tell("DBSIZE").lines().next(), Some(":0"));
}
