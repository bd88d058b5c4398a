//! Attacks that go on while a healthy client is served by the real programs: its p99 stays within twice what it was,
//! each attacker is refused or cut off, and memory stays flat.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use queuebench_waiting::until;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::client::{Client, Http, raw_post, read_to_end, send_raw};
use crate::floods::flood;
use crate::hostile::{endless_body, oversized_heads};
use crate::programs::{Running, command};
use crate::tls::Identity;

/// Extra p99 allowed for a busy two-core machine and unoptimised programs, on top of the promised factor
/// of two.
const NOISE: Duration = Duration::from_millis(20);
/// Other load on the machine spoils one measurement; a server that blocks clients spoils all of them.
const TRIES: usize = 5;
/// Requests of one measurement.
const HEALTHY: usize = 100;
/// Minimum number of hostile requests per attack.
const HOSTILE: usize = 60;
/// Pause between an attacker's requests, so that the test measures blocking and not CPU capacity.
const PAUSE: Duration = Duration::from_millis(20);
/// How long an attacker waits for an answer before it leaves.
const ATTACKER_TIMEOUT: Duration = Duration::from_millis(300);

enum Attack {
    /// These bytes, one after the other, each on a connection of its own.
    Requests(Vec<Vec<u8>>),
    /// Request heads that never end.
    SlowHeads,
    /// Streams of HTTP/2 that are reset as soon as they are open.
    Resets,
}

struct Edge {
    plain: SocketAddr,
    tls: SocketAddr,
    identity: Identity,
}

/// Totals over all attackers.
#[derive(Default)]
struct Progress {
    begun: AtomicUsize,
    /// Refused, cut off or left without an answer.
    ended: AtomicUsize,
}

impl Progress {
    async fn reaches(&self, what: &str, counter: impl Fn(&Self) -> &AtomicUsize, count: usize) {
        until(what, async || counter(self).load(Ordering::Relaxed) >= count).await;
    }
}

/// One attacker, until it is stopped.
async fn attacker(edge: Arc<Edge>, attack: Arc<Attack>, progress: Arc<Progress>) {
    for round in 0..usize::MAX {
        let begun = || progress.begun.fetch_add(1, Ordering::Relaxed);
        match &*attack {
            Attack::Requests(kinds) => {
                begun();
                let mut stream = send_raw(edge.plain, &kinds[round % kinds.len()]).await;
                let _ = tokio::time::timeout(ATTACKER_TIMEOUT, read_to_end(&mut stream)).await;
            }
            Attack::SlowHeads => {
                let mut stream = TcpStream::connect(edge.plain).await.unwrap();
                stream.write_all(b"POST /ingest HTTP/1.1\r\nx-slow: ").await.unwrap();
                begun();
                read_to_end(&mut stream).await;
            }
            Attack::Resets => {
                begun();
                flood(edge.identity.connect(edge.tls, b"h2").await).await;
            }
        }
        progress.ended.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(PAUSE).await;
    }
}

/// Runs `attack` until `meanwhile` is over and every attacker has been dealt with.
async fn under<T>(
    edge: &Arc<Edge>,
    (name, attackers, attack): &(&str, usize, Arc<Attack>),
    meanwhile: impl Future<Output = T>,
) -> T {
    let (progress, mut tasks) = (Arc::new(Progress::default()), JoinSet::new());
    for _ in 0..*attackers {
        tasks.spawn(attacker(Arc::clone(edge), Arc::clone(attack), Arc::clone(&progress)));
    }
    progress.reaches(&format!("the attack by {name}"), |progress| &progress.begun, *attackers).await;
    let result = meanwhile.await;
    let enough = if matches!(**attack, Attack::Resets) { *attackers } else { HOSTILE.max(*attackers) };
    progress.reaches(&format!("an end of {name}"), |progress| &progress.ended, enough).await;
    tasks.shutdown().await;
    result
}

async fn p99(to: SocketAddr) -> Duration {
    // On the attackers' runtime, the healthy client would also wait for their work.
    let measure = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(p99_of_requests(to))
    };
    tokio::task::spawn_blocking(measure).await.unwrap()
}

async fn p99_of_requests(to: SocketAddr) -> Duration {
    let mut client = Client::connect(to).await;
    let mut times = Vec::new();
    for _ in 0..HEALTHY {
        let begun = Instant::now();
        assert_eq!(client.post("/ingest", "{}").await.unwrap().0, 200);
        times.push(begun.elapsed());
    }
    times.sort();
    times[HEALTHY * 99 / 100 - 1]
}

