//! Links between the members of a cluster of child processes, each of which can be cut.
//!
//! Members reach each other through TCP proxies in this process. All share the loopback address, so a shared proxy
//! identifies the caller by the process that owns the socket, and does so only once there is a fault. Each pair of
//! members thus has a link in each direction, for any kind of server. Traffic from a non-member, such as a redirected
//! client, always passes.
//!
//! A cut is silent, as in a network that drops packets: connections stay open and nothing arrives. Healing closes the
//! silenced connections, and new ones pass. A proxy carries at most 1,024 connections and closes further ones
//! immediately.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::{BoxFuture, OptionFuture};
use parking_lot::Mutex;
use queuebench_os::LinuxOnly;
use queuebench_os::network::{Sockets, sockets_of};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use crate::descendants;
use crate::link_fault::{LinkFault, Wire};

/// Maximum concurrent connections per proxy.
const CONNECTIONS_MAX: usize = 1024;
/// Bytes that a degraded link buffers per direction before it applies back-pressure.
const DELAYED_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bytes forwarded per read.
const BUFFER_BYTES: usize = 64 * 1024;

/// The links of one cluster. Members are numbered by the caller.
#[derive(Debug, Default)]
pub struct Links {
    state: Arc<State>,
    proxies: Mutex<Vec<AbortOnDropHandle<()>>>,
}

#[derive(Debug, Default)]
struct State {
    faults: watch::Sender<Vec<ActiveFault>>,
    /// The pid of each running member.
    processes: Mutex<HashMap<usize, i32>>,
    connections: Mutex<Vec<Weak<Connection>>>,
    /// Allows one scan of `/proc` at a time; the next scan covers all callers that waited.
    scan_lock: tokio::sync::Mutex<()>,
}

/// A fault on the links between one side's members and the rest.
#[derive(Debug)]
struct ActiveFault {
    side: BTreeSet<usize>,
    fault: LinkFault,
    was_hit: AtomicBool,
}

/// A connection through a proxy.
#[derive(Debug)]
struct Connection {
    from: SocketAddr,
    proxy: SocketAddr,
    to: usize,
    /// Who opened the connection, once identified.
    dialer: OnceLock<Dialer>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dialer {
    Member(usize),
    /// Not a member.
    NonMember,
    /// The caller closed the connection before it was identified.
    Gone,
}

impl Links {
    /// Applies `fault` to the links between the members in `side` and the rest.
    pub async fn inject(&self, side: BTreeSet<usize>, fault: LinkFault) {
        // Identify all connections in one scan before the fault; during it, healthy links would have to wait for scans.
        self.state.identify().await;
        self.state
            .faults
            .send_modify(|faults| faults.push(ActiveFault { side, fault, was_hit: false.into() }));
    }

    /// Ends the fault on `side`; returns whether it affected any traffic.
    pub fn heal(&self, side: &BTreeSet<usize>) -> bool {
        let mut was_hit = false;
        self.state.faults.send_modify(|faults| {
            for broken in faults.extract_if(.., |broken| broken.side == *side) {
                was_hit |= broken.was_hit.into_inner();
            }
        });
        was_hit
    }

    /// Opens a proxy to `member`'s `port`, dedicated to member `from` if given; returns the proxy's address.
    pub fn open(
        &self,
        from: Option<usize>,
        member: usize,
        port: u16,
    ) -> BoxFuture<'_, io::Result<SocketAddr>> {
        // An `async fn` would be compiled with its caller, and the proxy would lose this crate's optimisation.
        Box::pin(self.start_proxy(from, member, port))
    }

    async fn start_proxy(&self, from: Option<usize>, member: usize, port: u16) -> io::Result<SocketAddr> {
        if from.is_none() {
            LinuxOnly::LinkFaults.require()?;
        }
        let dialer = from.map_or_else(OnceLock::new, |from| OnceLock::from(Dialer::Member(from)));
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let state = Arc::clone(&self.state);
        let proxy = tokio::spawn(async move {
            let mut open = JoinSet::new();
            loop {
                let accepted = listener.accept().await;
                while open.try_join_next().is_some() {}
                // A connection over the limit is dropped, which closes it. Failed accepts are ignored.
                if let Ok((near, from)) = accepted
                    && open.len() < CONNECTIONS_MAX
                {
                    let connection =
                        Arc::new(Connection { from, proxy: address, to: member, dialer: dialer.clone() });
                    let mut all = state.connections.lock();
                    all.retain(|known| known.strong_count() > 0);
                    all.push(Arc::downgrade(&connection));
                    drop(all);
                    open.spawn(forward_connection(near, port, connection, Arc::clone(&state)));
                }
            }
        });
        self.proxies.lock().push(AbortOnDropHandle::new(proxy));
        Ok(address)
    }
}

