//! A server's TLS certificate, reloaded when its files change.
//!
//! Handshakes trigger the check, at most once a second, so a new certificate needs no restart and no background task.
//! An unusable or missing certificate is an error at startup. On reload it is logged, and the previous one stays in use. From two
//! weeks before expiry the log warns once a day, and [`Certificate::show`] exports the expiry as a metric.
//!
//! Only the certificate and its key are reloaded. A new or removed CA needs a restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, RwLock};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError as Fault, RootCertStore};

use crate::telemetry::metrics::Registry;

/// Shortest interval between two checks of the files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// How long before expiry the warnings start, and how often they repeat.
const WARN_BEFORE_EXPIRY: Duration = Duration::from_secs(14 * 24 * 3_600);
const WARN_INTERVAL: Duration = Duration::from_secs(24 * 3_600);

/// Certificate and key cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CertificateError(String);

/// One certificate with its key.
#[derive(Debug)]
pub struct Certificate {
    files: Files,
    current: RwLock<Loaded>,
    last_check: Mutex<LastCheck>,
}

#[derive(Clone, Debug)]
struct Files {
    chain: PathBuf,
    key: PathBuf,
    /// The CAs that must have signed it, if known.
    authority: Option<Arc<RootCertStore>>,
}

#[derive(Clone, Debug)]
struct Loaded {
    key: Arc<CertifiedKey>,
    ends: SystemTime,
}

#[derive(Debug)]
struct LastCheck {
    at: Instant,
    contents: Result<[Vec<u8>; 2], CertificateError>,
    warned: Option<Instant>,
}

impl Certificate {
    /// Reads a chain of certificates and the private key of the first one, both in PEM.
    ///
    /// # Errors
    /// A file that cannot be read, a key that belongs to another certificate, or one that has expired.
    pub fn load(chain: &Path, key: &Path) -> Result<Arc<Self>, CertificateError> {
        Self::signed_by(chain, key, None)
    }

    /// Loads a certificate and verifies it against `authority`, as its peers will.
    ///
    /// # Errors
    /// As [`load`](Self::load), and a certificate that the peers would reject.
    pub fn signed_by(
        chain: &Path,
        key: &Path,
        authority: Option<Arc<RootCertStore>>,
    ) -> Result<Arc<Self>, CertificateError> {
        let files = Files { chain: chain.to_owned(), key: key.to_owned(), authority };
        let contents = files.read()?;
        let current = RwLock::new(files.parse(&contents)?);
        let last_check = Mutex::new(LastCheck { at: Instant::now(), contents: Ok(contents), warned: None });
        let certificate = Self { files, current, last_check };
        certificate.warn_of_expiry(&mut certificate.last_check.lock());
        Ok(Arc::new(certificate))
    }

    /// When the certificate expires.
    pub fn ends(&self) -> SystemTime {
        self.reload();
        self.current.read().ends
    }

    /// Registers a gauge for the expiry time.
    pub fn show(self: &Arc<Self>, registry: &Registry) {
        let current = Arc::clone(self);
        let help = "Expiry of this server's certificate, in Unix time.";
        registry.gauge_fn("tls_certificate_expires_timestamp_seconds", help, &[], move || {
            Some(current.ends().duration_since(UNIX_EPOCH).ok()?.as_secs_f64())
        });
    }

    /// Reloads the files if they have changed, unless they were checked within the last second.
    fn reload(&self) {
        let Some(mut last_check) = self.last_check.try_lock() else { return };
        if last_check.at.elapsed() < RELOAD_INTERVAL {
            return;
        }
        last_check.at = Instant::now();
        let contents = self.files.read();
        if contents != last_check.contents {
            match contents.clone().and_then(|contents| self.files.parse(&contents)) {
                Ok(new) => {
                    tracing::info!(file = %self.files.chain.display(), until = date(new.ends), "new certificate");
                    *self.current.write() = new;
                    last_check.warned = None;
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot use the new certificate; keeping the old one")
                }
            }
            last_check.contents = contents;
        }
        self.warn_of_expiry(&mut last_check);
    }

    fn warn_of_expiry(&self, last_check: &mut LastCheck) {
        let ends = self.current.read().ends;
        let is_soon = ends < SystemTime::now() + WARN_BEFORE_EXPIRY;
        if is_soon && last_check.warned.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
            last_check.warned = Some(Instant::now());
            let file = self.files.chain.display();
            tracing::warn!(%file, on = date(ends), "the certificate expires soon: clients will refuse it then");
        }
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.reload();
        Some(Arc::clone(&self.current.read().key))
    }
}

