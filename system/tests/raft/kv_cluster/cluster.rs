//! Starts, kills, pauses and queries a cluster of node processes.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use bytes::Bytes;
use http::{Method, StatusCode};
use queuebench_kv::client::{HttpAnswer, HttpClient, HttpError};
use queuebench_raft::tls::{TlsOptions, client};
use serde_json::Value;
use tempfile::TempDir;

use crate::common::{ChildProcess, free_port, metric, wait_for, wall_clock};
use crate::kv_cluster::link::Link;

/// Longest wait for a cluster to recover. Far above what an idle machine needs, so that a cluster that is short of
/// CPU time does not fail a test.
pub(crate) const HEAL: Duration = Duration::from_secs(60);

pub(crate) struct Member {
    pub(crate) name: String,
    /// The URL at which the test reaches it.
    pub(crate) url: String,
    /// The URL that it advertises.
    public: String,
    pub(crate) grpc_port: u16,
    port: u16,
    founders: Option<Vec<String>>,
    process: Option<ChildProcess>,
    /// The `queuebench` of another release, which runs this member from its next start on in place of our `kvnode`.
    pub(crate) other_release: Option<PathBuf>,
}

/// How members and clients reach members.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Routing {
    Direct,
    /// Members reach one another through proxies that can be cut.
    Links,
    /// Members are known by addresses under which clients do not reach them.
    Hidden,
}

pub(crate) struct Cluster {
    pub(crate) members: Vec<Member>,
    urls: Vec<String>,
    pub(crate) client: HttpClient,
    dir: TempDir,
    flags: Vec<String>,
    /// Between each node and each peer, if links can be cut.
    links: Vec<Vec<Link>>,
    /// The library through which such a cluster's wall clocks are set.
    clock: Option<String>,
}

impl Cluster {
    /// `size` founders with a leader.
    pub(crate) async fn start(size: usize, flags: &[&str]) -> Self {
        Self::start_as(size, flags, Routing::Direct, None).await
    }

    /// The same with TLS on all connections.
    pub(crate) async fn start_secure(size: usize, flags: &[&str], tls: &TlsOptions) -> Self {
        Self::start_as(size, flags, Routing::Direct, Some(tls)).await
    }

    /// The same with every link between two nodes through a proxy that can cut it.
    pub(crate) async fn start_with_links(size: usize, flags: &[&str]) -> Self {
        Self::start_as(size, flags, Routing::Links, None).await
    }

    /// The same, but only members can reach the advertised addresses, as with
    /// containers seen from outside.
    pub(crate) async fn start_hidden(size: usize, flags: &[&str]) -> Self {
        Self::start_as(size, flags, Routing::Hidden, None).await
    }

    /// `size` founders that do not run yet.
    pub(crate) async fn prepare(size: usize, flags: &[&str]) -> Self {
        Self::prepare_as(size, flags, Routing::Direct, None).await
    }

    async fn start_as(size: usize, flags: &[&str], routing: Routing, tls: Option<&TlsOptions>) -> Self {
        let mut cluster = Self::prepare_as(size, flags, routing, tls).await;
        cluster.spawn_all();
        cluster.leader().await;
        cluster
    }

