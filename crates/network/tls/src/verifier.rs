//! Checks the remote certificate during one handshake, for listeners and dials.
//!
//! rustls derives the alert from the error that a verifier returns and has no error that carries
//! both Go's alert and a text. So each handshake has its own verifier, which records the
//! certificates and the reason for its caller.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, SignatureScheme};

use crate::Context;
use crate::x509::{Certificate, Invalid, PublicKey, Purpose, verify_chain};

/// The most bytes of CA names that a certificate request lists. Without a list, a client is free
/// to send any certificate.
const HINT_BYTES_MAX: usize = 16 << 10;

/// rustls sends `bad_certificate` for this error.
const BAD_CERTIFICATE: CertificateError = CertificateError::BadEncoding;

#[derive(Debug)]
pub struct Verifier {
    context: Arc<Context>,
    /// The dialled host; `None` on a listener.
    host: Option<String>,
    /// `None` if the chain is not verified.
    roots: Option<Arc<Vec<Certificate>>>,
    hints: Vec<DistinguishedName>,
    presented: OnceLock<Vec<Certificate>>,
    refusal: OnceLock<String>,
}

impl Verifier {
    pub fn for_listener(context: &Arc<Context>) -> Arc<Self> {
        let roots = context.trusted_roots();
        let subjects = roots.iter().map(Certificate::raw_subject);
        let mut hints = Vec::new();
        if context.roots.is_some()
            && subjects.clone().map(<[u8]>::len).sum::<usize>() <= HINT_BYTES_MAX
        {
            hints.extend(subjects.map(|subject| DistinguishedName::from(subject.to_vec())));
        }
        Arc::new(Self { hints, ..Self::new(context, Some(roots)) })
    }

    pub fn for_dial(context: &Arc<Context>, host: &str) -> Arc<Self> {
        let roots = (!context.options.insecure_skip_verify).then(|| context.trusted_roots());
        Arc::new(Self { host: Some(host.to_owned()), ..Self::new(context, roots) })
    }

    fn new(context: &Arc<Context>, roots: Option<Arc<Vec<Certificate>>>) -> Self {
        let presented = OnceLock::new();
        let refusal = OnceLock::new();
        Self { context: context.clone(), host: None, roots, hints: Vec::new(), presented, refusal }
    }

    /// The certificates that the remote side sent, leaf first, whether or not they were accepted.
    pub fn presented(&self) -> &[Certificate] {
        self.presented.get().map_or(&[], Vec::as_slice)
    }

    /// The CAs that this handshake trusts.
    pub fn roots(&self) -> &[Certificate] {
        self.roots.as_deref().map_or(&[], Vec::as_slice)
    }

    /// Why this verifier failed the handshake, if it did.
    pub fn refusal(&self) -> Option<String> {
        self.refusal.get().cloned()
    }

    fn refuse(&self, alert: CertificateError, reason: String) -> rustls::Error {
        self.refusal.get_or_init(|| reason);
        alert.into()
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
    ) -> Result<(), rustls::Error> {
        let parsed = [leaf].into_iter().chain(others).map(|der| Certificate::parse(der));
        let parsed = parsed.collect::<Result<Vec<_>, _>>().map_err(|error| {
            self.refuse(BAD_CERTIFICATE, format!("tls: failed to parse certificate: {error}"))
        })?;
        // Recorded before any check, so that the log line of a refusal can name the certificate.
        let chain = self.presented.get_or_init(|| parsed);
        let (leaf, others) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;

        leaf.key()
            .check_usable()
            .map_err(|why| self.refuse(BAD_CERTIFICATE, format!("tls: {why}")))?;
        if let Some(roots) = &self.roots {
            self.verify_trust(leaf, others, roots).map_err(|(alert, why)| {
                self.refuse(alert, format!("tls: failed to verify certificate: {why}"))
            })?;
        }

        if !self.is_allowed(leaf) {
            let options = &self.context.options;
            let reason = format!(
                "client certificate authentication failed: the certificate is not verified for an \
                 allowed common name {:?} or allowed hostname {:?}",
                options.allowed_common_names, options.allowed_hostnames
            );
            return Err(self.refuse(BAD_CERTIFICATE, reason));
        }

        // Unlike Go, dials check revocation too: raft sends entries over connections that it dials.
        if self.host.is_some() {
            self.context
                .check_revocation(chain)
                .map_err(|why| self.refuse(BAD_CERTIFICATE, why))?;
        }
        Ok(())
    }

    fn verify_trust(
        &self,
        leaf: &Certificate,
        others: &[Certificate],
        roots: &[Certificate],
    ) -> Result<(), (CertificateError, String)> {
        let mut purpose = Purpose::Client;
        if let Some(host) = &self.host {
            leaf.check_host(host).map_err(|why| (BAD_CERTIFICATE, why))?;
            purpose = Purpose::Server;
        }
        verify_chain(leaf, others, roots, purpose, self.context.now()).map_err(|error| {
            // Go's servers name these two causes in the alert; its clients never do.
            let alert = match (purpose, &error) {
                (Purpose::Client, Invalid::UnknownAuthority(_)) => CertificateError::UnknownIssuer,
                (Purpose::Client, Invalid::Expired(_)) => CertificateError::Expired,
                _ => BAD_CERTIFICATE,
            };
            (alert, error.to_string())
        })
    }

    /// The names of an unverified certificate prove nothing, so they satisfy no allow list.
    fn is_allowed(&self, leaf: &Certificate) -> bool {
        let names = &self.context.options.allowed_common_names;
        let hosts = &self.context.options.allowed_hostnames;
        let is_listed = names.iter().any(|name| name == leaf.common_name())
            || hosts.iter().any(|host| leaf.is_valid_for(host));
        (names.is_empty() && hosts.is_empty()) || (is_listed && self.roots.is_some())
    }

    /// rustls calls the signature checks only after the certificates were accepted.
    fn leaf_key(&self) -> Result<&PublicKey, rustls::Error> {
        self.presented().first().map(Certificate::key).ok_or(rustls::Error::NoCertificatesPresented)
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let result = self.leaf_key()?.verify_handshake(signed.scheme, message, signed.signature());
        result.map(|()| HandshakeSignatureValid::assertion()).map_err(|_| self.bad_signature())
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let spki = self.leaf_key()?.spki.as_slice().into();
        let algorithms = &self.context.protocols.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &spki, signed, algorithms)
            .map_err(|_| self.bad_signature())
    }

    fn bad_signature(&self) -> rustls::Error {
        let side = if self.host.is_some() { "server" } else { "client" };
        let reason = format!("tls: invalid signature by the {side} certificate");
        self.refuse(CertificateError::BadSignature, reason)
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.verify(leaf, others).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        _leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verify_tls12(message, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        _leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verify_tls13(message, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PublicKey::handshake_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify(leaf, others).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        _leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verify_tls12(message, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        _leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verify_tls13(message, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PublicKey::handshake_schemes()
    }
}
