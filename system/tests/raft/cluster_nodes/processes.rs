//! `clusternode` processes: started, killed, paused, asked over HTTP. They are simulated within `simulate`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use clap::{CommandFactory as _, Parser as _};
use queuebench_cluster::program;
use queuebench_simulation::is_running as is_simulated;
use queuebench_waiting::{DEADLINE, until};
use serde_json::Value;
use tokio::time::Instant;

use crate::cluster_nodes::support::{HEALTH, ask_at, status_of};
use crate::common::{ChildProcess, free_port, show_log_if_panicking};
use crate::process::{LONG_ELECTION_TIMEOUT, NodeProcess};

/// How long a client waits for a node that may be paused.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Every event, to be compared with the other nodes'.
const LOG_FILTER: &str = "info,openraft=error,queuebench_cluster::program=debug";
/// The first line of each start in a node's log.
pub(crate) const STARTED: &str = "--- a start";

/// A node with its own process, ports and directory; killed when dropped.
pub(crate) struct Process {
    pub(crate) number: usize,
    pub(crate) http: String,
    pub(crate) raft: String,
    child: Option<NodeProcess>,
    answer_timeout: Duration,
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
        Self {
            number,
            http: free_address(),
            raft: free_address(),
            child: None,
            answer_timeout: DEADLINE,
            log: None,
        }
    }

    pub(crate) fn id(&self) -> String {
        format!("node-{}", self.number)
    }

    pub(crate) fn start(&mut self, directory: &Path, known: &[String]) {
        self.start_with(directory, known, &[]);
    }

    /// The same with further variables.
    pub(crate) fn start_with(&mut self, directory: &Path, known: &[String], more: &[(&str, &str)]) {
        self.answer_timeout = ANSWER_TIMEOUT;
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
            ("LOG", LOG_FILTER.to_owned()),
        ];
        let variables = variables.iter().map(|(name, value)| (*name, value.as_str()));
        self.spawn(directory, &variables.chain(more.iter().copied()).collect::<Vec<_>>());
    }

    /// Starts it with these variables and no others; its log goes to a file.
    pub(crate) fn spawn(&mut self, directory: &Path, variables: &[(&str, &str)]) {
        let log = self.log.insert(directory.join(format!("{}.log", self.id())));
        let mut log = File::options().create(true).append(true).open(log).unwrap();
        writeln!(log, "{STARTED}").unwrap();
        if is_simulated() {
            let args = args_from_variables(variables);
            let serve = |stop| program::serve(args, stop, Box::pin(std::future::pending()));
            let process = queuebench_simulation::Process::start(self.number, log, LOG_FILTER, serve);
            self.child = Some(NodeProcess::Simulated(process));
            return;
        }
        let mut command = Command::new(env!("CARGO_BIN_EXE_clusternode"));
        command.env_clear().envs(variables.iter().copied()).stdin(Stdio::null()).stdout(Stdio::null());
        self.child = Some(NodeProcess::Real(ChildProcess::spawn(command.stderr(log))));
    }

    /// Starts a real process that a busy machine neither deposes nor removes, and waits until it listens. It chooses its own
    /// ports, or a founder would first wait four election timeouts for an invitation.
    pub(crate) async fn start_patient(number: usize, directory: &Path, more: &[(&str, &str)]) -> Self {
        let mut node = Self::new(number);
        let id = node.id();
        let data = directory.join(&id);
        let election_ms = LONG_ELECTION_TIMEOUT.as_millis().to_string();
        let variables = [
            ("NODE_ID", id.as_str()),
            ("HTTP_ADDR", "127.0.0.1:0"),
            ("RAFT_ADDR", "127.0.0.1:0"),
            ("DATA_DIR", data.to_str().unwrap()),
            ("ELECTION_MS", &election_ms),
            ("HEALTH_CHECK", "false"),
        ];
        node.spawn(directory, &[&variables, more].concat());
        let address = async || {
            let log = std::fs::read_to_string(node.log.as_ref()?).ok()?;
            let (_, url) = log.split_once(" listening on ")?;
            Some(url.split_once("://")?.1.split_once(' ')?.0.to_owned())
        };
        node.http = until("it tells its address", address).await;
        node
    }

    pub(crate) fn runs(&self) -> bool {
        self.child.is_some()
    }

    pub(crate) fn kill(&mut self) {
        self.child = None;
    }

    /// Sends SIGTERM, waits for the exit, and returns whether that was a success.
    pub(crate) async fn end(&mut self) -> bool {
        let child = self.child.take().expect("a running process");
        child.terminate();
        child.ended().await
    }

    pub(crate) fn pause(&self) {
        self.child.as_ref().expect("a running process").pause();
    }

    pub(crate) fn resume(&self) {
        self.child.as_ref().expect("a running process").resume();
    }

    /// What a route answers, if it answers with 200.
    pub(crate) async fn get(&self, path: &str) -> Option<String> {
        let asked = tokio::time::timeout(self.answer_timeout, ask_at(&self.http, "GET", path, "", ""));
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
        until("a ready cluster of one", async || self.get("/ready").await.is_some() && alone().await).await;
    }

    /// Whether a value was acknowledged.
    pub(crate) async fn put(&self, key: &str, value: &str) -> bool {
        let path = format!("/custom-data/{key}");
        let put = tokio::time::timeout(self.answer_timeout, ask_at(&self.http, "PUT", &path, "", value));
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

/// A simulated process has no environment of its own, so each variable becomes its flag.
fn args_from_variables(variables: &[(&str, &str)]) -> program::Args {
    let command = program::Args::command();
    let mut flags = BTreeMap::new();
    for (name, value) in variables {
        let flag =
            command.get_arguments().find(|flag| flag.get_env().is_some_and(|variable| variable == *name));
        // A later value replaces an earlier one, as in an environment.
        flags.insert(flag.unwrap().get_long().unwrap(), value);
    }
    let flags = flags.iter().map(|(flag, value)| format!("--{flag}={value}"));
    program::Args::parse_from(std::iter::once("clusternode".to_owned()).chain(flags))
}

/// Waits until one of the nodes at these positions leads, and returns its position.
pub(crate) async fn leader_among(nodes: &[Process], positions: &[usize]) -> usize {
    until("a leader", async || {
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
    until(&format!("all agree on {wanted:?}"), async || {
        let mut first = None;
        for node in nodes.iter().filter(|node| node.runs()) {
            let (ids, partitions) =
                node.view().await.ok_or_else(|| format!("{} shows nothing", node.id()))?;
            if ids != wanted {
                return Err(format!("{} shows {ids:?}", node.id()));
            }
            if !whole(&ids, &partitions) || *first.get_or_insert_with(|| partitions.clone()) != partitions {
                return Err(format!("{} shows another assignment, or an incomplete one", node.id()));
            }
        }
        Ok(())
    })
    .await;
    began.elapsed()
}
