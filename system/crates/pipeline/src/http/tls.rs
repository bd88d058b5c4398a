//! TLS configuration of a listener.

use std::io;
use std::sync::Arc;

use rustls::ServerConfig;

use crate::config::TlsConfig;
use queuebench_service::certificates::Certificate;
use queuebench_service::telemetry::metrics::Registry;

/// TLS 1.2 and 1.3 with these ALPN protocols, the preferred one first. The certificate reloads when its files change.
pub(crate) fn server_config(
    config: &TlsConfig,
    protocols: &[&str],
    registry: &Registry,
) -> io::Result<Arc<ServerConfig>> {
    let certificate = Certificate::load(&config.certificates, &config.key).map_err(io::Error::other)?;
    certificate.show(registry);
    #[allow(deprecated, reason = "newer rustls prefers a provider with post-quantum algorithms")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut tls = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_no_client_auth()
        .with_cert_resolver(certificate);
    tls.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(Arc::new(tls))
}
