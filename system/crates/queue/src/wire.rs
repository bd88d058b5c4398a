//! Plain and TLS connections for backends that implement their server's protocol themselves.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, Error, InconsistentKeys, RootCertStore};
use url::Host;

use crate::address::{Address, Endpoint};

mod read_room;
pub(crate) mod trust;

#[allow(unused_imports, reason = "not every backend reads by itself")]
pub(crate) use read_room::ReadRoom;
use trust::{Verifier, Verify};

/// TLS settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tls {
    /// Certificates to trust, PEM. Default: those of the system.
    pub ca: Option<PathBuf>,
    /// The client certificate, PEM, if the server requires one.
    pub certificate: Option<PathBuf>,
    /// The client certificate's key, PEM.
    pub key: Option<PathBuf>,
}

/// A plain or TLS connection. Dynamic dispatch happens per read and write, not per message.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

/// Connects to `host:port`.
pub(crate) async fn connect(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Connects to a Unix socket.
pub(crate) async fn connect_local(path: &str) -> io::Result<Box<dyn Stream>> {
    #[cfg(unix)]
    return Ok(Box::new(tokio::net::UnixStream::connect(path).await?));
    #[cfg(not(unix))]
    Err(invalid(format!("{path}: this system has no Unix sockets")))
}

/// An error that no further attempt can mend.
pub(crate) fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, reason.into())
}

impl Tls {
    /// These settings with the files that the address names in these parameters.
    pub(crate) fn with_files(self, address: &Address, [ca, certificate, key]: [&str; 3]) -> Self {
        let file = |name| address.get(name).map(PathBuf::from);
        Self {
            ca: file(ca).or(self.ca),
            certificate: file(certificate).or(self.certificate),
            key: file(key).or(self.key),
        }
    }

    /// Sets `tls` in a backend's settings where the credentials ask for encryption.
    pub(crate) fn admit(settings: &mut serde_json::Value, credentials: &crate::Credentials) {
        let crate::Credentials { security_protocol, tls_ca, tls_certificate, tls_key, .. } = credentials;
        if security_protocol.is_some() || tls_ca.is_some() || tls_certificate.is_some() {
            settings["tls"] =
                serde_json::json!({ "ca": tls_ca, "certificate": tls_certificate, "key": tls_key });
        }
    }

    /// Encrypts a connection to `host:port`.
    pub(crate) async fn secure(
        &self,
        stream: TcpStream,
        address: &str,
        verify: Verify,
    ) -> io::Result<Box<TlsStream<TcpStream>>> {
        let name = match Endpoint::parse(address).map_err(io::Error::other)?.host {
            Host::Domain(name) => ServerName::try_from(name).map_err(io::Error::other)?,
            Host::Ipv4(address) => ServerName::IpAddress(address.into()),
            Host::Ipv6(address) => ServerName::IpAddress(address.into()),
        };
        let connector = TlsConnector::from(Arc::new(self.client(verify)?));
        // Report a rejected certificate as invalid input: that is the only error that callers do not retry.
        let secured = connector.connect(name, stream).await.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => io::Error::new(io::ErrorKind::InvalidInput, error),
            _ => error,
        });
        Ok(Box::new(secured?))
    }

    /// A connector that checks the server's authority and name.
    ///
    /// # Errors
    /// When a file cannot be used.
    pub fn connector(&self) -> io::Result<TlsConnector> {
        Ok(Arc::new(self.client(Verify::Host)?).into())
    }

    fn client(&self, verify: Verify) -> io::Result<ClientConfig> {
        let mut roots = RootCertStore::empty();
        let mut trusted = Vec::new();
        match &self.ca {
            _ if verify < Verify::Authority => {}
            Some(path) => {
                trusted = certificates(path)?;
                for certificate in &trusted {
                    roots.add(certificate.clone()).map_err(|error| unreadable(path, &error))?;
                }
            }
            None => {
                trusted = rustls_native_certs::load_native_certs().certs;
                roots.add_parsable_certificates(trusted.iter().cloned());
            }
        }
        #[allow(deprecated, reason = "newer rustls prefers a provider with post-quantum algorithms")]
        let provider = Arc::new(ring::default_provider());
        let own = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => Some(own_certificate(certificate, key, &provider)?),
            _ => None,
        };
        let are_named = self.ca.is_some() || std::env::var_os("SSL_CERT_FILE").is_some();
        let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier {
                verify,
                roots,
                trusted,
                are_named,
                provider,
            }));
        Ok(match own {
            Some(own) => config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => config.with_no_client_auth(),
        })
    }
}

/// The server judges a client's certificate. rustls cannot parse one of X.509 version 1, but it can send it.
fn own_certificate(certificate: &Path, key: &Path, provider: &CryptoProvider) -> io::Result<CertifiedKey> {
    let secret = PrivateKeyDer::from_pem_file(key).map_err(|error| unreadable(key, &error))?;
    let secret = provider.key_provider.load_private_key(secret).map_err(|error| unreadable(key, &error))?;
    let own = CertifiedKey::new(certificates(certificate)?, secret);
    match own.keys_match() {
        Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            Err(unreadable(key, &format!("it is not the key of {}", certificate.display())))
        }
        _ => Ok(own),
    }
}

fn certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match read {
        Ok(certificates) if certificates.is_empty() => Err(unreadable(path, &"it holds no certificate")),
        read => read.map_err(|error| unreadable(path, &error)),
    }
}

fn unreadable(path: &Path, error: &dyn std::fmt::Display) -> io::Error {
    invalid(format!("{}: {error}", path.display()))
}
