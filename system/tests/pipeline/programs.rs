//! The programs as a deployment starts them.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::{Command, ExitStatus, Stdio};

use queuebench_waiting::in_time;
use tempfile::NamedTempFile;

use crate::client::{Http, nowhere};
use crate::common::ChildProcess;

const PROGRAMS: [(&str, &str); 4] = [
    ("api-gateway", env!("CARGO_BIN_EXE_api-gateway")),
    ("ingest", env!("CARGO_BIN_EXE_ingest")),
    ("processor", env!("CARGO_BIN_EXE_processor")),
    ("grpc-server", env!("CARGO_BIN_EXE_grpc-server")),
];

pub(crate) fn command(name: &str) -> Command {
    let path = PROGRAMS.iter().find(|(known, _)| *known == name).expect("a program").1;
    on_loopback(Command::new(path))
}

/// Its upstreams are nowhere until a test names them, since their default ports may be somebody else's.
fn on_loopback(mut command: Command) -> Command {
    command.env("BIND_HOST", "127.0.0.1").env("INGEST_URL", nowhere()).env("PROCESSOR_URL", nowhere());
    command.stdout(Stdio::piped()).stderr(Stdio::null());
    command
}

/// Asserts that the program exits with 1, and returns its error output, which must include `reason`.
pub(crate) fn assert_start_fails(name: &str, environment: &[(&str, &str)], reason: &str) -> String {
    let output = command(name).envs(environment.iter().copied()).stderr(Stdio::piped()).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains(reason), "{text}");
    text
}

/// The same program with a soft limit on open files, as most systems set one.
fn command_with_open_files(name: &str, limit: u32) -> Command {
    let program = command(name);
    let mut command = Command::new("sh");
    command.args(["-c", &format!("ulimit -Sn {limit} && exec \"$0\" \"$@\"")]).arg(program.get_program());
    on_loopback(command)
}

/// A running program; killed when the test ends.
pub(crate) struct Running {
    child: ChildProcess,
    address: SocketAddr,
    tls_address: Option<SocketAddr>,
    stderr: NamedTempFile,
}

impl Drop for Running {
    fn drop(&mut self) {
        crate::common::show_log_if_panicking(self.stderr.path());
    }
}

impl Running {
    pub(crate) fn program(name: &str, environment: &[(&str, &str)]) -> Self {
        Self::start(command(name).envs(environment.iter().copied()))
    }

