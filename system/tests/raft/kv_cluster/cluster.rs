//! Starts, kills, pauses and queries a cluster of `kvnode` processes. They are simulated within `simulate`.

use std::{
    fs::File,
    path::PathBuf,
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use clap::Parser as _;
use futures_util::FutureExt as _;
use http::{Method, StatusCode};
use queuebench_kv::{
    client::{HttpAnswer, HttpClient, HttpError},
    program,
};
use queuebench_raft::{
    serve::Listener,
    tls::{TlsOptions, client},
};
use queuebench_simulation::{Process, is_running as is_simulated, network, network::Route};
use queuebench_waiting::{DEADLINE, until};
use serde_json::Value;
use tempfile::TempDir;

use crate::common::{ChildProcess, free_port, metric, wall_clock};
use crate::process::{LONG_ELECTION_TIMEOUT, NodeProcess};

/// How long a simulated client waits for a member that may never answer.
const SILENCE: Duration = Duration::from_secs(2);
const SEGMENT_BYTES: u64 = 1 << 20;

pub(crate) struct Member {
    pub(crate) name: String,
    /// The URL at which the test reaches it.
    pub(crate) url: String,
    /// The URL that it advertises.
    public: String,
    pub(crate) grpc_port: u16,
    port: u16,
    founders: Option<Vec<String>>,
    process: Option<NodeProcess>,
    /// The `queuebench` of another release, which runs this member from its next start on in place of our `kvnode`.
    pub(crate) other_release: Option<PathBuf>,
}

/// How members and clients reach members.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Routing {
    Direct,
    /// Members are known by addresses under which clients do not reach them.
    Hidden,
}

pub(crate) struct Cluster {
    pub(crate) members: Vec<Member>,
    pub(crate) client: HttpClient,
    dir: TempDir,
    flags: Vec<String>,
    /// The library through which the members' wall clocks are set, if they can be.
    clock: Option<String>,
}

impl Cluster {
    /// `size` founders that are ready.
    pub(crate) async fn start(size: usize, flags: &[&str]) -> Self {
        Self::prepare_as(size, flags, Routing::Direct, None).found().await
    }

    /// The same with TLS on all connections.
    pub(crate) async fn start_secure(size: usize, flags: &[&str], tls: &TlsOptions) -> Self {
        Self::prepare_as(size, flags, Routing::Direct, Some(tls)).found().await
    }

    /// The same with wall clocks that can be set, where the processes are real.
    pub(crate) async fn start_with_clocks(size: usize, flags: &[&str]) -> Self {
        let mut cluster = Self::prepare(size, flags);
        if !is_simulated() {
            cluster.clock = wall_clock::compile(cluster.dir.path());
        }
        for index in 0..size {
            cluster.set_clock(index, 0);
        }
        cluster.found().await
    }

    /// The same, but only members can reach the advertised addresses, as with
    /// containers seen from outside.
    pub(crate) async fn start_hidden(size: usize, flags: &[&str]) -> Self {
        Self::prepare_as(size, flags, Routing::Hidden, None).found().await
    }

    /// `size` founders that do not run yet.
    pub(crate) fn prepare(size: usize, flags: &[&str]) -> Self {
        Self::prepare_as(size, flags, Routing::Direct, None)
    }

    async fn found(mut self) -> Self {
        self.spawn_all();
        for index in self.running() {
            self.until_status(index, "/readyz", StatusCode::OK).await;
        }
        self.leader().await;
        self
    }

    fn prepare_as(size: usize, flags: &[&str], routing: Routing, tls: Option<&TlsOptions>) -> Self {
        let own = tls.map(|tls| client(&tls.authority, Some((&tls.certificates, &tls.key))).unwrap());
        let scheme = if tls.is_some() { "https" } else { "http" };
        let files = tls
            .into_iter()
            .flat_map(|tls| [("cert", &tls.certificates), ("key", &tls.key), ("authority", &tls.authority)]);
        let files = files.map(|(flag, file)| format!("--tls-{flag}={}", file.display()));
        let mut cluster = Self {
            members: Vec::new(),
            client: HttpClient::with_tls(own),
            dir: TempDir::new().unwrap(),
            flags: flags.iter().map(ToString::to_string).chain(files).collect(),
            clock: None,
        };
        let ports: Vec<u16> = (0..size).map(|_| free_port()).collect();
        let urls: Vec<String> = ports.iter().map(|port| format!("{scheme}://127.0.0.1:{port}")).collect();
        let mut public_urls = urls.clone();
        if routing == Routing::Hidden {
            public_urls = urls.iter().map(|_| format!("{scheme}://127.0.0.1:{}", free_port())).collect();
            let detours =
                public_urls.iter().zip(&urls).map(|(public, url)| format!("--detour={public}={url}"));
            cluster.flags.extend(detours);
        }
        for (index, port) in ports.iter().enumerate() {
            cluster.members.push(Member {
                name: format!("kv{}", index + 1),
                url: urls[index].clone(),
                public: public_urls[index].clone(),
                grpc_port: free_port(),
                port: *port,
                founders: Some(public_urls.clone()),
                process: None,
                other_release: None,
            });
        }
        cluster
    }

