//! Where a simulation takes the place of the operating system.
//!
//! While a thread has a [`Host`], the members on it listen and connect through that host, and their leases follow the
//! runtime's clock. Only `queuebench-simulation` sets one. This is no feature of the crate, because a feature that only the
//! tests turn on would make `cargo bench` compile the crate again, with all above it.

use std::{
    cell::RefCell,
    error::Error,
    fmt::Debug,
    io,
    net::SocketAddr,
    rc::Rc,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body_util::{BodyExt as _, combinators::UnsyncBoxBody};
use hyper::body::Incoming;
use queuebench_service::server::{Handler, Peer};
use tokio::io::DuplexStream;
use tokio_util::sync::CancellationToken;

use crate::{identity::Identity, log::Flusher};

/// A connection that is being opened.
pub type Connecting = BoxFuture<'static, io::Result<DuplexStream>>;

type BoxedResponse = Response<UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>>;

/// Any [`Handler`].
pub type BoxedHandler =
    Arc<dyn Fn(Peer, Request<Incoming>) -> BoxFuture<'static, BoxedResponse> + Send + Sync>;

/// A simulated machine.
pub trait Host {
    /// Opens a port, or any free one for 0.
    ///
    /// # Errors
    /// When the port is taken.
    fn listen(&self, port: u16) -> io::Result<Box<dyn Port>>;
    /// Connects to whichever machine has this port.
    fn connect(&self, port: u16) -> Connecting;
    /// Learns of a member that starts on this machine.
    fn attach(&self, storage: Storage);
}

/// An open port of a [`Host`].
pub trait Port: Debug + Send + Sync {
    /// Where it listens.
    fn local_addr(&self) -> SocketAddr;
    /// Serves HTTP until `stop`, and then finishes the requests in flight.
    fn serve(self: Box<Self>, handler: BoxedHandler, stop: CancellationToken) -> BoxFuture<'static, ()>;
}

/// The parts of a member that live outside of its runtime.
#[derive(Debug)]
pub struct Storage {
    pub(crate) log: Flusher,
    pub(crate) identity: Weak<Identity>,
}

impl Storage {
    /// Returns once the log has written all that is queued.
    pub fn flush(&self) {
        self.log.flush();
    }

    /// Unlocks the data directory, as the death of a process does.
    pub fn release(&self) {
        if let Some(identity) = self.identity.upgrade() {
            identity.release();
        }
    }
}

thread_local! {
    static CURRENT: RefCell<Option<Rc<dyn Host>>> = const { RefCell::new(None) };
}

/// Sets the host of this thread. With `None`, it uses the operating system again.
pub fn set(host: Option<Rc<dyn Host>>) {
    CURRENT.set(host);
}

/// Calls `act` with the host of this thread, if it has one.
pub(crate) fn with<T>(act: impl FnOnce(&dyn Host) -> T) -> Option<T> {
    CURRENT.with_borrow(|host| {
        let host = host.as_deref()?;
        Some(act(host))
    })
}

pub(crate) fn is_simulated() -> bool {
    CURRENT.with_borrow(Option::is_some)
}

pub(crate) fn boxed(handler: impl Handler) -> BoxedHandler {
    Arc::new(move |peer, request| {
        let handler = handler.clone();
        Box::pin(async move {
            let response = handler.respond(peer, request).await;
            response.map(box_body)
        })
    })
}

fn box_body<B>(body: B) -> UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>
where
    B: hyper::body::Body<Data = Bytes, Error: Error + Send + Sync> + Send + 'static,
{
    body.map_err(Into::into).boxed_unsync()
}
