//! A pipeline whose edge speaks TLS, and connections to it.

use std::net::SocketAddr;
use std::sync::Arc;

use queuebench_pipeline::config::{Settings, TlsConfig};
use queuebench_pipeline::embedded::{self, Embedded};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

/// A certificate for `localhost`, and clients that trust it.
pub(crate) struct Identity {
    pub(crate) server: TlsConfig,
    roots: Arc<rustls::RootCertStore>,
    /// Holds the files that `server` names.
    _folder: TempDir,
}

impl Identity {
    pub(crate) fn make() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let made = rcgen::generate_simple_self_signed(vec!["localhost".into()]).unwrap();
        let (certificates, key) = (folder.path().join("cert.pem"), folder.path().join("key.pem"));
        std::fs::write(&certificates, made.cert.pem()).unwrap();
        std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        Self { server: TlsConfig { port: 0, certificates, key }, roots: Arc::new(roots), _folder: folder }
    }

    /// A connection that offers one protocol.
    pub(crate) async fn connect(&self, to: SocketAddr, alpn: &[u8]) -> TlsStream<TcpStream> {
        self.try_connect(to, alpn).await.unwrap()
    }

    /// Fails if the server presents another certificate.
    pub(crate) async fn try_connect(
        &self,
        to: SocketAddr,
        alpn: &[u8],
    ) -> std::io::Result<TlsStream<TcpStream>> {
        #[allow(deprecated, reason = "newer rustls prefers a provider with post-quantum algorithms")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut client = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(Arc::clone(&self.roots))
            .with_no_client_auth();
        client.alpn_protocols = vec![alpn.to_vec()];
        let stream = TcpStream::connect(to).await.unwrap();
        let name = rustls::pki_types::ServerName::try_from("localhost").unwrap();
        tokio_rustls::TlsConnector::from(Arc::new(client)).connect(name, stream).await
    }
}

/// A pipeline in this process with a certificate of its own.
pub(crate) struct TlsEdge {
    pub(crate) pipeline: Embedded,
    identity: Identity,
}

impl TlsEdge {
    pub(crate) async fn start(mut settings: Settings) -> Self {
        let identity = Identity::make();
        settings.gateway.tls = Some(identity.server.clone());
        Self { pipeline: embedded::start(settings).await.unwrap(), identity }
    }

    /// A connection that offers one protocol.
    pub(crate) async fn connect(&self, alpn: &[u8]) -> TlsStream<TcpStream> {
        self.identity.connect(self.pipeline.gateway.tls_address().unwrap(), alpn).await
    }
}
