//! A NATS server on loopback that the program under test did not start.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use queuebench_testcontainers::{Running, Server, StartOptions, Via};
use queuebench_waiting::DEADLINE;
use serde_json::Value;
use tokio::runtime::Runtime;

pub(super) struct Nats {
    server: Running,
    _runtime: Runtime,
}

impl Nats {
    pub(super) fn start() -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let options = StartOptions { via: Via::Native, ..StartOptions::default() };
        let server = runtime.block_on(queuebench_testcontainers::start(Server::Nats, options));
        Self { server: server.expect("the server starts"), _runtime: runtime }
    }

    pub(super) fn at(&self) -> String {
        format!("--at nats={}", self.server.address())
    }

    pub(super) fn streams(&self) -> Streams {
        let url = self.server.monitoring_url().expect("our own server has one");
        let mut socket = TcpStream::connect(url.trim_start_matches("http://")).expect("it listens");
        socket.set_read_timeout(Some(DEADLINE)).expect("not zero");
        write!(socket, "GET /{} HTTP/1.0\r\n\r\n", Streams::PATH).expect("it reads");
        let mut answer = String::new();
        socket.read_to_string(&mut answer).expect("it answers");
        Streams::parse(answer.split_once("\r\n\r\n").expect("a body").1)
    }
}

/// What a server's monitoring says of its streams.
pub(super) struct Streams(Value);

impl Streams {
    pub(super) const PATH: &str = "jsz?streams=true";

    pub(super) fn parse(json: &str) -> Self {
        Self(serde_json::from_str(json).expect("nothing but JSON"))
    }

    pub(super) fn are_gone(&self) -> bool {
        self.0["streams"] == 0
    }

    /// The name of the first.
    pub(super) fn name(&self) -> &Value {
        &self.0["account_details"][0]["stream_detail"][0]["name"]
    }

    pub(super) fn have_load(&self) -> bool {
        self.0["account_details"][0]["stream_detail"][0]["state"]["last_seq"].as_u64() > Some(50)
    }
}

/// A profile of one trial at 400 messages a second.
pub(super) fn light_load(duration: &str) -> String {
    format!(
        "name = 'light'\ntrials = 1\ndrain_deadline = '20s'\nworkload.payload = '128B'\n\
         phase = [{{ name = 'steady', model = 'open', rate = '400/s', duration = '{duration}' }}]\n"
    )
}

/// The only phase of a subject's first trial, in which every one of `messages` arrived.
#[track_caller]
pub(super) fn complete_phase(subject: &Value, messages: u64) -> &Value {
    let delivery = &subject["trials"][0]["delivery"];
    let counts = ["acknowledged", "received", "lost", "stray"].map(|key| delivery[key].as_u64());
    assert_eq!(counts, [messages, messages, 0, 0].map(Some), "{delivery}");
    &subject["trials"][0]["phases"][0]
}

pub(super) fn has_warning(record: &Value, part: &str) -> bool {
    record["warnings"].to_string().contains(part)
}
