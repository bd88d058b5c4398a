//! Access control: member certificates and the shared secret.
//!
//! ```
//! use queuebench_cluster::{ClusterKit, tls::TlsOptions};
//! # use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
//!
//! # tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
//! # let directory = tempfile::tempdir().unwrap();
//! # let files = directory.path();
//! # let mut authority = CertificateParams::new(Vec::new()).unwrap();
//! # authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
//! # let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
//! # let key = KeyPair::generate().unwrap();
//! # let node = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
//! # std::fs::write(files.join("node.pem"), node.pem()).unwrap();
//! # std::fs::write(files.join("node.key"), key.serialize_pem()).unwrap();
//! # std::fs::write(files.join("authority.pem"), authority.pem()).unwrap();
//! let tls = TlsOptions {
//!     certificates: files.join("node.pem"),
//!     key: files.join("node.key"),
//!     authority: files.join("authority.pem"),
//!     // Members know one another by their certificates; a secret is for clients that have none.
//!     require_client_certificates: true,
//! };
//! let kit = ClusterKit::builder("node-1", "127.0.0.1:0").tls(tls).shared_secret("correct-horse");
//! # let kit = kit.raft_addr("127.0.0.1:0").data_dir(files.join("data")).replication_factor(1);
//! let kit = kit.start().await.unwrap();
//! kit.wait_for_leader(std::time::Duration::from_secs(20)).await.unwrap();
//! kit.stop().await;
//! # });
//! ```

use http::HeaderMap;
use queuebench_service::bearer;

use super::options::Options;
pub use queuebench_raft::tls::TlsOptions;
pub(super) use queuebench_raft::tls::{Remote, Tls};

/// Whether a request may join, replicate, administer or access custom data. Any one configured credential is enough,
/// the secret or a certificate. With neither configured, every request may.
pub(super) fn authorized(options: &Options, remote: Option<Remote>, headers: &HeaderMap) -> bool {
    let by_certificate = options.requires_certificates();
    if by_certificate && remote.is_some_and(|remote| remote.certified) {
        return true;
    }
    let Some(secret) = &options.shared_secret else { return !by_certificate };
    bearer::carries(headers, secret)
}

/// Whether a request may remove members and rebalance. If an admin token is set, only that token is accepted.
pub(super) fn is_admin(options: &Options, remote: Option<Remote>, headers: &HeaderMap) -> bool {
    match &options.admin_token {
        Some(token) => bearer::carries(headers, token.trim_end()),
        None => authorized(options, remote, headers),
    }
}

/// Whether a request may join, replicate or use member-only routes. Members always present a certificate over TLS, so
/// TLS without a secret requires one here, even if no other route does.
pub(super) fn is_peer(options: &Options, remote: Option<Remote>, headers: &HeaderMap) -> bool {
    let encrypted_only = options.tls.is_some() && options.shared_secret.is_none();
    authorized(options, remote, headers) && (!encrypted_only || remote.is_some_and(|remote| remote.certified))
}

/// Logs one warning about what unauthenticated clients may do, and which settings prevent it.
pub(super) fn warn_if_unauthenticated(options: &Options) {
    if options.shared_secret.is_some() || options.requires_certificates() {
        return;
    }
    let (replicate, closed_by) = match options.tls {
        Some(_) => ("", "TLS_CLIENT_CERTIFICATES=true"),
        None => {
            ("join, replicate, ", "TLS_CERT, TLS_KEY and TLS_AUTHORITY with TLS_CLIENT_CERTIFICATES=true")
        }
    };
    let administer = if options.admin_token.is_none() { "remove members, rebalance, " } else { "" };
    tracing::warn!(
        "anyone who can reach this node can {replicate}{administer}read and change custom data: set CLUSTER_SECRET, or {closed_by}"
    );
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, header};

    use super::{Remote, TlsOptions, authorized, is_peer};
    use crate::options::Options;

    fn tls() -> TlsOptions {
        TlsOptions {
            certificates: "c".into(),
            key: "k".into(),
            authority: "a".into(),
            require_client_certificates: true,
        }
    }

    #[test]
    fn the_configured_secret_or_certificate_is_required() {
        let remote = |certified| Some(Remote { address: "127.0.0.1:1".parse().unwrap(), certified });
        let headers = |text: &str| HeaderMap::from_iter([(header::AUTHORIZATION, text.parse().unwrap())]);
        let open = Options::default();
        assert!(authorized(&open, remote(false), &HeaderMap::new()));
        let secret = Options { shared_secret: Some("s".to_owned()), ..Options::default() };
        assert!(!authorized(&secret, remote(true), &HeaderMap::new()));
        assert!(!authorized(&secret, remote(false), &headers("Bearer t")));
        assert!(!authorized(&secret, remote(false), &headers("s")));
        assert!(authorized(&secret, remote(false), &headers("Bearer s")));
        assert!(is_peer(&secret, remote(false), &headers("Bearer s")));
        assert!(!is_peer(&secret, remote(true), &HeaderMap::new()));
        let certificate = Options { tls: Some(tls()), ..Options::default() };
        assert!(!authorized(&certificate, remote(false), &headers("Bearer ")));
        assert!(!authorized(&certificate, None, &HeaderMap::new()));
        assert!(authorized(&certificate, remote(true), &HeaderMap::new()));
        let both = Options { tls: Some(tls()), ..secret };
        assert!(authorized(&both, remote(true), &HeaderMap::new()));
        assert!(authorized(&both, remote(false), &headers("Bearer s")));
        assert!(!authorized(&both, remote(false), &HeaderMap::new()));
        let encrypted = TlsOptions { require_client_certificates: false, ..tls() };
        let only_encrypted = Options { tls: Some(encrypted), ..Options::default() };
        assert!(authorized(&only_encrypted, remote(false), &HeaderMap::new()));
        assert!(!is_peer(&only_encrypted, remote(false), &HeaderMap::new()));
        assert!(is_peer(&only_encrypted, remote(true), &HeaderMap::new()));
        assert!(is_peer(&open, remote(false), &HeaderMap::new()), "no credentials are configured");
    }
}