    /// Starts a node that waits to be added.
    pub(crate) async fn start_joiner(&mut self, name: &str) -> usize {
        self.start_joiner_at(name, free_port()).await
    }

    /// The same on a given port.
    pub(crate) async fn start_joiner_at(&mut self, name: &str, port: u16) -> usize {
        let url = format!("http://127.0.0.1:{port}");
        let grpc_port = free_port();
        let public = url.clone();
        self.members.push(Member {
            name: name.into(),
            url,
            public,
            grpc_port,
            port,
            founders: None,
            process: None,
            other_release: None,
        });
        let index = self.members.len() - 1;
        self.spawn(index);
        self.until_status(index, "/healthz", StatusCode::OK).await;
        index
    }

    /// Gives a stopped node another address for its next start.
    pub(crate) fn move_to(&mut self, index: usize, port: u16) {
        let member = &mut self.members[index];
        let url = format!("http://127.0.0.1:{port}");
        for founder in member.founders.iter_mut().flatten().filter(|founder| **founder == member.public) {
            founder.clone_from(&url);
        }
        (member.port, member.public, member.url) = (port, url.clone(), url);
    }

    pub(crate) fn spawn(&mut self, index: usize) {
        self.spawn_with(index, &[]);
    }

    pub(crate) fn spawn_all(&mut self) {
        (0..self.members.len()).for_each(|index| self.spawn(index));
    }

    /// Starts a member with extra flags, for this start only.
    pub(crate) fn spawn_with(&mut self, index: usize, flags: &[&str]) {
        let member = &self.members[index];
        let mut arguments = vec![
            format!("--id={}", member.name),
            format!("--addr=127.0.0.1:{}", member.port),
            format!("--grpc-addr=127.0.0.1:{}", member.grpc_port),
            format!("--advertise={}", member.public),
            format!("--data={}", self.data_dir(index).display()),
        ];
        arguments.extend_from_slice(&self.flags);
        arguments.extend(flags.iter().map(ToString::to_string));
        match &member.founders {
            Some(urls) => {
                let peers: Vec<_> = urls.iter().filter(|url| **url != member.public).cloned().collect();
                if !peers.is_empty() {
                    arguments.push(format!("--peers={}", peers.join(",")));
                }
            }
            None => arguments.push("--join".to_owned()),
        }
        let log = File::options().create(true).append(true).open(self.log_path(index)).unwrap();
        let process = if is_simulated() {
            simulated_process(index, arguments, log)
        } else {
            self.real_process(index, &arguments, log)
        };
        self.members[index].process = Some(process);
    }

    fn real_process(&self, index: usize, arguments: &[String], log: File) -> NodeProcess {
        // Start with a low limit on open files, as on most systems.
        let mut command = Command::new("sh");
        command.args(["-c", "ulimit -Sn 256 && exec \"$0\" \"$@\""]);
        match &self.members[index].other_release {
            Some(program) => command.arg(program).arg("kvnode"),
            None => command.arg(env!("CARGO_BIN_EXE_kvnode")),
        };
        // These are variables, so that a test's flag overrides them.
        command.env("KV_SEGMENT_BYTES", SEGMENT_BYTES.to_string());
        if self.members.len() > 1 {
            command.env("KV_ELECTION_MS", LONG_ELECTION_TIMEOUT.as_millis().to_string());
        }
        if let Some(library) = &self.clock {
            command
                .env("LD_PRELOAD", library)
                .env("CLOCK_AHEAD", self.dir.path().join(format!("clock-{index}")));
        }
        NodeProcess::Real(ChildProcess::spawn(command.args(arguments).stdout(Stdio::null()).stderr(log)))
    }

    /// Cuts the simulated network between `apart` and the other members. Clients still reach all.
    pub(crate) fn cut_off(&self, apart: usize) {
        let network = network();
        let mut loss = network.loss.lock();
        for other in (0..self.members.len()).filter(|other| *other != apart) {
            loss[machine(apart)][machine(other)] = 1.0;
            loss[machine(other)][machine(apart)] = 1.0;
        }
    }

