//! `--metrics`, as a scraper of our own and a real Prometheus see it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use queuebench_testcontainers::Port;
use queuebench_waiting::{DEADLINE, block_until};
use rustix::process::Signal;
use serde_json::Value;

use crate::{
    COMPARE, QUICK, assert_exit, assert_fails, finish, queuebench, record, signal, start, text, with_profile,
    words,
};

pub(super) const FLAG: &str = "--metrics 127.0.0.1:0";
/// What grows while a queue has load.
pub(super) const OF_A_QUEUE: [&str; 3] =
    ["offered_messages_total", "response_seconds_count", "end_to_end_seconds_count"];

/// The values of one scrape, by name and labels.
pub(super) type Scrape = BTreeMap<String, f64>;

/// Reads standard error up to the address, and no further.
pub(super) fn address_of(run: &mut Child) -> String {
    let mut said = String::new();
    let mut lines = BufReader::with_capacity(1, run.stderr.as_mut().expect("it is piped"));
    while !said.ends_with("/metrics\n") {
        assert!(lines.read_line(&mut said).expect("it is text") > 0, "{said}");
    }
    said.rsplit("http://").next().expect("a part").trim_end_matches("/metrics\n").to_owned()
}

/// The whole response; `None` once nothing listens.
fn request(address: &str, line: &str) -> Option<String> {
    let mut socket = TcpStream::connect(address).ok()?;
    socket.set_read_timeout(Some(DEADLINE)).expect("not zero");
    write!(socket, "{line} HTTP/1.1\r\nHost: test\r\n\r\n").ok()?;
    let mut response = String::new();
    socket.read_to_string(&mut response).ok().filter(|length| *length > 0).map(|_| response)
}

fn exposition(address: &str) -> Option<String> {
    Some(request(address, "GET /metrics")?.split_once("\r\n\r\n").expect("a body").1.to_owned())
}

fn scrape(address: &str) -> Option<Scrape> {
    let body = exposition(address)?;
    let samples = body.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
    Some(samples.map(|(name, value)| (name.to_owned(), value.parse().expect("a number"))).collect())
}

/// Scrapes until the run ends, and checks that no counter goes back. Returns the last scrape.
pub(super) fn scrape_until_end(mut run: Child) -> (Output, Scrape) {
    let address = address_of(&mut run);
    let ending = std::thread::spawn(|| finish(run));
    let mut last = Scrape::new();
    block_until("the run stops serving its metrics", || {
        let Some(scrape) = scrape(&address) else { return true };
        for (name, before) in last.iter().filter(|(name, _)| !name.contains("backlog")) {
            assert!(scrape[name] >= *before, "{name} went back from {before} to {}", scrape[name]);
        }
        last = scrape;
        false
    });
    (ending.join().expect("the run ends"), last)
}

/// Waits until the metrics with these `names` are above 0 in the phase `steady`, which also has a backlog.
pub(super) fn await_growth(address: &str, subject: &str, names: &[&str]) {
    let full_name = |name: &str| format!("queuebench_{name}{{subject=\"{subject}\",phase=\"steady\"}}");
    block_until(&format!("{names:?} grow"), || {
        let scrape = scrape(address).expect("the run goes on");
        let have_grown = names.iter().all(|name| scrape.get(&full_name(name)) > Some(&0.0));
        if have_grown && scrape.contains_key(&full_name("backlog_messages")) { Ok(()) } else { Err(scrape) }
    });
}

pub(super) fn interrupt(run: Child) {
    signal(run.id(), Signal::INT);
    assert_exit(&finish(run), 130);
}

/// What the metrics of the first subject must be after the trials of these records.
fn of_records(records: &[Value]) -> Scrape {
    let mut sums = Scrape::new();
    for subject in records.iter().map(|record| &record["subjects"][0]) {
        let trials = subject["trials"].as_array().expect("a list");
        for phase in trials.iter().flat_map(|trial| trial["phases"].as_array().expect("a list")) {
            let labels = format!("subject={},phase={}", subject["name"], phase["name"]);
            let count = |pointer: &str| phase.pointer(pointer).and_then(Value::as_f64).unwrap_or(0.0);
            let mut add = |name: &str, label: &str, value: f64| {
                *sums.entry(format!("queuebench_{name}{{{labels}{label}}}")).or_default() += value;
            };
            add("offered_messages_total", "", count("/schedule_lag_us/count") + count("/unsent"));
            add("acknowledged_messages_total", "", count("/response_us/count"));
            add("response_seconds_count", "", count("/response_us/count"));
            add("failed_messages_total", ",outcome=\"rejected\"", count("/errors"));
            if let delivered @ 1.0.. = count("/end_to_end_us/count") {
                add("delivered_messages_total", "", delivered);
                add("end_to_end_seconds_count", "", delivered);
            }
        }
    }
    sums
}