    async fn prepare_as(size: usize, flags: &[&str], routing: Routing, tls: Option<&TlsOptions>) -> Self {
        let own = tls.map(|tls| client(&tls.authority, Some((&tls.certificates, &tls.key))).unwrap());
        let scheme = if tls.is_some() { "https" } else { "http" };
        let files = tls
            .into_iter()
            .flat_map(|tls| [("cert", &tls.certificates), ("key", &tls.key), ("authority", &tls.authority)]);
        let files = files.map(|(flag, file)| format!("--tls-{flag}={}", file.display()));
        let mut cluster = Self {
            members: Vec::new(),
            urls: Vec::new(),
            client: HttpClient::with_tls(own),
            dir: TempDir::new().unwrap(),
            flags: flags.iter().map(ToString::to_string).chain(files).collect(),
            links: Vec::new(),
            clock: None,
        };
        let ports: Vec<u16> = (0..size).map(|_| free_port()).collect();
        let urls: Vec<String> = ports.iter().map(|port| format!("{scheme}://127.0.0.1:{port}")).collect();
        cluster.urls.clone_from(&urls);
        if routing == Routing::Hidden {
            cluster.urls = urls.iter().map(|_| format!("{scheme}://127.0.0.1:{}", free_port())).collect();
            let detours =
                cluster.urls.iter().zip(&urls).map(|(public, url)| format!("--detour={public}={url}"));
            cluster.flags.extend(detours);
        }
        if routing == Routing::Links {
            cluster.clock = wall_clock::compile(cluster.dir.path());
            (0..size).for_each(|index| cluster.set_clock(index, 0));
            for _ in 0..size {
                let to = ports.iter().map(|port| Link::open(*port));
                cluster.links.push(futures_util::future::join_all(to).await);
            }
        }
        for (index, port) in ports.iter().enumerate() {
            cluster.members.push(Member {
                name: format!("kv{}", index + 1),
                url: urls[index].clone(),
                public: cluster.urls[index].clone(),
                grpc_port: free_port(),
                port: *port,
                founders: Some(cluster.urls.clone()),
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
        let (data, log) = (self.data_dir(index), self.log_path(index));
        let member = &mut self.members[index];
        // Start with a low limit on open files, as on most systems.
        let mut command = Command::new("sh");
        command.args(["-c", "ulimit -Sn 256 && exec \"$0\" \"$@\""]);
        match &member.other_release {
            Some(program) => command.arg(program).arg("kvnode"),
            None => command.arg(env!("CARGO_BIN_EXE_kvnode")),
        };
        command
            .arg(format!("--id={}", member.name))
            .arg(format!("--addr=127.0.0.1:{}", member.port))
            .arg(format!("--grpc-addr=127.0.0.1:{}", member.grpc_port))
            .arg(format!("--advertise={}", member.public))
            .arg(format!("--data={}", data.display()))
            // Small, unless a flag says otherwise.
            .env("KV_SEGMENT_BYTES", "1048576")
            .args(&self.flags)
            .args(flags);
        for (url, link) in self.urls.iter().zip(self.links.get(index).into_iter().flatten()) {
            if *url != member.public {
                command.arg(format!("--detour={url}=http://127.0.0.1:{}", link.port));
            }
        }
        if let Some(library) = self.clock.as_ref().filter(|_| index < self.links.len()) {
            command
                .env("LD_PRELOAD", library)
                .env("CLOCK_AHEAD", self.dir.path().join(format!("clock-{index}")));
        }
        match &member.founders {
            Some(urls) => {
                let peers: Vec<_> = urls.iter().filter(|url| **url != member.public).cloned().collect();
                if !peers.is_empty() {
                    command.arg(format!("--peers={}", peers.join(",")));
                }
            }
            None => {
                command.arg("--join");
            }
        }
        let log = std::fs::OpenOptions::new().create(true).append(true).open(log).unwrap();
        member.process = Some(ChildProcess::spawn(command.stdout(Stdio::null()).stderr(log)));
    }

    /// Cuts or heals every link between `apart` and the others, in both directions.
    pub(crate) fn part(&self, apart: usize, cut: bool) {
        for other in (0..self.links.len()).filter(|other| *other != apart) {
            self.links[apart][other].set(cut);
            self.links[other][apart].set(cut);
        }
    }

    /// The link that `from` opens to `to`.
    pub(crate) fn link(&self, from: usize, to: usize) -> &Link {
        &self.links[from][to]
    }

    /// The links that `from` opens to the others, and those that they open to it.
    pub(crate) fn links_of(&self, from: usize) -> impl Iterator<Item = [&Link; 2]> {
        let others = (0..self.links.len()).filter(move |other| *other != from);
        others.map(move |other| [&self.links[from][other], &self.links[other][from]])
    }

    /// Sets a member's wall clock ahead, or back.
    pub(crate) fn set_clock(&self, index: usize, seconds: i64) {
        use std::os::unix::fs::FileExt as _;
        let path = self.dir.path().join(format!("clock-{index}"));
        let file = std::fs::File::options().write(true).create(true).truncate(false).open(path);
        file.unwrap().write_all_at(&seconds.to_ne_bytes(), 0).unwrap();
    }

    /// Connections that a cut has silenced so far.
    pub(crate) fn silenced(&self) -> u64 {
        self.links.iter().flatten().map(Link::silenced).sum()
    }

    pub(crate) fn pid(&self, index: usize) -> u32 {
        self.members[index].process.as_ref().unwrap().0.id()
    }

    pub(crate) fn signal(&self, index: usize, signal: &str) {
        self.members[index].process.as_ref().unwrap().signal(&format!("-{signal}"));
    }

    /// Sends SIGKILL and reaps the process.
    pub(crate) fn kill(&mut self, index: usize) {
        drop(self.members[index].process.take().unwrap());
    }

    /// Stops a member as an operator does.
    pub(crate) async fn stop(&mut self, index: usize) {
        self.signal(index, "TERM");
        self.until_ended(index).await;
    }

    pub(crate) async fn stop_all(&mut self) {
        for index in self.running() {
            self.stop(index).await;
        }
    }

    pub(crate) fn has_ended(&mut self, index: usize) -> bool {
        self.members[index].process.as_mut().unwrap().0.try_wait().unwrap().is_some()
    }

    /// Waits for a process to exit, and stops counting it as running.
    pub(crate) async fn until_ended(&mut self, index: usize) {
        self.members[index].process.take().unwrap().ended(HEAL).await;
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
        self.client.send(method, &self.url(index, path), headers, body.into(), Duration::from_secs(2)).await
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
            let patience = Duration::from_secs(10);
            let answer = self.client.send(method.clone(), &url, &[], body.clone(), patience).await.ok()?;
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

/// Polls until there is a result; fails after [`HEAL`].
pub(crate) async fn until<T>(what: &str, poll: impl AsyncFnMut() -> Option<T>) -> T {
    wait_for(what, HEAL, poll).await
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