    /// Returns once the program has printed its address.
    pub(crate) fn start(command: &mut Command) -> Self {
        let stderr = NamedTempFile::new().unwrap();
        let mut child = ChildProcess::spawn(command.stderr(stderr.reopen().unwrap()));
        let mut line = String::new();
        BufReader::new(child.0.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let of = |scheme| line.split_whitespace().find_map(|word| word.strip_prefix(scheme)?.parse().ok());
        let address = of("http://").unwrap_or_else(|| panic!("{line:?}"));
        Self { child, address, tls_address: of("https://"), stderr }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// The gateway's TLS address, if it has one.
    pub(crate) fn tls_address(&self) -> Option<SocketAddr> {
        self.tls_address
    }

    /// What the program has logged so far.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.stderr).unwrap()
    }

    pub(crate) fn resident_bytes(&self) -> u64 {
        queuebench_os::process::by_pid(self.child.0.id().cast_signed()).unwrap().resident_bytes
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(crate) fn signal(&self, name: &str) {
        self.child.signal(name);
    }

    pub(crate) async fn ended(&mut self) -> ExitStatus {
        self.child.ended().await
    }

    /// Sends SIGTERM and asserts a clean exit.
    pub(crate) async fn stop(&mut self) {
        self.signal("-TERM");
        assert_eq!(self.ended().await.code(), Some(0));
    }
}

#[test]
fn help_lists_the_environment_and_exits_0() {
    for (name, variable) in [
        ("api-gateway", "API_PORT"),
        ("ingest", "INGEST_PORT"),
        ("processor", "COMPOSITE_STRATEGY"),
        ("grpc-server", "GRPC_ADDR"),
    ] {
        let output = command(name).arg("--help").output().unwrap();
        assert_eq!(output.status.code(), Some(0), "{name}");
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.contains(variable) && text.contains("--config"), "{text}");
    }
}

#[test]
fn settings_that_cannot_work_exit_1_with_the_reason() {
    for (queue_type, variable, value) in [
        ("rabbit", "QUEUE_TYPE", "rabbit"),
        ("memory", "PROCESSOR_WORKERS", "0"),
        ("composite", "COMPOSITE_STRATEGY", "best"),
        ("composite", "COMPOSITE_PROVIDERS", "memory, rabbit"),
    ] {
        let text =
            assert_start_fails("processor", &[("QUEUE_TYPE", queue_type), (variable, value)], variable);
        assert!(text.contains(value), "{text}");
    }
    for (name, variable) in [
        ("api-gateway", "INGEST_URL"),
        ("ingest", "PROCESSOR_URL"),
        ("grpc-server", "PROCESSOR_URL"),
        ("processor", "OTEL_EXPORTER_OTLP_ENDPOINT"),
    ] {
        let reason = format!("{variable} is https://b: an http:// URL");
        assert_start_fails(name, &[(variable, "https://b")], &reason);
    }
    assert_eq!(command("ingest").arg("--no-such-flag").status().unwrap().code(), Some(2));
}

#[tokio::test]
async fn an_empty_variable_is_an_unset_one() {
    let mut command = command("ingest");
    command.env("INGEST_PORT", "0");
    for name in ["SERVICE_THREADS", "SHUTDOWN_DEADLINE_S", "MAX_BODY_BYTES", "OTEL_EXPORTER_OTLP_ENDPOINT"] {
        command.env(name, "");
    }
    command.env("RUST_LOG", "").env("LOG_FORMAT", "");
    let mut ingest = Running::start(&mut command);
    ingest.stop().await;
    let log = ingest.log();
    assert!(log.contains("INFO") && log.contains("deadline=5s"), "{log}");
}

#[tokio::test]
async fn the_soft_limit_on_open_files_does_not_bound_the_connections() {
    const LIMIT: u32 = 64;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("patient.toml");
    // None of the connections may end before the last one is there.
    std::fs::write(&path, "[ingest.server]\nheader_timeout_ms = 600000\n").unwrap();
    let mut command = command_with_open_files("ingest", LIMIT);
    command.env("INGEST_PORT", "0").arg("--config").arg(path);
    let ingest = Running::start(&mut command);
    let mut open = Vec::new();
    for _ in 0..LIMIT * 2 {
        open.push(tokio::net::TcpStream::connect(ingest.address()).await.unwrap());
    }
    let http = Http::new();
    let answer = in_time("it still accepts connections", http.get(ingest.address(), "/health")).await;
    assert_eq!(answer.status, 200);
    let connections = http.metric(ingest.address(), r#"http_connections{tls="false"}"#).await;
    assert!(connections > Some(f64::from(LIMIT * 2)), "{connections:?}");
}

#[tokio::test]
async fn a_program_that_waits_for_its_broker_ends_when_asked() {
    for (queue_type, variable, scheme) in [("nats", "NATS_URL", "nats://"), ("kafka", "KAFKA_BROKERS", "")] {
        // Accepts a connection and never responds.
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("{scheme}{}", silent.local_addr().unwrap());
        let mut command = command("processor");
        command.env("PROCESSOR_PORT", "0").env("QUEUE_TYPE", queue_type).env(variable, address);
        let mut waiting = ChildProcess::spawn(&mut command);
        let _connection = in_time("it connects", silent.accept()).await.unwrap();
        waiting.signal("-TERM");
        let ended = waiting.ended().await;
        assert!(ended.success(), "{queue_type}: {ended}");
    }
}

#[tokio::test]
async fn three_programs_serve_and_end_on_either_signal() {
    let http = Http::new();
    let mut processor = Running::start(
        command("processor")
            .env("PROCESSOR_PORT", "0")
            .env("QUEUE_SIZE", "50000")
            // A composite without a broker; the tests with real brokers cover the others.
            .env("QUEUE_TYPE", "composite")
            .env("COMPOSITE_PROVIDERS", "memory, memory"),
    );
    let to_processor = ("PROCESSOR_URL", &*processor.url());
    let mut ingest = Running::program("ingest", &[("INGEST_PORT", "0"), to_processor]);
    // With a metrics port too, the first printed address must still be the public one.
    let environment = [("API_PORT", "0"), ("METRICS_PORT", "0"), ("INGEST_URL", &ingest.url()), to_processor];
    let mut gateway = Running::program("api-gateway", &environment);
    // The steps of the integration test: ten messages, ten answers, ten processed.
    for index in 0..10 {
        let body = format!(r#"{{"source":"test-{index}","data":"x","metadata":{{"seq":"{index}"}}}}"#);
        assert_eq!(http.post(gateway.address, "/api/v1/ingest", &body).await.status, 200);
    }
    http.until_processed(processor.address, 10).await;
    let status = http.json(gateway.address, "/api/v1/status").await;
    assert_eq!(status["ingest"]["stats"]["TotalSent"], 10);
    gateway.stop().await;
    ingest.signal("-INT");
    assert_eq!(ingest.ended().await.code(), Some(0));
    processor.stop().await;
}