    /// Sets a member's wall clock ahead, or back.
    pub(crate) fn set_clock(&self, index: usize, seconds: i64) {
        use std::os::unix::fs::FileExt as _;
        let path = self.dir.path().join(format!("clock-{index}"));
        let file = File::options().write(true).create(true).truncate(false).open(path);
        file.unwrap().write_all_at(&seconds.to_ne_bytes(), 0).unwrap();
    }

    fn process(&self, index: usize) -> &NodeProcess {
        self.members[index].process.as_ref().unwrap()
    }

    pub(crate) fn pid(&self, index: usize) -> u32 {
        let NodeProcess::Real(child) = self.process(index) else { panic!("a simulated process has no id") };
        child.0.id()
    }

    /// Asks a member to stop, and does not wait for that.
    pub(crate) fn terminate(&self, index: usize) {
        self.process(index).terminate();
    }

    pub(crate) fn pause(&self, index: usize) {
        self.process(index).pause();
    }

    pub(crate) fn resume(&self, index: usize) {
        self.process(index).resume();
    }

    /// Sends SIGKILL and reaps the process.
    pub(crate) fn kill(&mut self, index: usize) {
        drop(self.members[index].process.take().unwrap());
    }

    /// Stops a member as an operator does.
    pub(crate) async fn stop(&mut self, index: usize) {
        self.terminate(index);
        self.until_ended(index).await;
    }

    pub(crate) async fn stop_all(&mut self) {
        for index in self.running() {
            self.stop(index).await;
        }
    }

    pub(crate) fn has_ended(&mut self, index: usize) -> bool {
        self.members[index].process.as_mut().unwrap().has_succeeded().is_some()
    }

    /// Waits for a process to exit, and stops counting it as running.
    pub(crate) async fn until_ended(&mut self, index: usize) {
        self.members[index].process.take().unwrap().ended().await;
    }

    pub(crate) fn data_dir(&self, index: usize) -> PathBuf {
        self.dir.path().join(index.to_string())
    }

    fn log_path(&self, index: usize) -> PathBuf {
        self.dir.path().join(format!("{index}.log"))
    }

    pub(crate) fn log_of(&self, index: usize) -> String {
        std::fs::read_to_string(self.log_path(index)).unwrap()
    }

    pub(crate) fn url(&self, index: usize, path: &str) -> String {
        format!("{}{path}", self.members[index].url)
    }

