//! Real `clusternode` processes: started, killed, paused, asked over HTTP.

use std::{
    collections::BTreeSet,
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::cluster_nodes::support::{HEALTH, PATIENCE, ask_at, eventually, status_of};
use crate::common::{ChildProcess, free_port, show_log_if_panicking, wait_for};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The first line of each start in a node's log.
pub(crate) const STARTED: &str = "--- a start";

/// A node with its own process, ports and directory; killed when dropped.
pub(crate) struct Process {
    pub(crate) number: usize,
    pub(crate) http: String,
    pub(crate) raft: String,
    child: Option<ChildProcess>,
    /// Known from its first start on.
    log: Option<PathBuf>,
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(log) = &self.log {
            show_log_if_panicking(log);
        }
    }
}

pub(crate) fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

impl Process {
    pub(crate) fn new(number: usize) -> Self {
        Self { number, http: free_address(), raft: free_address(), child: None, log: None }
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

        let variables = [
            ("NODE_ID", self.id()),
            ("HTTP_ADDR", self.http.clone()),
            ("RAFT_ADDR", self.raft.clone()),
            ("DATA_DIR", directory.join(self.id()).display().to_string()),
            ("JOIN_ADDR", known.join(",")),
            ("CLUSTER_NAME", "storm".to_owned()),
            ("PARTITION_COUNT", "64".to_owned()),
            ("HEALTH_INTERVAL_MS", millis(HEALTH.interval)),
            ("HEALTH_TIMEOUT_MS", millis(HEALTH.timeout)),
            ("HEALTH_FAILURES", HEALTH.failure_threshold.to_string()),
            // Every event, to be compared with the other nodes'.
            ("LOG", "info,openraft=warn,queuebench_cluster::program=debug".to_owned()),
        ];
        let variables = variables.iter().map(|(name, value)| (*name, value.as_str()));
        self.spawn(directory, &variables.chain(more.iter().copied()).collect::<Vec<_>>());
    }

    /// Starts it with these variables and no others; its log goes to a file.
    pub(crate) fn spawn(&mut self, directory: &Path, variables: &[(&str, &str)]) {
        let log = self.log.insert(directory.join(format!("{}.log", self.id())));
        let mut log = File::options().create(true).append(true).open(log).unwrap();
        writeln!(log, "{STARTED}").unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_clusternode"));
        command.env_clear().envs(variables.iter().copied()).stdin(Stdio::null()).stdout(Stdio::null());
        self.child = Some(ChildProcess::spawn(command.stderr(log)));
    }

    pub(crate) fn runs(&self) -> bool {
        self.child.is_some()
    }

    pub(crate) fn kill(&mut self) {
        self.child = None;
    }

    /// Sends SIGTERM and waits for the exit.
    pub(crate) async fn end(&mut self) -> ExitStatus {
        self.signal("-TERM");
        self.child.take().unwrap().ended(PATIENCE).await
    }

    fn signal(&self, name: &str) {
        self.child.as_ref().expect("a running process").signal(name);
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

    /// The body of `/ready`, if it answers 503.
    pub(crate) async fn not_ready(&self) -> Option<String> {
        let (head, body) = ask_at(&self.http, "GET", "/ready", "", "").await.ok()?;
        head.contains(" 503 ").then_some(body)
    }

    pub(crate) async fn until_ready_alone(&self) {
        let alone = async || self.json("/nodes").await.is_some_and(|nodes| nodes["total"] == 1);
        eventually("a ready cluster of one", async || self.get("/ready").await.is_some() && alone().await)
            .await;
    }

    /// Whether a value was acknowledged.
    pub(crate) async fn put(&self, key: &str, value: &str) -> bool {
        let path = format!("/custom-data/{key}");
        let put = tokio::time::timeout(ANSWER_TIMEOUT, ask_at(&self.http, "PUT", &path, "", value));
        matches!(put.await, Ok(Ok((head, _))) if head.contains(" 200 "))
    }

    /// Asks this node to remove a member, and returns the status code.
    pub(crate) async fn remove(&self, member: &Self) -> String {
        let body = format!(r#"{{"node_id":"{}"}}"#, member.id());
        status_of(&ask_at(&self.http, "POST", "/remove-node", "", &body).await.unwrap().0)
    }

    /// The node's view of the cluster: member ids and partition assignment.
    pub(crate) async fn view(&self) -> Option<(BTreeSet<String>, Value)> {
        let shown = self.json("/cluster").await?;
        let nodes = shown["cluster"]["nodes"].as_array()?;
        let ids = nodes.iter().filter_map(|node| node["id"].as_str().map(str::to_owned)).collect();
        Some((ids, shown["cluster"]["partition_map"]["partitions"].clone()))
    }
}

/// Waits until one of the nodes at these positions leads, and returns its position.
pub(crate) async fn leader_among(nodes: &[Process], positions: &[usize]) -> usize {
    wait_for("a leader", PATIENCE, async || {
        let leader = nodes[positions[0]].json("/consensus/leader").await?;
        positions.iter().copied().find(|position| leader["leader_id"] == nodes[*position].id())
    })
    .await
}

/// Whether each partition has min(3, members) distinct members.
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

/// Waits until all running nodes show exactly the running ones, with the same whole assignment.
pub(crate) async fn agree(nodes: &[Process]) -> Duration {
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
            panic!("no agreement on {wanted:?}: {shown:?}");
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
