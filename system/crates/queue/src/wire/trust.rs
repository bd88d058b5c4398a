//! Checks a server's certificate as strictly as an address asks for.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// What a server must prove. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verify {
    /// Nothing: the connection is only encrypted.
    Nothing,
    /// That it has the key of its certificate.
    Key,
    /// That a trusted authority signed the certificate.
    Authority,
    /// That the certificate names the host.
    Host,
}

#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) verify: Verify,
    pub(super) roots: RootCertStore,
    /// The certificates of the `roots`.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    /// Whether the user has named their file. Otherwise they are those of the system.
    pub(super) are_named: bool,
    pub(super) provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verify < Verify::Authority {
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, algorithms)
        {
            // `openssl req -x509` marks its certificate as an authority, which rustls refuses for a server. Its dates
            // have been checked by then.
            Err(Error::InvalidCertificate(CertificateError::Other(_)))
                if self.trusted.iter().any(|trusted| trusted[..] == certificate[..]) => {}
            signed => signed?,
        }
        if self.verify == Verify::Host {
            match verify_server_name(&parsed, host) {
                // As in OpenSSL, the common name counts if there are no alternative names.
                Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                    presented,
                    ..
                })) if presented.is_empty()
                    && self.are_named
                    && common_name(certificate)
                        .is_some_and(|name| name.eq_ignore_ascii_case(host.to_str().as_bytes())) => {}
                named => named?,
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.verify {
            Verify::Nothing => Ok(HandshakeSignatureValid::assertion()),
            _ => verify_tls12_signature(
                message,
                certificate,
                signed,
                &self.provider.signature_verification_algorithms,
            ),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.verify {
            Verify::Nothing => Ok(HandshakeSignatureValid::assertion()),
            _ => verify_tls13_signature(
                message,
                certificate,
                signed,
                &self.provider.signature_verification_algorithms,
            ),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// The contents of the DER elements that follow each other in `input`.
fn elements(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = match *input {
            [_, length @ ..=0x7f, ref rest @ ..] | [_, 0x81, length, ref rest @ ..] => (length.into(), rest),
            [_, 0x82, high, low, ref rest @ ..] => (u16::from_be_bytes([high, low]), rest),
            _ => return None,
        };
        let content;
        (content, input) = rest.split_at_checked(length.into())?;
        Some(content)
    })
}

/// The element at these indices, from the outside in.
fn element<'a>(input: &'a [u8], path: &[usize]) -> Option<&'a [u8]> {
    path.iter().try_fold(input, |outer, index| elements(outer).nth(*index))
}

fn common_name(certificate: &[u8]) -> Option<&[u8]> {
    const SUBJECT: [usize; 3] = [0, 0, 5];
    const COMMON_NAME: &[u8] = &[0x55, 4, 3];
    let mut attributes = elements(element(certificate, &SUBJECT)?);
    element(attributes.find(|attribute| element(attribute, &[0, 0]) == Some(COMMON_NAME))?, &[0, 1])
}

/// The channel binding `tls-server-end-point`: the certificate's hash, by the function of its signature.
#[cfg(feature = "postgres")]
pub(crate) fn end_point(certificate: &[u8]) -> Vec<u8> {
    use sha2::{Digest as _, Sha256, Sha384, Sha512};
    const SIGNATURE_ALGORITHM: [usize; 3] = [0, 1, 0];
    // The identifiers end in these numbers for RSA and ECDSA.
    match element(certificate, &SIGNATURE_ALGORITHM) {
        Some([.., 1, 1, 12] | [.., 4, 3, 3]) => Sha384::digest(certificate).to_vec(),
        Some([.., 1, 1, 13] | [.., 4, 3, 4]) => Sha512::digest(certificate).to_vec(),
        _ => Sha256::digest(certificate).to_vec(),
    }
}
