//! A real nats-server for one test, on a free loopback port and in a temporary directory.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use queuebench_queue::nats::NatsConfig;
use queuebench_waiting::{DEADLINE, block_until};

use crate::common::{ChildProcess, free_port, show_log_if_panicking};

fn program() -> PathBuf {
    let named = std::env::var_os("QUEUEBENCH_NATS_SERVER").map(PathBuf::from);
    let on_path = || {
        let path = std::env::var_os("PATH")?;
        std::env::split_paths(&path).map(|dir| dir.join("nats-server")).find(|file| file.is_file())
    };
    let found = named.filter(|file| file.is_file()).or_else(on_path).or_else(in_cache);
    found.expect("QUEUEBENCH_NATS_SERVER, the PATH or the cache has a nats-server")
}

/// The program that a run or a test of the harness has built into the cache.
fn in_cache() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let cache = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")))?;
    let files = std::fs::read_dir(cache.join("queuebench")).ok()?.flatten().map(|entry| entry.path());
    let is_server = |path: &PathBuf| {
        path.is_file() && path.file_name().is_some_and(|n| n.to_string_lossy().starts_with("nats-server-"))
    };
    files.filter(is_server).max()
}

pub(crate) struct Server {
    /// First, so that the process is killed before its directory is removed.
    child: Option<ChildProcess>,
    program: PathBuf,
    pub(crate) dir: tempfile::TempDir,
    pub(crate) port: u16,
    pub(crate) monitor_port: u16,
}

impl Drop for Server {
    fn drop(&mut self) {
        show_log_if_panicking(&self.path("log"));
    }
}

impl Server {
    /// Starts a server with these lines added to its configuration.
    pub(crate) fn start(extra: &str) -> Self {
        Self::start_with(extra, "")
    }

    pub(crate) fn start_with(extra: &str, jetstream: &str) -> Self {
        let program = program();
        let dir = tempfile::tempdir().unwrap();
        let (port, monitor_port) = (free_port(), free_port());
        let store = dir.path().join("js");
        let config = format!(
            "listen: 127.0.0.1:{port}\nhttp: 127.0.0.1:{monitor_port}\n\
             jetstream {{ store_dir: {store:?}\n{jetstream} }}\n{extra}\n"
        );
        std::fs::write(dir.path().join("server.conf"), config).unwrap();
        let mut server = Self { program, dir, port, monitor_port, child: None };
        server.run();
        server
    }

    /// Starts the process on the data that is there, and waits for its port.
    pub(crate) fn run(&mut self) {
        let log = std::fs::File::options().create(true).append(true).open(self.path("log")).unwrap();
        let mut command = Command::new(&self.program);
        command.arg("-c").arg(self.path("server.conf")).stdin(Stdio::null());
        self.child = Some(ChildProcess::spawn(command.stdout(log.try_clone().unwrap()).stderr(log)));
        block_until("nats-server listens", || TcpStream::connect(("127.0.0.1", self.port)));
    }

    /// Changes the configuration for the next start.
    pub(crate) fn reconfigure(&self, from: &str, to: &str) {
        let path = self.path("server.conf");
        let config = std::fs::read_to_string(&path).unwrap();
        assert!(config.contains(from), "{config}");
        std::fs::write(path, config.replace(from, to)).unwrap();
    }

    /// kill -9.
    pub(crate) fn kill(&mut self) {
        drop(self.child.take().unwrap());
    }

    /// Stops (`-STOP`) or resumes (`-CONT`) the process.
    pub(crate) fn signal(&self, signal: &str) {
        let child = self.child.as_ref().unwrap();
        child.signal(signal);
        // A stop reaches each thread on its own; the server responds until the last one has stopped.
        if signal == "-STOP" {
            block_until("the server stops", || {
                queuebench_os::process::is_stopped(child.0.id().cast_signed())
            });
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// How many messages all streams hold, as the server says.
    pub(crate) fn stored(&self) -> u64 {
        self.jetstream("messages")
    }

    /// How many consumers all streams have, as the server says.
    pub(crate) fn consumers(&self) -> u64 {
        self.jetstream("consumers")
    }

    /// How many messages came over each open connection whose name has this prefix.
    pub(crate) fn received_from(&self, name: &str) -> Vec<u64> {
        let page = self.ask("/connz");
        let connections = page["connections"].as_array().unwrap().iter();
        connections
            .filter(|connection| connection["name"].as_str().is_some_and(|own| own.starts_with(name)))
            .map(|connection| connection["in_msgs"].as_u64().unwrap())
            .collect()
    }

    fn jetstream(&self, figure: &str) -> u64 {
        self.ask("/jsz")[figure].as_u64().unwrap()
    }

    fn ask(&self, path: &str) -> serde_json::Value {
        let mut stream = TcpStream::connect(("127.0.0.1", self.monitor_port)).unwrap();
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
    }

    pub(crate) fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }

    /// No timeout of this client ends before the test's deadline. A test of a timeout sets its own.
    pub(crate) fn config(&self, stream: &str) -> NatsConfig {
        let deadline_ms = DEADLINE.as_secs() * 1_000;
        NatsConfig {
            ack_timeout_ms: deadline_ms,
            connect_timeout_ms: deadline_ms,
            request_timeout_ms: deadline_ms,
            ping_interval_ms: deadline_ms,
            ..self.config_across_restarts(stream)
        }
    }

    /// The client has its default timeouts, after which it asks again for what a killed server did not answer.
    pub(crate) fn config_across_restarts(&self, stream: &str) -> NatsConfig {
        NatsConfig {
            servers: vec![self.url()],
            stream: stream.to_owned(),
            subject: format!("test.{stream}"),
            monitor_url: Some(format!("http://127.0.0.1:{}", self.monitor_port)),
            ..NatsConfig::default()
        }
    }
}
