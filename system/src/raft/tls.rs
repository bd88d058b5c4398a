//! TLS on the ports of a node and towards its peers.
//!
//! Without TLS options, connections are plain. With them, every connection uses TLS 1.2 or 1.3, and servers are
//! verified against the cluster's certificate authority. A client certificate must come from that authority too; the
//! application decides which routes require one. A port runs at most [`HANDSHAKES_MAX`] handshakes at once, each for at
//! most [`HANDSHAKE_TIMEOUT`]. A handshake starts only at the first byte. As many connections again may wait for their
//! first byte; beyond that, the oldest is closed.

use std::{
    collections::VecDeque,
    fmt, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use queuebench_service::certificates::{Certificate, log_refusal};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    task::{AbortHandle, JoinSet},
};
use tokio_rustls::TlsAcceptor;

#[doc(hidden)]
pub mod connector;

/// Handshakes in flight on one port; further connections wait in the listener's backlog.
pub const HANDSHAKES_MAX: usize = 256;

/// A handshake that takes longer is broken off.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Paths of the PEM files, and the policy for client certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsOptions {
    /// This node's certificate chain. The certificate must name the addresses at which others reach the node, and be
    /// valid for both server and client authentication.
    pub certificates: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The authority that signed the certificates of all members.
    pub authority: PathBuf,
    /// Whether non-public routes require a client certificate signed by the authority.
    pub require_client_certificates: bool,
}

/// A certificate or key cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

/// TLS settings for both directions.
#[derive(Clone)]
pub struct Tls {
    /// For incoming connections.
    pub acceptor: TlsAcceptor,
    /// For outgoing connections.
    pub client: Arc<ClientConfig>,
    /// The node's certificate, used in both directions. It is reloaded when its files change.
    pub certificate: Arc<Certificate>,
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let read = read.map_err(|error| TlsError(format!("{}: {error}", path.display())))?;
    if read.is_empty() {
        return Err(TlsError(format!("{}: no certificate in it", path.display())));
    }
    Ok(read)
}

fn roots(authority: &Path) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(authority)? {
        roots.add(certificate).map_err(|error| TlsError(format!("{}: {error}", authority.display())))?;
    }
    Ok(Arc::new(roots))
}

fn identity(
    chain: &Path,
    key: &Path,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let private = PrivateKeyDer::from_pem_file(key);
    Ok((certificates(chain)?, private.map_err(|error| TlsError(format!("{}: {error}", key.display())))?))
}

fn failed(error: impl fmt::Display) -> TlsError {
    TlsError(error.to_string())
}

/// Builds a client configuration that trusts `authority` and presents the certificate and key in `own`, if given.
///
/// # Errors
/// When a file cannot be used.
pub fn client(authority: &Path, own: Option<(&Path, &Path)>) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(failed)?
        .with_root_certificates(roots(authority)?);
    Ok(Arc::new(match own {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => {
            let (chain, key) = identity(chain, key)?;
            builder.with_client_auth_cert(chain, key).map_err(failed)?
        }
    }))
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads the files that the options name.
    ///
    /// # Errors
    /// When a file cannot be read, the key does not match its certificate, or the certificate has expired or was signed
    /// by another authority.
    pub fn load(options: &TlsOptions) -> Result<Self, TlsError> {
        let roots = roots(&options.authority)?;
        let certificate = Certificate::signed_by(&options.certificates, &options.key, Some(roots.clone()))
            .map_err(failed)?;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
            .allow_unauthenticated()
            .build()
            .map_err(failed)?;
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(failed)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(certificate.clone());
        // gRPC clients require HTTP/2 to be negotiated by ALPN.
        server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let mut client = client(&options.authority, None)?;
        Arc::make_mut(&mut client).client_auth_cert_resolver = certificate.clone();
        Ok(Self { acceptor: TlsAcceptor::from(Arc::new(server)), client, certificate })
    }
}

/// A connection, plain or not.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The remote end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remote {
    /// Its address.
    pub address: SocketAddr,
    /// Whether it presented a certificate signed by the cluster's authority.
    pub certified: bool,
}

type Accepted = (Box<dyn Stream>, Remote);

/// Accepts connections, with a handshake if there is TLS.
pub struct SecureListener {
    tcp: TcpListener,
    acceptor: Option<TlsAcceptor>,
    handshakes: JoinSet<Option<Accepted>>,
    /// Connections that have sent nothing yet; `oldest` lists them by age.
    silent: JoinSet<Option<(TcpStream, SocketAddr)>>,
    oldest: VecDeque<AbortHandle>,
}

impl fmt::Debug for SecureListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecureListener").field("tcp", &self.tcp).finish_non_exhaustive()
    }
}

impl SecureListener {
    /// With an acceptor, every connection begins with a handshake.
    pub fn new(tcp: TcpListener, acceptor: Option<TlsAcceptor>) -> Self {
        Self { tcp, acceptor, handshakes: JoinSet::new(), silent: JoinSet::new(), oldest: VecDeque::new() }
    }

    /// Waits for the first byte before the handshake begins.
    fn listen(&mut self, tcp: TcpStream, address: SocketAddr) {
        self.oldest.retain(|waiting| !waiting.is_finished());
        if self.oldest.len() >= HANDSHAKES_MAX
            && let Some(oldest) = self.oldest.pop_front()
        {
            oldest.abort();
        }
        self.oldest.push_back(self.silent.spawn(async move {
            let heard = tokio::time::timeout(HANDSHAKE_TIMEOUT, tcp.readable()).await;
            heard.is_ok_and(|heard| heard.is_ok()).then_some((tcp, address))
        }));
    }
}

async fn handshake(acceptor: TlsAcceptor, tcp: TcpStream, address: SocketAddr) -> Option<Accepted> {
    let shaken = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(tcp)).await;
    match shaken {
        Ok(Ok(stream)) => {
            let certified = stream.get_ref().1.peer_certificates().is_some_and(|chain| !chain.is_empty());
            Some((Box::new(stream), Remote { address, certified }))
        }
        Ok(Err(error)) => {
            log_refusal(address.ip(), &error);
            None
        }
        Err(_) => None,
    }
}

impl axum::serve::Listener for SecureListener {
    type Io = Box<dyn Stream>;
    type Addr = Remote;

    async fn accept(&mut self) -> Accepted {
        loop {
            let (tcp, address) = tokio::select! {
                Some(done) = self.handshakes.join_next() => match done {
                    Ok(Some(accepted)) => return accepted,
                    _ => continue,
                },
                Some(heard) = self.silent.join_next(), if self.handshakes.len() < HANDSHAKES_MAX => {
                    if let (Ok(Some((tcp, address))), Some(acceptor)) = (heard, &self.acceptor) {
                        self.handshakes.spawn(handshake(acceptor.clone(), tcp, address));
                    }
                    continue;
                }
                accepted = self.tcp.accept(), if self.silent.len() <= 2 * HANDSHAKES_MAX => match accepted {
                    Ok(accepted) => accepted,
                    Err(error) => {
                        // Most likely out of file descriptors; closing connections will free some.
                        tracing::warn!(%error, "a connection was not accepted");
                        tokio::time::sleep(Duration::from_millis(50)).await;
                        continue;
                    }
                },
            };
            // Small responses must not wait for a delayed ACK. A failure here only costs latency.
            let _ = tcp.set_nodelay(true);
            if self.acceptor.is_none() {
                return (Box::new(tcp), Remote { address, certified: false });
            }
            self.listen(tcp, address);
        }
    }

    fn local_addr(&self) -> io::Result<Remote> {
        self.tcp.local_addr().map(|address| Remote { address, certified: false })
    }
}
