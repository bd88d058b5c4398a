//! Opens connections to peers, plain or with TLS, and presents this node's credentials.
//!
//! The peer's URL selects the transport: `https://` is refused without TLS settings. Each round trip has a time
//! limit of its own. So a distant peer is reached, and a silent one is given up as soon as a near one.

use std::{fmt, io, sync::Arc, time::Duration};

use rustls::{ClientConfig, pki_types::ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::wire::{Connection, WireError};
use crate::{
    address::MemberUrl,
    host::{self, Connecting},
};

/// Settings for connections to peers. The default is plain TCP without a secret.
#[derive(Clone, Default)]
pub struct PeerConnector {
    tls: Option<TlsConnector>,
    authorization: Option<Arc<str>>,
    #[cfg(test)]
    pub(crate) simulated: Option<Arc<SimulatedDial>>,
}

/// Connects to a port in a simulated network. Unlike a [`host`], it may differ between the members on one thread.
#[cfg(test)]
pub(crate) type SimulatedDial = dyn Fn(u16) -> Connecting + Send + Sync;

impl fmt::Debug for PeerConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (tls, secret) = (self.tls.is_some(), self.authorization.is_some());
        f.debug_struct("PeerConnector").field("tls", &tls).field("secret", &secret).finish()
    }
}

impl PeerConnector {
    /// Uses the given TLS settings, and sends `secret` as a bearer token.
    #[must_use]
    pub fn new(tls: Option<Arc<ClientConfig>>, secret: Option<&str>) -> Self {
        let authorization = secret.map(|secret| format!("authorization: Bearer {secret}\r\n").into());
        Self {
            tls: tls.map(TlsConnector::from),
            authorization,
            #[cfg(test)]
            simulated: None,
        }
    }

    /// Connects, and follows one redirect to the node's peer port. `limit` is for each round trip.
    pub(crate) async fn open(&self, url: &str, limit: Duration) -> Result<Connection, WireError> {
        match self.open_at(url, limit).await {
            Err(WireError::Moved(url)) => self.open_at(&url, limit).await,
            opened => opened,
        }
    }

    fn connect_simulated(&self, port: u16) -> Option<Connecting> {
        #[cfg(test)]
        if let Some(dial) = &self.simulated {
            return Some(dial(port));
        }
        host::with(|host| host.connect(port))
    }

    async fn open_at(&self, url: &str, limit: Duration) -> Result<Connection, WireError> {
        let MemberUrl { scheme, address, .. } =
            MemberUrl::parse(url).ok_or_else(|| WireError::Url(url.into()))?;
        let host_name = address.host_name();
        let authority = address.to_string();
        let header = self.authorization.as_deref().unwrap_or_default();
        if let Some(connecting) = self.connect_simulated(address.port) {
            let (source, sink) = tokio::io::split(within(limit, connecting).await??);
            return within(limit, Connection::upgrade(source, sink, &authority, header)).await?;
        }
        let tcp = within(limit, TcpStream::connect((host_name.as_str(), address.port))).await??;
        tcp.set_nodelay(true)?;
        if scheme == "http" {
            let (source, sink) = tcp.into_split();
            return within(limit, Connection::upgrade(source, sink, &authority, header)).await?;
        }
        let tls = self.tls.as_ref().ok_or_else(|| WireError::Url(url.into()))?;
        let name = ServerName::try_from(host_name).map_err(io::Error::other)?;
        let (source, sink) = tokio::io::split(within(limit, tls.connect(name, tcp)).await??);
        within(limit, Connection::upgrade(source, sink, &authority, header)).await?
    }
}

pub(super) async fn within<T>(limit: Duration, step: impl Future<Output = T>) -> Result<T, WireError> {
    tokio::time::timeout(limit, step).await.map_err(|_| WireError::Silent)
}