    pub(crate) async fn ask(
        &self,
        index: usize,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Result<HttpAnswer, HttpError> {
        let limit = if is_simulated() { SILENCE } else { DEADLINE };
        self.client.send(method, &self.url(index, path), headers, body.into(), limit).await
    }

    pub(crate) async fn get(&self, index: usize, path: &str) -> Result<HttpAnswer, HttpError> {
        self.ask(index, Method::GET, path, &[], Bytes::new()).await
    }

    /// Writes a key at one member, without retries.
    pub(crate) async fn put(&self, index: usize, path: &str, value: impl Into<Bytes>) -> HttpAnswer {
        self.ask(index, Method::PUT, path, &[], value).await.unwrap()
    }

    pub(crate) async fn json(&self, index: usize, path: &str) -> Option<Value> {
        let answer = self.get(index, path).await.ok()?;
        serde_json::from_slice(&answer.body).ok()
    }

    /// The value of one of a member's metrics, if the member answers and exposes it.
    pub(crate) async fn metric(&self, index: usize, name: &str) -> Option<f64> {
        metric(std::str::from_utf8(&self.get(index, "/metrics").await.ok()?.body).unwrap(), name)
    }

    /// Sends a write to the leader among `members`, and retries while there is none.
    pub(crate) async fn write_at(
        &self,
        members: &[usize],
        method: Method,
        path: &str,
        body: impl Into<Bytes>,
    ) -> HttpAnswer {
        let body = body.into();
        until("a write is answered", async || {
            let url = self.url(self.wait_for_leader(members).await, path);
            let answer = self.client.send(method.clone(), &url, &[], body.clone(), DEADLINE).await.ok()?;
            let again = [
                StatusCode::TEMPORARY_REDIRECT,
                StatusCode::SERVICE_UNAVAILABLE,
                StatusCode::GATEWAY_TIMEOUT,
            ];
            (!again.contains(&answer.status)).then_some(answer)
        })
        .await
    }

    /// The same at any running member.
    pub(crate) async fn write(&self, method: Method, path: &str, body: impl Into<Bytes>) -> HttpAnswer {
        self.write_at(&self.running(), method, path, body).await
    }

    fn running(&self) -> Vec<usize> {
        (0..self.members.len()).filter(|index| self.members[*index].process.is_some()).collect()
    }

    /// Polls a route until it answers with `status`, and returns that response.
    pub(crate) async fn until_status(&self, index: usize, path: &str, status: StatusCode) -> HttpAnswer {
        let poll = async || self.get(index, path).await.ok().filter(|answer| answer.status == status);
        until(&format!("{path} of member {index} answers {status}"), poll).await
    }

    /// Waits until all of `members` name the same leader, and returns it.
    pub(crate) async fn wait_for_leader(&self, members: &[usize]) -> usize {
        until("a leader that all know", async || {
            let mut known = None;
            for &index in members {
                let answer = self.json(index, "/raft/leader").await?;
                let url = answer["url"].as_str()?.to_owned();
                if known.get_or_insert(url.clone()) != &url {
                    return None;
                }
            }
            let url = known?;
            let leader = self.members.iter().position(|member| member.public == url)?;
            members.contains(&leader).then_some(leader)
        })
        .await
    }

    pub(crate) async fn leader(&self) -> usize {
        self.wait_for_leader(&self.running()).await
    }

    /// Waits until all running members name the same leader and `back` has applied all that was committed when
    /// they did.
    pub(crate) async fn wait_until_whole(&self, back: usize) {
        let leader = self.leader().await;
        let committed = until("the leader reports its commit index", async || {
            self.json(leader, "/raft/state").await?["commit_index"].as_u64()
        })
        .await;
        until("the member that was gone caught up", async || {
            let state = self.json(back, "/raft/state").await?;
            (state["last_applied"].as_u64()? >= committed).then_some(())
        })
        .await;
    }

    /// Waits until all running members have the same state; returns revision and hash.
    pub(crate) async fn wait_for_equal_state(&self) -> (i64, u64) {
        until("all members have the same state", async || {
            let mut known = None;
            for index in self.running() {
                let answer = self.json(index, "/raft/hash").await?;
                let state = (answer["revision"].as_i64()?, answer["hash"].as_u64()?);
                if *known.get_or_insert(state) != state {
                    return None;
                }
            }
            known
        })
        .await
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Kill the members before the next test gets its turn.
        self.members.iter_mut().for_each(|member| member.process = None);
        if std::thread::panicking() {
            for (index, member) in self.members.iter().enumerate() {
                let log = std::fs::read_to_string(self.log_path(index)).unwrap_or_default();
                eprintln!("--- {} ---\n{log}", member.name);
            }
        }
    }
}

/// The number of a member's machine in the simulated network.
fn machine(index: usize) -> usize {
    queuebench_simulation::TESTER + 1 + index
}

fn simulated_process(index: usize, arguments: Vec<String>, log: File) -> NodeProcess {
    // With one thread, a node watches its disk on the real clock.
    let fixed = ["kvnode".to_owned(), "--threads=2".to_owned(), format!("--segment-bytes={SEGMENT_BYTES}")];
    let args = program::Args::parse_from(fixed.into_iter().chain(arguments));
    NodeProcess::Simulated(Process::start(machine(index), log, "info,openraft=error", |stop| {
        program::serve(args, stop.map(Ok).boxed(), std::future::pending().boxed())
    }))
}

/// Ends every cut of the simulated network.
pub(crate) fn heal_network() {
    for losses in network().loss.lock().iter_mut() {
        losses.fill(0.0);
    }
}

/// The simulated connections that the member `from` opens to the member `to`.
pub(crate) fn route(from: usize, to: usize) -> Arc<Route> {
    network().route(machine(from), machine(to))
}

/// A free port for a member that runs within the test, and its URL.
pub(crate) async fn bind() -> (Listener, String) {
    let listener = Listener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

/// [`HttpClient::get`] without its short time limit.
pub(crate) async fn get_with(client: &HttpClient, url: &str) -> Result<HttpAnswer, HttpError> {
    client.send(Method::GET, url, &[], Bytes::new(), DEADLINE).await
}

/// The two other members of a cluster of three.
pub(crate) fn others(of: usize) -> Vec<usize> {
    (0..3).filter(|index| *index != of).collect()
}

pub(crate) fn body(answer: &HttpAnswer) -> Value {
    serde_json::from_slice(&answer.body).unwrap()
}

/// Asserts the status and error code of a response.
#[track_caller]
pub(crate) fn assert_error(answer: &HttpAnswer, status: StatusCode, code: &str) {
    assert_eq!((answer.status, body(answer)["error"].as_str()), (status, Some(code)), "{answer:?}");
}
