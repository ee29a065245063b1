//! Errors from loading files, and Go's texts for handshake errors.

use std::io;
use std::path::{Path, PathBuf};

use rustls::{AlertDescription, InvalidMessage, PeerIncompatible, PeerMisbehaved};

/// Why TLS cannot be set up. Never holds key material.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read or written.
    #[error("{operation} {}: {}", path.display(), describe_os_error(cause))]
    Io {
        /// What was attempted, as Go names it: `open`, `read`, `write` or `mkdir`.
        operation: &'static str,
        /// The file.
        path: PathBuf,
        /// The system's error.
        cause: io::Error,
    },
    /// A file's content cannot be used.
    #[error("{reason} (in {})", path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The options are incomplete or contradict each other.
    #[error("{0}")]
    Options(String),
}

impl Error {
    pub(crate) fn io(operation: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |cause| Self::Io { operation, path: path.to_owned(), cause }
    }

    pub(crate) fn content(path: &Path, reason: impl ToString) -> Self {
        Self::Content { path: path.to_owned(), reason: reason.to_string() }
    }
}

/// A failed dial, already in Go's words.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct HandshakeError {
    pub reason: String,
}

/// `error` and its sources.
fn chain<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> impl Iterator<Item = &'a (dyn std::error::Error + 'static)> {
    std::iter::successors(Some(error), |current| {
        // `io::Error::source` skips the wrapped error itself.
        match current.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => current.source(),
        }
    })
}

/// Go's text for the TLS error in `error`'s chain of sources, if there is one.
///
/// In TLS 1.3 a server refuses a client certificate after the client has finished its handshake,
/// so the alert surfaces from the first read, wrapped in the errors of HTTP and gRPC.
#[must_use]
pub fn describe(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    for cause in chain(error) {
        if let Some(error) = cause.downcast_ref::<rustls::Error>() {
            return Some(describe_rustls(error));
        }
        if let Some(error) = cause.downcast_ref::<HandshakeError>() {
            return Some(error.to_string());
        }
    }
    describe_flattened(&chain(error).last()?.to_string())
}

/// h2 keeps only the text of an I/O error.
fn describe_flattened(text: &str) -> Option<String> {
    let (_, name) = text.split_once("received fatal alert: ")?;
    let mut alerts = (0..=u8::MAX).map(AlertDescription::from);
    let alert = alerts.find(|alert| format!("{alert:?}") == name)?;
    Some(describe_rustls(&rustls::Error::AlertReceived(alert)))
}

/// Go's text for any error of a handshake.
pub(crate) fn describe_io(error: &io::Error) -> String {
    describe(error).unwrap_or_else(|| match error.kind() {
        io::ErrorKind::UnexpectedEof => "EOF".to_owned(),
        _ => describe_os_error(error),
    })
}

fn describe_os_error(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(_) => go_format::go_error_text(error),
        None => error.to_string(),
    }
}

fn describe_rustls(error: &rustls::Error) -> String {
    use PeerIncompatible::{
        NoCipherSuitesInCommon, SupportedVersionsExtensionRequired, Tls12NotOffered,
        Tls12NotOfferedOrEnabled,
    };
    use rustls::Error as E;
    let text = match error {
        E::AlertReceived(alert) => return format!("remote error: tls: {}", describe_alert(*alert)),
        E::NoCertificatesPresented => "client didn't provide a certificate",
        E::NoApplicationProtocol => "client requested unsupported application protocols",
        E::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => "first record does not look like a TLS handshake",
        E::InvalidMessage(
            InvalidMessage::HandshakePayloadTooLarge | InvalidMessage::CertificatePayloadTooLarge,
        ) => "handshake message or certificate chain exceeds the maximum of 64 KiB",
        E::PeerIncompatible(NoCipherSuitesInCommon) => {
            "no cipher suite supported by both client and server"
        }
        E::PeerIncompatible(
            SupportedVersionsExtensionRequired | Tls12NotOffered | Tls12NotOfferedOrEnabled,
        ) => "client offered only unsupported versions",
        E::PeerMisbehaved(PeerMisbehaved::ServerNameMustContainOneHostName) => {
            "client sent a server name that is not a valid DNS name; \
             set the client's TLS server name (SNI) to a host name without a port"
        }
        other => return format!("tls: {other}"),
    };
    format!("tls: {text}")
}

fn describe_alert(alert: AlertDescription) -> String {
    use AlertDescription as A;
    let text = match alert {
        A::BadRecordMac => "bad record MAC",
        A::CertificateRevoked => "revoked certificate",
        A::CertificateExpired => "expired certificate",
        A::CertificateUnknown => "unknown certificate",
        A::UnknownCA => "unknown certificate authority",
        A::DecodeError => "error decoding message",
        A::DecryptError => "error decrypting message",
        A::ProtocolVersion => "protocol version not supported",
        A::InsufficientSecurity => "insufficient security level",
        A::UnrecognisedName => "unrecognized name",
        // Go's text for the others is their name in lower-case words: "bad certificate".
        other => {
            let name = format!("{other:?}");
            let spaced = name.chars().flat_map(|letter| {
                letter.is_uppercase().then_some(' ').into_iter().chain(letter.to_lowercase())
            });
            return spaced.skip(1).collect();
        }
    };
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alert_is_found_in_wrapped_and_in_flattened_errors() {
        let alert = rustls::Error::AlertReceived(AlertDescription::BadCertificate);
        let flattened = io::Error::other(alert.to_string());
        let wrapped = io::Error::other(io::Error::new(io::ErrorKind::InvalidData, alert));
        for error in [wrapped, flattened] {
            assert_eq!(describe(&error).unwrap(), "remote error: tls: bad certificate");
        }
        assert_eq!(describe(&io::Error::from(io::ErrorKind::ConnectionReset)), None);
    }
}
