//! TLS on the ports of a node and towards its peers.
//!
//! Without TLS options, connections are plain. With them, every connection uses TLS 1.2 or 1.3, and servers are
//! verified against the cluster's certificate authority. A client certificate must come from that authority too; the
//! application decides which routes require one. A port runs at most `HANDSHAKES_MAX` handshakes at once. A handshake
//! starts only at the first byte, and must end within `HANDSHAKE_TIMEOUT` after the connection was accepted.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use queuebench_service::certificates::Certificate;
pub use queuebench_service::server::Remote;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use tokio::io::{AsyncRead, AsyncWrite};

pub mod connector;

/// Handshakes in flight on one port; further connections wait for their turn.
pub(crate) const HANDSHAKES_MAX: usize = 256;

/// A handshake that takes longer is broken off.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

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
    pub server: Arc<ServerConfig>,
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
    #[allow(deprecated, reason = "newer rustls prefers a provider with post-quantum algorithms")]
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
        #[allow(deprecated, reason = "newer rustls prefers a provider with post-quantum algorithms")]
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
        Ok(Self { server: Arc::new(server), client, certificate })
    }
}

/// A connection, plain or not.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}
