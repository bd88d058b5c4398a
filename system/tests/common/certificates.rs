//! Certificates for the tests of nodes that speak TLS.

use std::path::Path;

use queuebench_raft::tls::TlsOptions;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

/// An authority and one certificate for this host, in files.
pub(crate) fn certificates(directory: &Path) -> TlsOptions {
    let mut authority = CertificateParams::new(Vec::new()).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let names = vec!["127.0.0.1".to_owned(), "localhost".to_owned()];
    let certificate = CertificateParams::new(names).unwrap().signed_by(&key, &authority).unwrap();
    let write = |name: &str, text: String| {
        let path = directory.join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    // Others for the same key, for tests that put them in its place.
    for (name, year) in [("expired.pem", 2020), ("renewed.pem", 2100)] {
        let mut other = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        other.not_after = rcgen::date_time_ymd(year, 1, 1);
        write(name, other.signed_by(&key, &authority).unwrap().pem());
    }
    TlsOptions {
        certificates: write("node.pem", certificate.pem()),
        key: write("node.key", key.serialize_pem()),
        authority: write("authority.pem", authority.pem()),
        require_client_certificates: true,
    }
}
