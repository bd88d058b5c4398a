//! Ports and connections. All machines share one range of ports, as processes on loopback do, so a host name means nothing.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    io,
    net::{Ipv4Addr, SocketAddr},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::future::BoxFuture;
use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use parking_lot::Mutex;
use queuebench_raft::{
    host::{BoxedHandler, Connecting, Port},
    tls::Stream,
};
use queuebench_service::server::{Peer, Remote};
use tokio::{io::DuplexStream, net::TcpStream, runtime::Handle, sync::mpsc, task::JoinSet};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{TESTER, network::SimulatedNetwork};

const MACHINES_MAX: usize = 64;
const ROUND_TRIP: Duration = Duration::from_millis(2);
/// Where the ports begin that are chosen for a listener on port 0.
const FIRST_CHOSEN_PORT: u16 = 40_000;

/// The machine that listens on a port, and the connections that it has yet to accept.
type Backlog = (usize, mpsc::UnboundedSender<DuplexStream>);

pub(crate) struct Sockets {
    pub(crate) network: Arc<SimulatedNetwork>,
    /// The network runs on the tester's runtime, which is never killed or paused.
    runtime: Handle,
    ports: Mutex<BTreeMap<u16, Backlog>>,
}

impl Sockets {
    pub(crate) fn new(runtime: Handle) -> Arc<Self> {
        let network = {
            let _clock = runtime.enter();
            SimulatedNetwork::new(MACHINES_MAX, ROUND_TRIP, 0)
        };
        Arc::new(Self { network, runtime, ports: Mutex::default() })
    }

    pub(crate) fn listen(&self, machine: usize, port: u16) -> io::Result<Listener> {
        let mut ports = self.ports.lock();
        let unused = (FIRST_CHOSEN_PORT..u16::MAX).find(|port| !ports.contains_key(port));
        let port = if port == 0 { unused.ok_or(io::ErrorKind::AddrNotAvailable)? } else { port };
        if ports.get(&port).is_some_and(|(_, backlog)| !backlog.is_closed()) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (backlog, connections) = mpsc::unbounded_channel();
        ports.insert(port, (machine, backlog));
        Ok(Listener { port, connections })
    }

    pub(crate) fn connect(&self, from: usize, port: u16) -> Connecting {
        let listening = self.ports.lock().get(&port).cloned();
        let network = self.network.clone();
        let connecting = AbortOnDropHandle::new(self.runtime.spawn(async move {
            let Some((to, backlog)) = listening else {
                tokio::time::sleep(ROUND_TRIP).await;
                return None;
            };
            let (near, far) = network.connect(from, to).await;
            backlog.send(far).ok()?;
            Some(near)
        }));
        Box::pin(async { connecting.await?.ok_or_else(|| io::ErrorKind::ConnectionRefused.into()) })
    }
}

/// Connects the test to `host:port`: on the simulated network within a simulation, and by TCP otherwise.
///
/// # Errors
/// When nothing listens there.
pub async fn connect(address: &str) -> io::Result<Box<dyn Stream>> {
    if !crate::is_running() {
        return Ok(Box::new(TcpStream::connect(address).await?));
    }
    let port = address.rsplit(':').next().and_then(|port| port.parse().ok());
    let connecting = crate::world().sockets.connect(TESTER, port.ok_or(io::ErrorKind::InvalidInput)?);
    Ok(Box::new(connecting.await?))
}

/// A port on the simulated network.
#[derive(Debug)]
pub struct Listener {
    port: u16,
    connections: mpsc::UnboundedReceiver<DuplexStream>,
}

impl Listener {
    /// Opens a free port on the test's own machine.
    pub fn open() -> Self {
        crate::world().sockets.listen(TESTER, 0).expect("a port is free")
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    /// Waits for the next connection.
    pub async fn accept(&mut self) -> DuplexStream {
        self.connections.recv().await.expect("the table of ports outlives its listeners")
    }
}

impl Port for Listener {
    fn local_addr(&self) -> SocketAddr {
        self.address()
    }

    fn serve(mut self: Box<Self>, handler: BoxedHandler, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut connections = JoinSet::new();
            while let Some(stream) = stop.run_until_cancelled(self.accept()).await {
                while connections.try_join_next().is_some() {}
                connections.spawn(serve_connection(stream, handler.clone(), stop.clone()));
            }
            drop(self);
            while connections.join_next().await.is_some() {}
        })
    }
}

async fn serve_connection(stream: DuplexStream, handler: BoxedHandler, stop: CancellationToken) {
    let remote = Remote { address: (Ipv4Addr::LOCALHOST, 1).into(), certified: false };
    let service = service_fn(move |request| {
        let response = handler(Peer { remote, over_limit: false }, request);
        async { Ok::<_, Infallible>(response.await) }
    });
    let http = auto::Builder::new(TokioExecutor::new());
    let mut connection = pin!(http.serve_connection_with_upgrades(TokioIo::new(stream), service));
    tokio::select! {
        _ = connection.as_mut() => return,
        () = stop.cancelled() => {}
    }
    connection.as_mut().graceful_shutdown();
    // The client sees an error of the connection itself.
    let _ = connection.await;
}