impl State {
    /// Identifies the dialer of every connection that has none yet.
    async fn identify(self: &Arc<Self>) {
        let _turn = self.scan_lock.lock().await;
        let open = |connection: &Weak<Connection>| connection.upgrade().filter(|c| c.dialer.get().is_none());
        let unknown: Vec<_> = self.connections.lock().iter().filter_map(open).collect();
        if !unknown.is_empty() {
            let state = Arc::clone(self);
            let looked = spawn_blocking(move || state.resolve_dialers(&unknown)).await;
            looked.expect("looking for sockets does not panic");
        }
    }

    /// Matches the connections against the sockets that each member's processes hold now.
    fn resolve_dialers(&self, connections: &[Arc<Connection>]) {
        let mut members = HashMap::new();
        for (member, pid) in self.processes.lock().clone() {
            members.extend(descendants(pid).into_iter().flat_map(sockets_of).map(|socket| (socket, member)));
        }
        let sockets = Sockets::default();
        for connection in connections {
            let dialer = match sockets.inode(connection.from, connection.proxy) {
                None => Dialer::Gone,
                Some(socket) => {
                    members.get(&socket).map_or(Dialer::NonMember, |member| Dialer::Member(*member))
                }
            };
            let _ = connection.dialer.set(dialer);
        }
    }
}

impl Connection {
    /// The fault that applies to bytes sent to the accepting member, or from it if `is_reply`.
    fn fault(&self, faults: &[ActiveFault], is_reply: bool) -> Option<LinkFault> {
        let (from, to) = match *self.dialer.get()? {
            Dialer::Member(dialer) if is_reply => (self.to, dialer),
            Dialer::Member(dialer) => (dialer, self.to),
            Dialer::Gone => return faults.first().map(|broken| broken.fault),
            Dialer::NonMember => return None,
        };
        let broken = faults.iter().find(|ActiveFault { side, fault, .. }| {
            side.contains(&from) != side.contains(&to)
                && (*fault != LinkFault::CutOneWay || side.contains(&from))
        })?;
        broken.was_hit.store(true, Relaxed);
        Some(broken.fault)
    }
}

/// One member's side of the links.
#[derive(Clone, Debug)]
pub struct MemberLinks {
    /// The links of its cluster.
    pub links: Arc<Links>,
    /// Its number.
    pub member: usize,
}

impl MemberLinks {
    /// Records the member's current pid.
    pub fn runs_as(&self, pid: i32) {
        self.links.state.processes.lock().insert(self.member, pid);
    }

    /// Cuts the member off from all others.
    pub async fn cut(&self) {
        self.links.inject([self.member].into(), LinkFault::Cut).await;
    }

    /// Ends the cut.
    pub fn heal(&self) {
        self.links.heal(&[self.member].into());
    }
}

/// Forwards a connection's bytes in both directions until it ends or a cut silences it.
async fn forward_connection(near: TcpStream, port: u16, connection: Arc<Connection>, state: Arc<State>) {
    let Ok(far) = TcpStream::connect(("127.0.0.1", port)).await else { return };
    let _ = (near.set_nodelay(true), far.set_nodelay(true));
    let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
    // Wait for both directions: a half-closed connection may still expect responses.
    let _ = tokio::try_join!(
        forward(near_in, far_out, &connection, &state, false),
        forward(far_in, near_out, &connection, &state, true),
    );
}

