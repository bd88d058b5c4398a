//! The drill: a steady load over a real NATS, while each service in turn is stopped, killed, frozen and restarted, and
//! the queue has an outage.
//!
//! Compares accepted messages with those that NATS stored, and the clients' counts with the gateway's. `just drill`
//! runs all of it, compares each response time with the gateway's deadline, and prints a table of the outages. The
//! ordinary tests run a short part.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use queuebench_waiting::{in_time, until};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::client::Http;
use crate::common::free_port;
use crate::nats_server::Server;
use crate::programs::{Running, command};

/// Requests per second in the full drill and in the short part, which shares the machine with other tests.
const RATES: [u32; 2] = [200, 40];
/// The gateway's upstream timeout, plus a margin. Only the full drill, which has the machine for itself, checks it.
const SLOWEST_ANSWER: Duration = Duration::from_millis(3_000 + 1_000);
/// How long NATS is frozen.
const NATS_OUTAGE: Duration = Duration::from_secs(10);
const SERVICES: [&str; 3] = ["processor", "ingest", "api-gateway"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Stopped,
    Killed,
    Frozen,
    Restarted,
}

/// The services, each on a fixed port.
struct Services {
    /// The same for all: each program ignores the variables of the others.
    environment: Vec<(&'static str, String)>,
    running: BTreeMap<&'static str, Running>,
}

impl Services {
    fn start(nats: &Server) -> Self {
        let [processor, ingest, gateway] = [0; 3].map(|_| free_port());
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let environment = vec![
            ("PROCESSOR_PORT", processor.to_string()),
            ("PROCESSOR_URL", url(processor)),
            ("INGEST_PORT", ingest.to_string()),
            ("INGEST_URL", url(ingest)),
            ("API_PORT", gateway.to_string()),
            ("QUEUE_TYPE", "nats".to_owned()),
            ("NATS_URL", nats.url()),
        ];
        let mut services = Self { environment, running: BTreeMap::new() };
        for name in SERVICES {
            services.run(name);
        }
        services
    }

    fn run(&mut self, name: &'static str) {
        self.running.insert(name, Running::start(command(name).envs(self.environment.clone())));
    }

    fn gateway(&self) -> SocketAddr {
        self.running["api-gateway"].address()
    }