fn post(headers: &str, body: &[u8]) -> Vec<u8> {
    raw_post(&format!("connection: close\r\n{headers}"), body)
}

/// A megabyte of gzip that unpacks to 155 MB.
fn bomb() -> Vec<u8> {
    // A zero, then "repeat the last byte 258 times" over and over; eight of these codes take 13 bytes.
    let begin = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3, 0x63, 0x18];
    let eight = [0x05, 0xa3, 0x60, 0x14, 0x8c, 0x82, 0x51, 0x30, 0x0a, 0x46, 0xc1, 0x28, 0x18];
    post("content-encoding: gzip\r\n", &[&begin[..], &eight.repeat(75_000)].concat())
}

fn attacks() -> Vec<(&'static str, usize, Arc<Attack>)> {
    let declared = format!("POST /ingest HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n", u32::MAX);
    let nested = format!("{{\"data\":{}1{}}}", "[".repeat(100_000), "]".repeat(100_000));
    let nonsense = vec![
        post("", nested.as_bytes()),
        post("", b"{\"data\":"),
        post("", b"{\"data\":\"\xff\xfe\"}"),
        post("", br#"{"source":7,"data":{"a":[]},"metadata":[1,2]}"#),
        b"GET /no/such/path HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n".to_vec(),
    ];
    let requests = |kinds| Arc::new(Attack::Requests(kinds));
    vec![
        ("bodies that are announced too large", 4, requests(vec![declared.into_bytes()])),
        ("bodies without an end", 4, requests(vec![endless_body()])),
        ("heads that are too large", 4, requests(oversized_heads().into())),
        ("bodies that unpack to more", 4, requests(vec![bomb()])),
        ("nonsense", 4, requests(nonsense)),
        ("what is no HTTP", 12, requests(vec![b"\x16\x03\x01 no tls here".to_vec()])),
        ("a thousand slow heads", 1_000, Arc::new(Attack::SlowHeads)),
        ("streams that are reset", 1, Arc::new(Attack::Resets)),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a calm machine"]
async fn timed_a_healthy_client_is_served_as_before_and_memory_stays_flat_under_every_attack() {
    let folder = tempfile::tempdir().unwrap();
    let identity = Identity::make();
    let config = folder.path().join("gateway.toml");
    // Short enough to see slow clients cut off.
    let settings = format!(
        "[gateway]\nserver = {{ header_timeout_ms = 2000 }}\ntls = {{ port = 0, certificates = {:?}, key = {:?} }}\n",
        identity.server.certificates, identity.server.key
    );
    std::fs::write(&config, settings).unwrap();
    let processor = Running::program("processor", &[("PROCESSOR_PORT", "0")]);
    let ingest = Running::program("ingest", &[("INGEST_PORT", "0"), ("PROCESSOR_URL", &processor.url())]);
    let environment = [("API_PORT", "0"), ("INGEST_URL", &ingest.url()), ("PROCESSOR_URL", &processor.url())];
    let gateway = Running::start(command("api-gateway").envs(environment).arg("--config").arg(&config));
    let to = gateway.address();
    let edge = Arc::new(Edge { plain: to, tls: gateway.tls_address().unwrap(), identity });
    let resident =
        || -> u64 { [&gateway, &ingest, &processor].iter().map(|service| service.resident_bytes()).sum() };

    let attacks = attacks();
    // The allocators' caches are full after the first round.
    for attack in &attacks {
        under(&edge, attack, async {}).await;
    }
    let flat = (resident() + (32 << 20)).min(160 << 20);
    let mut calm = p99(to).await;
    for attack in &attacks {
        for tried in 1.. {
            let attacked = under(&edge, attack, p99(to)).await;
            println!("{}: p99 {calm:?} before, {attacked:?} under attack, {} kB", attack.0, resident() >> 10);
            if attacked <= calm * 2 + NOISE {
                break;
            }
            assert!(tried < TRIES, "under {}, {calm:?} became {attacked:?}", attack.0);
            calm = p99(to).await;
        }
        // A slow machine needs time to release the requests still in flight.
        until(attack.0, async || resident() < flat).await;
    }

    let http = Http::new();
    let unmatched = r#"gateway_requests_total{method="GET",endpoint="unmatched",status="404"}"#;
    // One series for all paths, however many of the requests were still answered.
    assert_eq!(http.get(to, "/no/such/path").await.status, 404);
    until("unknown paths are counted", async || http.metric(to, unmatched).await).await;
    let series = http.get(to, "/metrics").await.body;
    assert!(!series.contains("/no/such/path"), "{series}");
}
