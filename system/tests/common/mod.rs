//! Fixtures that several test programs share: ports, child processes and data directories.
#![allow(dead_code, reason = "each test program uses its part")]

#[cfg(feature = "raft")]
pub(crate) mod certificates;
pub(crate) mod collector;
pub(crate) mod wall_clock;

use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicU32, Ordering};

use queuebench_waiting::until;
use tokio::net::TcpListener;

/// Below the ephemeral range, so that no outgoing connection takes a port before its process starts.
const FIRST: u32 = 12_000;
const COUNT: u32 = 18_000;

/// A free loopback port for a process that must know its port before it starts. Calls return different ports, and
/// concurrent test programs start at different offsets.
pub(crate) fn free_port() -> u16 {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    let begin = std::process::id().wrapping_mul(61);
    (0..COUNT)
        .map(|_| FIRST + begin.wrapping_add(GIVEN.fetch_add(1, Ordering::Relaxed)) % COUNT)
        .map(|port| u16::try_from(port).unwrap())
        .find(|&port| std::net::TcpListener::bind(("127.0.0.1", port)).is_ok())
        .expect("one of many ports is free")
}

/// A listener on a loopback port, and its HTTP URL. Until it accepts, it behaves like a frozen server: the kernel
/// completes connections, but nothing reads them.
pub(crate) async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

/// A child process that is killed and reaped on drop.
pub(crate) struct ChildProcess(pub(crate) Child);

impl ChildProcess {
    pub(crate) fn spawn(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    /// Sends a signal, named as for `kill`: `-TERM`.
    pub(crate) fn signal(&self, name: &str) {
        // The shell has `kill` built in, and a machine may lack the program.
        let kill = format!("kill {name} {}", self.0.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    }

    pub(crate) async fn ended(&mut self) -> ExitStatus {
        until("the process exits", async || self.0.try_wait().unwrap()).await
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// While a test fails, prints the last lines of a server's log. Call it from a `Drop`.
#[allow(clippy::print_stderr, reason = "the test harness captures this with the test's other output")]
pub(crate) fn show_log_if_panicking(path: &Path) {
    if std::thread::panicking() {
        let log = std::fs::read_to_string(path).unwrap_or_default();
        // A cluster node logs one line for each replica, which would crowd out the rest.
        let lines: Vec<_> = log.lines().filter(|line| !line.contains("partition change")).collect();
        let last = &lines[lines.len().saturating_sub(40)..];
        eprintln!("--- the last lines of {}\n{}", path.display(), last.join("\n"));
    }
}

/// The value of one series in a Prometheus scrape.
pub(crate) fn metric(scrape: &str, series: &str) -> Option<f64> {
    scrape.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))?.parse().ok()
}

/// Replaces the directory `to` with a copy of `from`.
pub(crate) fn copy_dir(from: &Path, to: &Path) {
    let _ = std::fs::remove_dir_all(to);
    assert!(Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
}

/// A fresh copy of the data directories that commit 8dd12f3 wrote. See `data/README.md`.
pub(crate) fn released_data() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/8dd12f3.tar.gz");
    let unpacked = Command::new("tar").args(["-xzf", archive, "-C"]).arg(directory.path()).status();
    assert!(unpacked.unwrap().success(), "tar and gzip are needed");
    directory
}

/// The seeds of a long seeded test: `QUEUEBENCH_SEED` to repeat a failure, else `count` new ones.
pub(crate) fn seeds(count: usize) -> Vec<u64> {
    match std::env::var("QUEUEBENCH_SEED") {
        Ok(seed) => vec![seed.parse().expect("QUEUEBENCH_SEED is a number")],
        Err(_) => (0..count).map(|_| rand::random()).collect(),
    }
}
