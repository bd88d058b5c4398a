//! Idle servers behind a relay. Each keeps up, or the answer names the bound of ours that held it back.

use std::io::{BufRead as _, BufReader};
use std::process::Child;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::{queuebench, record, signal, start, text, with_profile, words};

mod java;
pub(super) mod relay;

use relay::Relay;

const NEAR_MS: u32 = 20;
const FAR_MS: u32 = 250;
const CLIENTS: [&str; 2] = ["tuned", "stock"];

/// A server that `queuebench up` runs.
struct Idle {
    name: &'static str,
    /// As `up` prints it.
    address: String,
    port: u16,
    process: Child,
    _dir: TempDir,
}

impl Idle {
    fn start(name: &'static str) -> Self {
        let dir = data_dir();
        let flags = if is_store(name) { "--nodes 1" } else { "" };
        let mut process = start(dir.path(), &words(&format!("up {name} --via native --data-dir . {flags}")));
        let mut line = String::new();
        BufReader::new(process.stdout.as_mut().expect("it is piped")).read_line(&mut line).expect("a line");
        let address = line.trim().rsplit(' ').next().unwrap_or_default().to_owned();
        let port = address.rsplit(':').next().and_then(|rest| rest.split('/').next()?.parse().ok());
        let Some(port) = port else {
            panic!("{name} did not start: {}", text(&process.wait_with_output().expect("it ends").stderr));
        };
        Self { name, address, port, process, _dir: dir }
    }
}

impl Drop for Idle {
    fn drop(&mut self) {
        signal(self.process.id(), Signal::INT);
        let _ = self.process.wait();
    }
}

/// In memory if there is room, because a server that waits for a busy disk is not idle.
fn data_dir() -> TempDir {
    const MEMORY: &str = "/dev/shm";
    let has_room = rustix::fs::statvfs(MEMORY).is_ok_and(|space| space.f_bavail * space.f_frsize > 4 << 30);
    if has_room { tempfile::tempdir_in(MEMORY) } else { tempfile::tempdir() }.expect("a temporary directory")
}

fn is_store(name: &str) -> bool {
    matches!(name, "kv" | "etcd")
}

#[derive(Clone, Copy, Debug)]
struct Case {
    backend: &'static str,
    client: &'static str,
    partitions: u32,
    round_trip_ms: u32,
    rate: u32,
    in_flight: u32,
    /// The setting that the answer must name; `None` if the server must keep up.
    bound: Option<&'static str>,
}

impl Case {
    fn new(backend: &'static str, client: &'static str, partitions: u32, round_trip_ms: u32) -> Self {
        let case =
            Self { backend, client, partitions, round_trip_ms, rate: 100, in_flight: 20_000, bound: None };
        match (backend, client, round_trip_ms) {
            // Four connections insert 16 rows a second. A lower rate leaves less to drain.
            ("postgres", "stock", FAR_MS) => Self { rate: 20, bound: Some("pool_size"), ..case },
            ("postgres", "stock", _) => Self { rate: 20, ..case },
            _ => case,
        }
    }

    fn profile(&self) -> String {
        let Self { backend, client, partitions, rate, in_flight, .. } = self;
        let operation = if is_store(backend) { ", operation = 'put'" } else { "" };
        let load = format!("model = 'open', rate = '{rate}/s', in_flight = {in_flight}{operation}");
        let settings = match *backend {
            "postgres" => format!("client = '{client}'\npartitions = {partitions}"),
            "composite" | "kv" | "etcd" => String::new(),
            _ => format!("client = '{client}'"),
        };
        // In the first phase, clients open their connections and consumers find their place.
        format!(
            "name = 'far'\ntrials = 1\nwarm_up = '0s'\nworkload = {{ payload = '256B', partitions = {partitions} }}\n\
             phase = [{{ name = 'first', duration = '2s', measured = false, {load} }}, \
                      {{ name = 'steady', duration = '4s', {load} }}]\n\
             [subjects.{backend}]\n{settings}"
        )
    }

    fn run(self, servers: &[Idle]) -> Row {
        let dir = with_profile(&self.profile());
        let mut line = "run quick.toml".to_owned();
        let mut relays = Vec::new();
        for server in servers {
            let relay = Relay::to(server.port, Duration::from_millis(self.round_trip_ms.into()));
            let address =
                server.address.replace(&format!(".1:{}", server.port), &format!(".1:{}", relay.port));
            line.push_str(&format!(" --at {}={address}", server.name));
            relays.push(relay);
        }
        let run = queuebench(dir.path(), &words(&line));
        let answer = text(&run.stdout);
        assert!(run.status.success(), "{self:?}: {answer}{}", text(&run.stderr));
        let summary = queuebench(dir.path(), &words("report reports/runs/latest --format json"));
        let summary: Value = serde_json::from_slice(&summary.stdout).expect("nothing but JSON");
        Row {
            case: self,
            answer: words(&answer).join(" "),
            kept_up: summary["conclusion"]["subjects"][0]["phases"]["steady"]["kept_up"].clone(),
            phase: record(dir.path())["subjects"][0]["trials"][0]["phases"][1].take(),
        }
    }
}

