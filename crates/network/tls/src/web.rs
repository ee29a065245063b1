//! Go's rules for certificates, for an HTTP library that runs its own handshakes with any host.

use std::fmt;
use std::sync::{Arc, OnceLock};

use env::Clock;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::pem_file;
use crate::x509::{Certificate, PublicKey, Purpose, verify_chain};

/// Which servers an HTTPS client trusts.
pub struct WebTrust {
    /// Whether the system's roots are trusted beside the added ones; true by default.
    pub uses_system_roots: bool,
    /// Verifies neither the server's chain nor its name.
    pub insecure_skip_verify: bool,
    added: Vec<Certificate>,
    /// Loaded at first use.
    system: OnceLock<Vec<Certificate>>,
    provider: Arc<CryptoProvider>,
    clock: Arc<dyn Clock>,
}

impl WebTrust {
    /// Trusts the system's roots.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let provider = Arc::new(aws_lc_rs::default_provider());
        Self {
            uses_system_roots: true,
            insecure_skip_verify: false,
            added: Vec::new(),
            system: OnceLock::new(),
            provider,
            clock,
        }
    }

    /// Also trusts the certificates in PEM text.
    ///
    /// # Errors
    /// If it holds no usable certificate.
    pub fn add_roots(&mut self, pem: &[u8]) -> Result<(), String> {
        let (roots, _) = pem_file::roots(pem)?;
        self.added.extend(roots);
        Ok(())
    }

    /// Whether an error's text reports a certificate that this verifier has refused. rustls and the
    /// HTTP libraries pass on only the text.
    #[must_use]
    pub fn has_refused(text: &str) -> bool {
        text.contains(REFUSAL)
    }

    /// The configuration of a client without a certificate.
    #[must_use]
    pub fn into_config(self) -> ClientConfig {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider));
        let builder = builder.with_safe_default_protocol_versions().expect("the defaults fit");
        let mut config = builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
            .with_no_client_auth();
        config.resumption = Resumption::disabled();
        config
    }
}

impl fmt::Debug for WebTrust {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("WebTrust").finish_non_exhaustive()
    }
}

const REFUSAL: &str = "tls: failed to verify certificate";

fn refuse(why: impl fmt::Display) -> Error {
    Error::General(format!("{REFUSAL}: {why}"))
}

fn parse(der: &CertificateDer<'_>) -> Result<Certificate, Error> {
    Certificate::parse(der).map_err(refuse)
}

impl ServerCertVerifier for WebTrust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let leaf = parse(leaf)?;
        let others = others.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        leaf.key().check_usable().map_err(refuse)?;

        if !self.insecure_skip_verify {
            leaf.check_host(&host.to_str()).map_err(refuse)?;
            let now = self.clock.wall().unix_seconds().cast_signed();
            let verify =
                |roots: &[Certificate]| verify_chain(&leaf, &others, roots, Purpose::Server, now);
            let mut verified = verify(&self.added);
            if verified.is_err() && self.uses_system_roots {
                let by_system = verify(self.system.get_or_init(pem_file::system_roots));
                // If both fail, the error of the added roots is reported, provided there are any.
                verified = if self.added.is_empty() { by_system } else { by_system.or(verified) };
            }
            verified.map_err(refuse)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let result =
            parse(leaf)?.key().verify_handshake(signed.scheme, message, signed.signature());
        result.map_err(|_| CertificateError::BadSignature)?;
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = parse(leaf)?;
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature_with_raw_key(
            message,
            &leaf.key().spki.as_slice().into(),
            signed,
            algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PublicKey::handshake_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_is_recognized_in_its_text() {
        assert!(WebTrust::has_refused(&format!("connect: {}", refuse("expired"))));
        assert!(!WebTrust::has_refused(&Error::DecryptError.to_string()));
    }
}