impl rustls::client::ResolvesClientCert for Certificate {
    fn resolve(&self, _: &[&[u8]], _: &[rustls::SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.reload();
        Some(Arc::clone(&self.current.read().key))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Why a connection failed, in plain words, if either side refused the other's certificate.
pub fn refusal(error: &std::io::Error) -> Option<String> {
    explain(error.get_ref()?.downcast_ref()?)
}

fn explain(error: &rustls::Error) -> Option<String> {
    use rustls::AlertDescription as Alert;
    use rustls::Error::{AlertReceived, InvalidCertificate};

    let ours = |reason| format!("the other side refused our certificate: {reason}");
    Some(match error {
        InvalidCertificate(Fault::ExpiredContext { not_after, .. }) => {
            format!(
                "the certificate expired on {}",
                date(UNIX_EPOCH + Duration::from_secs(not_after.as_secs()))
            )
        }
        // Another authority of the same name shows as a bad signature.
        InvalidCertificate(Fault::UnknownIssuer | Fault::BadSignature) => {
            "the certificate is signed by another authority".to_owned()
        }
        InvalidCertificate(other) => format!("the certificate is not valid: {other}"),
        AlertReceived(Alert::CertificateExpired) => ours("it has expired"),
        AlertReceived(Alert::UnknownCA | Alert::DecryptError) => ours("it is signed by another authority"),
        AlertReceived(Alert::BadCertificate | Alert::CertificateUnknown | Alert::UnsupportedCertificate) => {
            ours("it is not valid for this name or use")
        }
        _ => return None,
    })
}

/// Logs a handshake that failed over a certificate, once a minute for each host and reason.
pub(crate) fn log_refusal(from: std::net::IpAddr, error: &std::io::Error) {
    match refusal(error).filter(|reason| crate::telemetry::throttle::allows((from, reason))) {
        Some(reason) => tracing::warn!(%from, reason, "a TLS handshake failed"),
        None => tracing::debug!(%from, %error, "a TLS handshake failed"),
    }
}

impl Files {
    fn read(&self) -> Result<[Vec<u8>; 2], CertificateError> {
        const FILE_BYTES_MAX: u64 = 1 << 20;
        let read = |path: &Path| {
            queuebench_os::text::read_bytes(path, FILE_BYTES_MAX).map_err(|error| fault(path, &error))
        };
        Ok([read(&self.chain)?, read(&self.key)?])
    }

    fn parse(&self, [chain, key]: &[Vec<u8>; 2]) -> Result<Loaded, CertificateError> {
        let certificates: Vec<_> = CertificateDer::pem_slice_iter(chain)
            .collect::<Result<_, _>>()
            .map_err(|e| fault(&self.chain, &e))?;
        let Some(first) = certificates.first() else {
            return Err(fault(&self.chain, &"no certificate in it"));
        };
        let ends = ends(first).ok_or_else(|| fault(&self.chain, &"not a certificate"))?;
        if ends < SystemTime::now() {
            return Err(fault(&self.chain, &format!("the certificate expired on {}", date(ends))));
        }
        let private = PrivateKeyDer::from_pem_slice(key).map_err(|error| fault(&self.key, &error))?;
        #[allow(deprecated, reason = "newer rustls prefers a provider with post-quantum algorithms")]
        let provider = rustls::crypto::ring::default_provider();
        if let Some(roots) = &self.authority {
            let (between, algorithms) = (&certificates[1..], provider.signature_verification_algorithms.all);
            ParsedCertificate::try_from(first)
                .and_then(|own| {
                    verify_server_cert_signed_by_trust_anchor(
                        &own,
                        roots,
                        between,
                        UnixTime::now(),
                        algorithms,
                    )
                })
                .map_err(|error| fault(&self.chain, &explain(&error).unwrap_or_else(|| error.to_string())))?;
        }
        let key = CertifiedKey::from_der(certificates, private, &provider).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                fault(&self.key, &format!("not the key of the certificate in {}", self.chain.display()))
            }
            rustls::Error::InvalidCertificate(_) => fault(&self.chain, &"not a certificate"),
            other => fault(&self.key, &other),
        })?;
        Ok(Loaded { key: Arc::new(key), ends })
    }
}

fn fault(path: &Path, reason: &dyn std::fmt::Display) -> CertificateError {
    CertificateError(format!("{}: {reason}", path.display()))
}

/// A certificate's expiry; `None` if it cannot be parsed.
fn ends(certificate: &CertificateDer<'_>) -> Option<SystemTime> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let seconds = u64::try_from(parsed.validity().not_after.timestamp()).ok()?;
    UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
}

/// Formats a time as a UTC date, such as 2026-12-24.
fn date(time: SystemTime) -> String {
    // A certificate without an end expires on 9999-12-31, which a `jiff::Timestamp` cannot hold.
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    jiff::civil::date(1970, 1, 1).saturating_add(since_epoch).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_those_of_the_calendar() {
        for (seconds, day) in [
            (0, "1970-01-01"),
            (951_782_400, "2000-02-29"),
            (1_735_689_599, "2024-12-31"),
            (4_107_542_400, "2100-03-01"),
            (253_402_300_799, "9999-12-31"),
        ] {
            assert_eq!(date(UNIX_EPOCH + Duration::from_secs(seconds)), day);
        }
    }
}