/// Forwards one direction. Fails when the connection breaks, or when a cut that silenced it is healed.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    connection: &Arc<Connection>,
    state: &Arc<State>,
    is_reply: bool,
) -> io::Result<()> {
    let mut faults = state.faults.subscribe();
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut wire = Wire::new(connection.to as u64 * 2 + u64::from(is_reply));
    let (mut delayed, mut delayed_bytes, mut is_open) = (VecDeque::<(Instant, Vec<u8>)>::new(), 0, true);
    loop {
        let due = delayed.front().map(|(due, _)| *due);
        let read = tokio::select! {
            read = from.read(&mut buffer), if is_open && delayed_bytes < DELAYED_BYTES_MAX => read?,
            Some(()) = OptionFuture::from(due.map(sleep_until)) => {
                while let Some((_, bytes)) = delayed.pop_front_if(|(due, _)| *due <= Instant::now()) {
                    delayed_bytes -= bytes.len();
                    to.write_all(&bytes).await?;
                }
                continue;
            }
            Ok(()) = faults.changed(), if due.is_some() => {
                // A healed link delivers its backlog at once.
                if connection.fault(&faults.borrow(), is_reply).is_none() {
                    delayed.iter_mut().for_each(|(due, _)| *due = Instant::now());
                }
                continue;
            }
            else => return to.shutdown().await,
        };
        is_open = read > 0;
        if !faults.borrow().is_empty() && connection.dialer.get().is_none() {
            state.identify().await;
        }
        let fault = connection.fault(&faults.borrow(), is_reply);
        let due = match fault {
            None if delayed.is_empty() => {
                to.write_all(&buffer[..read]).await?;
                continue;
            }
            None => Instant::now(),
            Some(LinkFault::Degraded(link)) => wire.arrival(Instant::now(), read, link),
            Some(LinkFault::Cut | LinkFault::CutOneWay) => {
                let _ = faults.wait_for(|faults| connection.fault(faults, is_reply) != fault).await;
                return Err(io::ErrorKind::ConnectionReset.into());
            }
        };
        delayed_bytes += read;
        delayed.push_back((due, buffer[..read].to_vec()));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use queuebench_waiting::until;

    use super::*;

    /// An echo server, and a proxy to it for a "member" that is this process.
    async fn echo_link() -> (MemberLinks, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut input, mut output) = stream.split();
                    let _ = tokio::io::copy(&mut input, &mut output).await;
                });
            }
        });
        let links = Arc::new(Links::default());
        let proxy = links.open(None, 0, port).await.unwrap();
        (MemberLinks { links, member: 1 }, proxy)
    }

    async fn echo(stream: &mut TcpStream) -> io::Result<()> {
        stream.write_all(b"x").await?;
        stream.read_exact(&mut [0; 1]).await.map(drop)
    }

    #[tokio::test]
    async fn a_cut_silences_a_members_link_and_a_healed_one_reconnects() {
        if queuebench_os::IS_PORTABLE {
            return;
        }
        let (link, proxy) = echo_link().await;
        link.runs_as(i32::try_from(std::process::id()).unwrap());
        let mut stream = TcpStream::connect(proxy).await.unwrap();
        echo(&mut stream).await.unwrap();
        link.cut().await;
        let silent = tokio::time::timeout(Duration::from_millis(100), echo(&mut stream)).await;
        assert!(silent.is_err(), "{silent:?}");
        let is_hit = async || link.links.state.faults.borrow()[0].was_hit.load(Relaxed);
        until("the byte has reached the cut", is_hit).await;
        link.heal();
        assert!(echo(&mut stream).await.is_err(), "what was sent into the cut is gone");
        echo(&mut TcpStream::connect(proxy).await.unwrap()).await.unwrap();
    }

    #[tokio::test]
    async fn a_degraded_link_delays_both_directions_and_loses_nothing() {
        if queuebench_os::IS_PORTABLE {
            return;
        }
        let (link, proxy) = echo_link().await;
        link.runs_as(i32::try_from(std::process::id()).unwrap());
        let mut stream = TcpStream::connect(proxy).await.unwrap();
        let latency = Duration::from_millis(40);
        link.links
            .inject([1].into(), LinkFault::Degraded(crate::Degradation { latency, ..Default::default() }))
            .await;
        let begin = Instant::now();
        echo(&mut stream).await.unwrap();
        assert!(begin.elapsed() >= 2 * latency);
        assert!(link.links.heal(&[1].into()));
        echo(&mut stream).await.unwrap();
    }

    #[test]
    fn a_fault_partitions_one_side_in_the_stated_direction() {
        let met = |fault, side: &[usize]| {
            let at = SocketAddr::from(([127, 0, 0, 1], 1));
            let connection = Connection { from: at, proxy: at, to: 1, dialer: Dialer::Member(0).into() };
            let faults = [ActiveFault { side: side.iter().copied().collect(), fault, was_hit: false.into() }];
            [false, true].map(|is_reply| connection.fault(&faults, is_reply).is_some())
        };
        assert_eq!(met(LinkFault::Cut, &[0]), [true, true]);
        assert_eq!(met(LinkFault::Cut, &[0, 1]), [false, false]);
        assert_eq!(met(LinkFault::CutOneWay, &[0]), [true, false]);
        assert_eq!(met(LinkFault::CutOneWay, &[1]), [false, true]);
    }

    #[tokio::test]
    async fn non_members_are_not_cut_off() {
        if queuebench_os::IS_PORTABLE {
            return;
        }
        let (link, proxy) = echo_link().await;
        link.cut().await;
        echo(&mut TcpStream::connect(proxy).await.unwrap()).await.unwrap();
    }
}
