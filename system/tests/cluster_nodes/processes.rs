//! Real `clusternode` processes: started, killed, paused, asked over HTTP.

use std::{
    collections::BTreeSet,
    fs::File,
    io::Write as _,
    path::Path,
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::ports::free_port;
use crate::support::{HEALTH, PATIENCE, ask_at, eventually};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The first line of each start in a node's log.
pub(crate) const STARTED: &str = "--- a start";

/// A node with its own process, ports and directory; killed when dropped.
pub(crate) struct Process {
    pub(crate) number: usize,
    pub(crate) http: String,
    pub(crate) raft: String,
    child: Option<Child>,
}

pub(crate) fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

impl Process {
    pub(crate) fn new(number: usize) -> Self {
        Self::at(number, free_address(), free_address())
    }

    pub(crate) fn at(number: usize, http: String, raft: String) -> Self {
        Self { number, http, raft, child: None }
    }

    pub(crate) fn id(&self) -> String {
        format!("node-{}", self.number)
    }

    pub(crate) fn start(&mut self, directory: &Path, known: &[String]) {
        self.start_with(directory, known, &[]);
    }

    /// The same with further variables.
    pub(crate) fn start_with(&mut self, directory: &Path, known: &[String], more: &[(&str, &str)]) {
        let millis = |time: Duration| time.as_millis().to_string();
        let (http, raft) = (self.http.clone(), self.raft.clone());
        let variables = [
            ("NODE_ID", self.id()),
            ("HTTP_ADDR", http),
            ("RAFT_ADDR", raft),
            ("DATA_DIR", directory.join(self.id()).display().to_string()),
            ("JOIN_ADDR", known.join(",")),
            ("CLUSTER_NAME", "storm".to_owned()),
            ("PARTITION_COUNT", "64".to_owned()),
            ("HEALTH_INTERVAL_MS", millis(HEALTH.interval)),
            ("HEALTH_TIMEOUT_MS", millis(HEALTH.timeout)),
            ("HEALTH_FAILURES", HEALTH.failure_threshold.to_string()),
            // Every event, to be compared with the other nodes'.
            ("LOG", "info,openraft=warn,queuebench_system::cluster::program=debug".to_owned()),
        ];
        let variables = variables.iter().map(|(name, value)| (*name, value.as_str()));
        self.spawn(directory, &variables.chain(more.iter().copied()).collect::<Vec<_>>());
    }

    /// Starts it with these variables and no others; its log goes to a file.
    pub(crate) fn spawn(&mut self, directory: &Path, variables: &[(&str, &str)]) {
        let log = directory.join(format!("{}.log", self.id()));
        let mut log = File::options().create(true).append(true).open(log).unwrap();
        writeln!(log, "{STARTED}").unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_clusternode"))
            .env_clear()
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        self.child = Some(child);
    }

    pub(crate) fn runs(&self) -> bool {
        self.child.is_some()
    }

    /// Kills the process.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// Asks it to end, and waits until it has.
    pub(crate) async fn end(&mut self) -> ExitStatus {
        self.signal("-TERM");
        let mut ended = None;
        eventually("it has ended", async || {
            ended = self.child.as_mut().expect("a running process").try_wait().unwrap();
            ended.is_some()
        })
        .await;
        self.child = None;
        ended.expect("it has ended")
    }

    fn signal(&self, name: &str) {
        let pid = self.child.as_ref().expect("a running process").id().to_string();
        assert!(Command::new("kill").args([name, &pid]).status().unwrap().success());
    }

    pub(crate) fn pause(&self) {
        self.signal("-STOP");
    }

    pub(crate) fn resume(&self) {
        self.signal("-CONT");
    }

    /// What a route answers, if it answers with 200.
    pub(crate) async fn get(&self, path: &str) -> Option<String> {
        let asked = tokio::time::timeout(ANSWER_TIMEOUT, ask_at(&self.http, "GET", path, "", ""));
        let (head, body) = asked.await.ok()?.ok()?;
        head.contains(" 200 ").then_some(body)
    }

    pub(crate) async fn json(&self, path: &str) -> Option<Value> {
        serde_json::from_str(&self.get(path).await?).ok()
    }

    /// Whether a value was acknowledged.
    pub(crate) async fn put(&self, key: &str, value: &str) -> bool {
        let path = format!("/custom-data/{key}");
        let put = tokio::time::timeout(ANSWER_TIMEOUT, ask_at(&self.http, "PUT", &path, "", value));
        matches!(put.await, Ok(Ok((head, _))) if head.contains(" 200 "))
    }

    /// The ids it lists, and its whole assignment, once every node of that is listed.
    pub(crate) async fn view(&self) -> Option<(BTreeSet<String>, Value)> {
        let shown = self.json("/cluster").await?;
        let nodes = shown["cluster"]["nodes"].as_array()?;
        let ids = nodes.iter().filter_map(|node| node["id"].as_str().map(str::to_owned)).collect();
        Some((ids, shown["cluster"]["partition_map"]["partitions"].clone()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Each partition with min(3, members) distinct members in charge.
fn whole(ids: &BTreeSet<String>, partitions: &Value) -> bool {
    let Some(partitions) = partitions.as_object().filter(|partitions| partitions.len() == 64) else {
        return false;
    };
    partitions.values().all(|partition| {
        let replicas = partition["replica_nodes"].as_array().into_iter().flatten();
        let nodes: BTreeSet<_> =
            replicas.chain([&partition["primary_node"]]).filter_map(Value::as_str).collect();
        let count = 1 + partition["replica_nodes"].as_array().map_or(0, Vec::len);
        nodes.len() == count && count == ids.len().min(3) && nodes.iter().all(|node| ids.contains(*node))
    })
}

/// The end of a node's log.
fn log_tail(id: &str, directory: &Path) -> String {
    let log = std::fs::read_to_string(directory.join(format!("{id}.log"))).unwrap_or_default();
    // Skip partition changes: one line for each replica would crowd out the rest.
    let lines: Vec<_> = log.lines().filter(|line| !line.contains("partition change")).collect();
    format!("{id}:\n{}", lines[lines.len().saturating_sub(15)..].join("\n"))
}

/// Waits until all running nodes show exactly the running ones, with the same whole assignment.
pub(crate) async fn agree(nodes: &[Process], directory: &Path) -> Duration {
    let began = Instant::now();
    let wanted: BTreeSet<_> = nodes.iter().filter(|node| node.runs()).map(Process::id).collect();
    loop {
        let mut views = Vec::new();
        for node in nodes.iter().filter(|node| node.runs()) {
            views.push(node.view().await);
        }
        let first = views[0].as_ref().filter(|(ids, partitions)| *ids == wanted && whole(ids, partitions));
        if first.is_some() && views.iter().all(|view| view.as_ref() == first) {
            return began.elapsed();
        }
        if began.elapsed() > PATIENCE * 2 {
            let shown: Vec<_> = views.into_iter().map(|view| view.map(|(ids, _)| ids)).collect();
            let logs: Vec<_> = nodes.iter().map(|node| log_tail(&node.id(), directory)).collect();
            panic!("no agreement on {wanted:?}: {shown:?}\n{}", logs.join("\n"));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