    async fn inject(&mut self, name: &'static str, fault: Fault, time: Duration) {
        let service = self.running.get_mut(name).unwrap();
        match fault {
            Fault::Frozen => {
                service.signal("-STOP");
                tokio::time::sleep(time).await;
                service.signal("-CONT");
                return;
            }
            Fault::Killed => service.signal("-KILL"),
            Fault::Stopped | Fault::Restarted => service.signal("-TERM"),
        }
        service.ended().await;
        if fault != Fault::Restarted {
            tokio::time::sleep(time).await;
        }
        self.run(name);
    }
}

/// What the clients of one part saw.
#[derive(Debug, Default)]
struct Seen {
    by_status: BTreeMap<u16, u32>,
    unanswered: u32,
    slowest: Duration,
    accepted: BTreeSet<String>,
    /// Requests accepted since the last failure.
    streak: u32,
}

type Shared = Arc<Mutex<Seen>>;

/// Sends at an even rate until `enough`, and waits for every answer.
async fn load(to: SocketAddr, rate: u32, seen: &Shared, enough: impl Future<Output = ()>) -> Seen {
    let http = Http::new();
    let mut clients = JoinSet::new();
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / rate);
    tokio::pin!(enough);
    loop {
        tokio::select! {
            () = &mut enough => break,
            _ = ticks.tick() => {}
        }
        let (http, seen) = (http.clone(), Arc::clone(seen));
        clients.spawn(async move {
            let begun = Instant::now();
            let request =
                http::Request::post(format!("http://{to}/ingest")).body(r#"{"source":"drill"}"#.into());
            let answer = in_time("an answer", http.try_send(request.unwrap())).await;
            let mut seen = seen.lock();
            seen.streak += 1;
            let Ok(answer) = answer else {
                (seen.unanswered, seen.streak) = (seen.unanswered + 1, 0);
                return;
            };
            seen.slowest = seen.slowest.max(begun.elapsed());
            *seen.by_status.entry(answer.status.as_u16()).or_default() += 1;
            if answer.status == 200 {
                seen.accepted.insert(answer.message_id());
            } else {
                seen.streak = 0;
            }
        });
    }
    clients.join_all().await;
    std::mem::take(&mut seen.lock())
}

/// The ids of all messages published to NATS, as an independent subscriber receives them.
async fn listen(nats: &Server) -> Arc<Mutex<BTreeSet<String>>> {
    let mut stream = BufReader::new(TcpStream::connect(("127.0.0.1", nats.port)).await.unwrap());
    let hello = b"CONNECT {\"verbose\":false,\"headers\":true}\r\nSUB diplom.messages 1\r\nPING\r\n";
    stream.write_all(hello).await.unwrap();
    let mut line = String::new();
    while !line.starts_with("PONG") {
        line.clear();
        stream.read_line(&mut line).await.unwrap();
    }
    let heard = Arc::new(Mutex::new(BTreeSet::new()));
    let ids = Arc::clone(&heard);
    tokio::spawn(async move {
        loop {
            line.clear();
            if stream.read_line(&mut line).await.unwrap_or(0) == 0 {
                return;
            }
            if line.starts_with("PING") {
                stream.write_all(b"PONG\r\n").await.unwrap();
            }
            if !line.starts_with("HMSG") && !line.starts_with("MSG") {
                continue;
            }
            let length: usize = line.split_whitespace().last().unwrap().parse().unwrap();
            let mut message = vec![0; length + 2];
            stream.read_exact(&mut message).await.unwrap();
            let body = message.iter().position(|byte| *byte == b'{').unwrap();
            let body: serde_json::Value = serde_json::from_slice(&message[body..length]).unwrap();
            ids.lock().insert(body["id"].as_str().unwrap().to_owned());
        }
    });
    heard
}

async fn counted(http: &Http, gateway: SocketAddr) -> BTreeMap<u16, u32> {
    let mut counts = BTreeMap::new();
    for status in [200, 499, 500, 503] {
        let series =
            format!(r#"gateway_requests_total{{method="POST",endpoint="/ingest",status="{status}"}}"#);
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a small count")]
        let count = http.metric(gateway, &series).await.unwrap_or(0.0) as u32;
        counts.insert(status, count);
    }
    counts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn drill_nothing_accepted_is_lost_whatever_happens_to_the_services() {
    let nats = Server::start("");
    let seconds = std::env::var("QUEUEBENCH_DRILL_S").ok().and_then(|text| text.parse().ok());
    let time = Duration::from_secs(seconds.unwrap_or(1));
    let rate = RATES[usize::from(seconds.is_none())];
    let all = [Fault::Stopped, Fault::Killed, Fault::Frozen, Fault::Restarted];
    let mut parts: Vec<_> = SERVICES.into_iter().flat_map(|name| all.map(|fault| (name, fault))).collect();
    if seconds.is_none() {
        parts = vec![("processor", Fault::Killed), ("ingest", Fault::Frozen)];
    }
    let mut services = Services::start(&nats);
    let (http, heard) = (Http::new(), listen(&nats).await);
    let mut accepted = BTreeSet::new();
    if seconds.is_some() {
        parts.push(("nats", Fault::Frozen));
    }
    println!(
        "| what happens | accepted | refused | no answer | slowest answer | back after |\n|---|---|---|---|---|---|"
    );
    for (name, fault) in parts {
        let to = services.gateway();
        let (seen, back) = (Shared::default(), Mutex::new(Duration::ZERO));
        let before = counted(&http, to).await;
        let broken = async {
            tokio::time::sleep(time / 2).await;
            if name == "nats" {
                nats.signal("-STOP");
                tokio::time::sleep(NATS_OUTAGE).await;
                nats.signal("-CONT");
            } else {
                services.inject(name, fault, time).await;
            }
            let over = Instant::now();
            seen.lock().streak = 0;
            until("its return", async || seen.lock().streak >= rate / 4).await;
            *back.lock() = over.elapsed();
        };
        let seen = load(to, rate, &seen, broken).await;
        let refused: u32 = seen.by_status.iter().filter(|(status, _)| **status != 200).map(|(_, n)| n).sum();
        println!(
            "| {name} {} | {} | {refused} | {} | {:.1} s | {:.1} s |",
            format!("{fault:?}").to_lowercase(),
            seen.accepted.len(),
            seen.unanswered,
            seen.slowest.as_secs_f64(),
            back.lock().as_secs_f64()
        );
        if name != "api-gateway" {
            let after = counted(&http, to).await;
            if seconds.is_some() {
                assert!(
                    seen.slowest <= SLOWEST_ANSWER,
                    "{name} {fault:?}: an answer took {:?}",
                    seen.slowest
                );
            }
            assert_eq!(seen.unanswered, 0, "{name} {fault:?}: the gateway was there all the time");
            for (status, count) in seen.by_status {
                assert_eq!(
                    after[&status] - before[&status],
                    count,
                    "{name} {fault:?}: answers with {status}"
                );
            }
        }
        accepted.extend(seen.accepted);
    }
    let stats = || http.json(services.running["processor"].address(), "/stats");
    until("an empty queue", async || stats().await["queue"]["CurrentSize"] == 0).await;
    until("NATS has every accepted message", async || {
        let lost = accepted.difference(&heard.lock()).count();
        if lost == 0 { Ok(()) } else { Err(format!("{lost} of {} are lost", accepted.len())) }
    })
    .await;
}
