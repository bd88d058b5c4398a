//! Clusters of several nodes, on a simulated network or on loopback, and waiting for them.

use openraft::RaftMetrics;
use parking_lot::Mutex;
use queuebench_simulation::network::SimulatedNetwork;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};

use super::*;
use crate::network::connector::PeerConnector;

/// The clock waits for the logs' threads at this interval. A flush seems to take that long at most.
pub(super) const FLUSH_TIME: Duration = Duration::from_millis(5);

type Running<M> = Mutex<BTreeMap<usize, Arc<Node<M>>>>;

/// Places for members on a simulated network. The runtime's clock must be paused.
pub(super) struct Places<M: Machine> {
    pub(super) network: Arc<SimulatedNetwork>,
    pub(super) urls: Vec<String>,
    running: Arc<Running<M>>,
    _flushes: AbortOnDropHandle<()>,
}

impl<M: Machine> Places<M> {
    pub(super) fn new(size: usize, round_trip: Duration, seed: u64) -> Self {
        let running: Arc<Running<M>> = Arc::default();
        let members = running.clone();
        let flushes = tokio::spawn(async move {
            loop {
                tokio::time::sleep(FLUSH_TIME).await;
                let nodes: Vec<_> = members.lock().values().cloned().collect();
                finish_flushes(&nodes).await;
            }
        });
        Self {
            network: SimulatedNetwork::new(size, round_trip, seed),
            urls: (0..size).map(|member| format!("http://member:{member}")).collect(),
            running,
            _flushes: AbortOnDropHandle::new(flushes),
        }
    }

    /// For members that are close to each other.
    pub(super) fn nearby(size: usize) -> Self {
        Self::new(size, Duration::from_millis(2), 0)
    }

    /// How the member in one place reaches the others.
    pub(super) fn connector(&self, from: usize) -> PeerConnector {
        let network = self.network.clone();
        let running = Arc::downgrade(&self.running);
        let dial = move |port: u16| {
            let to = usize::from(port);
            let network = network.clone();
            let running = running.clone();
            async move {
                let (near, far) = network.connect(from, to).await;
                let node = running.upgrade().and_then(|running| running.lock().get(&to).cloned());
                tokio::spawn(upgrade(far, node.ok_or(io::ErrorKind::ConnectionRefused)?));
                io::Result::Ok(near)
            }
            .boxed()
        };
        let mut connector = PeerConnector::default();
        connector.simulated = Some(Arc::new(dial));
        connector
    }

    /// The settings of one founder among all places, with its data in `dir`.
    pub(super) fn founder(&self, place: usize, dir: &Path) -> NodeConfig {
        let url = &self.urls[place];
        let dir = dir.join(place.to_string());
        NodeConfig {
            dial: self.connector(place),
            ..config(url, url, Membership::Founder(self.urls.clone()), &dir)
        }
    }

    /// Lets the others reach a node.
    pub(super) fn put(&self, place: usize, node: Arc<Node<M>>) {
        self.running.lock().insert(place, node);
    }

    pub(super) fn get(&self, place: usize) -> Arc<Node<M>> {
        self.running.lock()[&place].clone()
    }

    pub(super) fn take(&self, place: usize) -> Arc<Node<M>> {
        self.running.lock().remove(&place).unwrap()
    }

    pub(super) fn nodes(&self) -> Vec<Arc<Node<M>>> {
        self.running.lock().values().cloned().collect()
    }
}

impl Places<Echo> {
    pub(super) async fn start(&self, place: usize, config: NodeConfig) -> Arc<Node<Echo>> {
        let node = Node::start(config, Arc::default()).await.unwrap();
        self.put(place, node.clone());
        node
    }

    /// Founders of one cluster that reach one another.
    pub(super) async fn found(dir: &Path, size: usize) -> Self {
        let places = Self::nearby(size);
        for place in 0..size {
            places.start(place, places.founder(place, dir)).await;
        }
        places
    }
}

/// A paused clock jumps ahead whenever the runtime has nothing to do, also while a log's thread is at work.
pub(super) async fn finish_flushes<M: Machine>(nodes: &[Arc<Node<M>>]) {
    let owed_flush = |node: &Arc<Node<M>>| {
        node.log.lock().as_ref().filter(|log| log.is_flushing()).map(LogHandle::flusher)
    };
    while let Some(log) = nodes.iter().find_map(owed_flush) {
        log.flush();
        // A flush may be what the next one has waited for.
        tokio::task::yield_now().await;
    }
}

/// Listeners on free ports, and their URLs.
pub(super) async fn listen(count: usize) -> (Vec<TcpListener>, Vec<String>) {
    let (mut listeners, mut urls) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        urls.push(format!("http://{}", listener.local_addr().unwrap()));
        listeners.push(listener);
    }
    (listeners, urls)
}

/// Does what an application's HTTP server does for peers.
pub(super) async fn upgrade<M: Machine>(
    mut stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    node: Arc<Node<M>>,
) -> io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    stream.write_all(b"HTTP/1.1 101 Switching Protocols\r\n\r\n").await?;
    node.serve_peer(stream, Arc::new(NoApplication)).await;
    Ok(())
}

/// Lets peers reach a node, until the test ends or the task is aborted.
pub(super) fn serve<M: Machine>(listener: TcpListener, node: Arc<Node<M>>) -> tokio::task::JoinHandle<()> {
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(upgrade(stream, node.clone()));
        }
    })
}

pub(super) async fn until_metrics(
    node: &Node<Echo>,
    what: &str,
    holds: impl Fn(&RaftMetrics<Types>) -> bool + Send,
) {
    node.raft.wait(Some(DEADLINE)).metrics(holds, what).await.unwrap();
}

/// Writes at whichever of `nodes` leads. Returns its position among them and the index of the entry.
pub(super) async fn write(nodes: &[Arc<Node<Echo>>], value: &'static str) -> (usize, u64) {
    until("a leader takes a write", async || {
        for (member, node) in nodes.iter().enumerate().filter(|(_, node)| node.leads()) {
            if let Ok((index, _)) = node.write_at(value.into()).await {
                return Some((member, index));
            }
        }
        None
    })
    .await
}

pub(super) async fn stop_all(nodes: Vec<Arc<Node<Echo>>>) {
    for node in nodes {
        stop(node).await;
    }
}