/// The last scrape has the counts of the records, and no backlog.
#[track_caller]
pub(super) fn assert_sums_up(last: &Scrape, records: &[Value]) {
    for (name, sum) in of_records(records) {
        assert_eq!(last.get(&name), Some(&sum), "{name}");
    }
    assert!(!last.keys().any(|name| name.contains("backlog_messages")), "{last:?}");
}

fn begin(dir: &Path, flags: &str) -> Child {
    start(dir, &[&COMPARE[..], &words(FLAG), &words(flags)].concat())
}

#[test]
fn the_counters_of_a_sweep_end_at_the_sums_of_its_records() {
    // Nobody reads from the closed phase on. A stall can leave that one without a message, but the smaller queue rejects
    // most of the next at any speed.
    let dir = with_profile(&format!(
        "{QUICK}consumers = 'paused'\n\
         [[phase]]\nname = 'fill'\nmodel = 'open'\nrate = '1k/s'\nduration = '100ms'\nconsumers = 'paused'\n\
         [subjects.memory]\nfull = 'reject'"
    ));
    let (run, last) = scrape_until_end(begin(dir.path(), "--trials 1 --sweep capacity=10,5000"));
    assert_exit(&run, 0);
    let point = |number| {
        let path = dir.path().join(format!("reports/runs/latest/points/{number}/result.json"));
        serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
    };
    assert_sums_up(&last, &[point(1), point(2)]);
    assert!(
        last[r#"queuebench_failed_messages_total{subject="memory",phase="fill",outcome="rejected"}"#] > 0.0
    );
}

#[test]
fn rejections_and_the_backlog_of_a_full_queue_show_while_it_is_full() {
    let dir = with_profile(
        "name = 'full'\ntrials = 1\nworkload.payload = '128B'\n\
         window = '100ms'\nsubjects.memory = { capacity = 50, full = 'reject' }\n\
         phase = [{ name = 'fill', model = 'open', rate = '500/s', duration = '1h', consumers = 'paused' }]",
    );
    let mut run = begin(dir.path(), "");
    let address = address_of(&mut run);
    let labels = r#"subject="memory",phase="fill""#;
    let rejected = format!(r#"queuebench_failed_messages_total{{{labels},outcome="rejected"}}"#);
    let backlog = format!("queuebench_backlog_messages{{{labels}}}");
    block_until("the full queue shows", || {
        let scrape = scrape(&address).unwrap();
        if scrape.get(&backlog) == Some(&50.0) && scrape[&rejected] > 0.0 { Ok(()) } else { Err(scrape) }
    });
    interrupt(run);
}

#[test]
fn an_address_that_cannot_be_used_is_refused_before_anything_starts() {
    let dir = with_profile(QUICK);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    for (address, wanted) in [(&*taken, "--metrics: cannot listen on"), (":9464", "want HOST:PORT")] {
        assert_fails(&queuebench(dir.path(), &[&COMPARE[..], &["--metrics", address]].concat()), 2, wanted);
    }
    assert!(!dir.path().join("reports").exists());
}

struct Prometheus {
    process: Child,
    port: Port,
}

impl Prometheus {
    fn start(dir: &Path, target: &str) -> Self {
        let job = format!(
            "{{ job_name: queuebench, scrape_interval: 500ms, static_configs: [{{ targets: ['{target}'] }}] }}"
        );
        fs::write(dir.join("prometheus.yml"), format!("scrape_configs: [{job}]")).expect("it is written");
        let port = Port::free().expect("a port");
        let address = format!("127.0.0.1:{}", port.number());
        let mut command = Command::new("prometheus");
        command.args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            "--web.listen-address",
            &address,
        ]);
        Self {
            process: command.current_dir(dir).stderr(Stdio::null()).spawn().expect("Prometheus starts"),
            port,
        }
    }

    fn ask(&self, query: &str) -> Option<f64> {
        let server = format!("http://127.0.0.1:{}", self.port.number());
        let mut promtool = Command::new("promtool");
        let answer =
            promtool.args(["query", "instant", "--format=json", &server, query]).output().expect("it starts");
        serde_json::from_slice::<Value>(&answer.stdout).ok()?[0]["value"][1].as_str()?.parse().ok()
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

#[test]
#[ignore = "needs Prometheus"]
fn prometheus_gets_the_last_counts_and_the_p95() {
    let dir = with_profile(&QUICK.replace("300ms", "1s"));
    // The kernel may give a port that it chose to another test, while Prometheus starts.
    let port = Port::free().unwrap();
    let address = format!("127.0.0.1:{}", port.number());
    let prometheus = Prometheus::start(dir.path(), &address);
    block_until("Prometheus scrapes", || prometheus.ask("up").is_some());
    let flags = ["--trials", "1", "--metrics", &address];
    assert_exit(&queuebench(dir.path(), &[&COMPARE[..], &flags].concat()), 0);

    let record = record(dir.path());
    for (name, sum) in of_records(std::slice::from_ref(&record)) {
        let query = format!("last_over_time({name}[5m])");
        block_until(&format!("{name} is {sum}"), || prometheus.ask(&query) == Some(sum));
    }
    for phase in record["subjects"][0]["trials"][0]["phases"].as_array().unwrap() {
        for kind in ["response", "end_to_end"] {
            let buckets = format!("queuebench_{kind}_seconds_bucket{{phase={}}}", phase["name"]);
            let theirs =
                prometheus.ask(&format!("histogram_quantile(0.95, last_over_time({buckets}[5m]))")).unwrap();
            let ours = phase[format!("{kind}_us")]["p95"].as_f64().unwrap() / 1e6;
            // The lowest bucket begins at 0, and no other ends above 5/3 of its beginning.
            let ratio = theirs.max(1e-5) / ours.max(1e-5);
            assert!((0.6..=5.0 / 3.0).contains(&ratio), "{buckets}: {theirs} and {ours}");
        }
    }
}

#[test]
#[ignore = "needs Prometheus"]
fn promtool_accepts_the_metrics_of_a_subject_with_quotes_in_its_name() {
    let dir =
        with_profile(&format!("{}[subjects.'a \"b\" \\']\nbackend = 'memory'", QUICK.replace("300ms", "1h")));
    let mut run = start(dir.path(), &words(&format!("run quick.toml --trials 1 {FLAG}")));
    let address = address_of(&mut run);
    // So many hold all connections, until the server closes them.
    let idle = Vec::from_iter((0..32).map(|_| TcpStream::connect(&address).unwrap()));
    assert!(request(&address, "GET /").unwrap().starts_with("HTTP/1.1 404"));
    assert_eq!((&idle[0]).read(&mut [0]).unwrap(), 0);
    let mut body = String::new();
    block_until("the load runs", || {
        body = exposition(&address).unwrap();
        body.contains(r#"backlog_messages{subject="a \"b\" \\","#)
    });
    interrupt(run);
    fs::write(dir.path().join("metrics"), body).unwrap();
    let file = fs::File::open(dir.path().join("metrics")).unwrap();
    let checked = Command::new("promtool").args(["check", "metrics"]).stdin(file).output().unwrap();
    assert_exit(&checked, 0);
    assert_eq!(text(&checked.stderr), "");
}

#[test]
#[ignore = "needs a store"]
fn a_store_has_requests_and_no_deliveries() {
    let dir = with_profile("");
    let load = "compare kv --backends kv --via native --replicas 1 --rate 100/s --trials 1";
    let begin = |duration| start(dir.path(), &words(&format!("{load} --duration {duration} {FLAG}")));
    let mut endless = begin("1h");
    await_growth(&address_of(&mut endless), "kv", &["offered_messages_total", "response_seconds_count"]);
    interrupt(endless);

    let (run, last) = scrape_until_end(begin("200ms"));
    assert_exit(&run, 0);
    assert_sums_up(&last, &[record(dir.path())]);
    assert!(!last.keys().any(|name| name.contains("delivered")));
}