struct Row {
    case: Case,
    answer: String,
    kept_up: Value,
    phase: Value,
}

impl Row {
    fn ms(&self, latency: &str, figure: &str) -> f64 {
        self.phase[latency][figure].as_f64().expect("a latency") / 1e3
    }

    /// What is wrong with the answer, if anything.
    fn flaw(&self) -> Option<&'static str> {
        let Self { case, answer, kept_up, phase } = self;
        let kind = &phase["extra"]["bottleneck"]["kind"];
        let round_trips = |figure| self.ms("service_us", figure) / f64::from(case.round_trip_ms);
        if round_trips("min") < 1.0 {
            return Some("the client passed the relay by");
        }
        if kept_up == "no" || answer.contains("fell behind") {
            return Some("the server is blamed");
        }
        match case.bound {
            Some(setting) if answer.contains(&format!("Raise `{setting}`")) => None,
            Some(_) => Some("our bound is not named"),
            None if kept_up != "yes" || kind == "bound" || kind == "requests" => {
                Some("the server is not cleared")
            }
            // A message waits for one batch at most, and then takes its own round trip. Partitions that took turns needed six.
            None if case.round_trip_ms == FAR_MS && round_trips("p50") >= 3.0 => Some("too many round trips"),
            None => None,
        }
    }

    fn check(&self) {
        assert_eq!(self.flaw(), None, "{:?}: {}", self.case, self.answer);
    }

    fn line(&self) -> String {
        let Case { backend, client, partitions, round_trip_ms, rate, .. } = self.case;
        let verdict = match self.phase["extra"]["bottleneck"]["setting"].as_str() {
            Some(setting) => format!("our `{setting}`"),
            None => self.kept_up.as_str().unwrap_or_default().to_owned(),
        };
        let [publish, end_to_end] = ["response_us", "end_to_end_us"].map(|latency| self.ms(latency, "p95"));
        format!(
            "| {backend} | {client} | {partitions} | {round_trip_ms} | {rate} | {publish:.0} | {end_to_end:.0} | {verdict} |"
        )
    }
}

/// The cases mostly wait, so they run side by side. Their servers are up by then, since one that starts takes both cores.
fn run_all(cases: &[(Case, &[Idle])]) -> Vec<Row> {
    thread::scope(|scope| {
        let running: Vec<_> = cases.iter().map(|(case, servers)| scope.spawn(|| case.run(servers))).collect();
        running.into_iter().map(|case| case.join().expect("the case runs")).collect()
    })
}

#[test]
#[ignore = "needs NATS, PostgreSQL and a calm machine"]
fn timed_a_distant_server_keeps_up_or_our_bound_is_named() {
    let far = |backend, client| Case::new(backend, client, 1, FAR_MS);
    let cases = [
        far("nats", "tuned"),
        far("postgres", "stock"),
        Case { in_flight: 20, bound: Some("in_flight"), ..far("kv", "tuned") },
    ];
    let servers = cases.map(|case| [Idle::start(case.backend)]);
    let cases: Vec<_> = cases.into_iter().zip(servers.iter().map(|server| &server[..])).collect();
    for row in run_all(&cases) {
        row.check();
    }
}

#[test]
#[ignore = "needs every server, a calm machine, and minutes"]
fn long_check_every_backend_at_a_distance() {
    println!(
        "| subject | client | partitions | round trip, ms | messages/s | publish p95, ms | end to end | kept up |"
    );
    let mut rows = Vec::new();
    for backend in ["kafka", "composite", "nats", "postgres", "rabbitmq", "redis", "etcd", "kv"] {
        let names = if backend == "composite" { vec!["nats", "kafka"] } else { vec![backend] };
        let servers: Vec<Idle> = names.into_iter().map(Idle::start).collect();
        // The other backends have no partitions, or only one client.
        let partitions =
            if matches!(backend, "kafka" | "composite" | "postgres") { &[1, 48][..] } else { &[1] };
        let clients = if is_store(backend) || backend == "composite" { &CLIENTS[..1] } else { &CLIENTS };
        for &count in partitions {
            let mut cases = Vec::new();
            for round_trip_ms in [NEAR_MS, FAR_MS] {
                for client in clients {
                    cases.push((Case::new(backend, client, count, round_trip_ms), &servers[..]));
                }
            }
            for row in run_all(&cases) {
                println!("{}", row.line());
                rows.push(row);
            }
        }
    }
    rows.iter().for_each(Row::check);
}
