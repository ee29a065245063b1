//! Finds out how far a connection to an endpoint gets, without a login or an RPC. This is internal
//! to `etcdctl doctor`.

use std::io::{self, ErrorKind};
use std::time::Duration;

use futures_util::FutureExt;
use proto::oxetcd::v1::{Certificate, Validity};

use crate::route::{Failures, Route};
use crate::secure::Tls;
use crate::target::Target;

/// What an endpoint showed on one connection.
#[derive(Clone, Debug, Default)]
pub struct Contact {
    /// Its name did not resolve in time.
    pub is_unresolved: bool,
    /// It neither accepted nor refused the connection.
    pub drops_dials: bool,
    /// It accepted the connection, and then sent nothing.
    pub hangs: bool,
    /// The client does not accept its certificate.
    pub is_untrusted: bool,
    /// The certificates that it presented. They are not verified.
    pub presented: Vec<Certificate>,
    /// The client's own certificates and CAs, if the endpoint presented a certificate.
    pub own: Vec<Certificate>,
    /// One for each certificate in `presented`.
    pub validities: Vec<Validity>,
}

/// Connects to `endpoint`, over TLS if `tls` is given. `timeout` applies to each of the lookup,
/// the dial and the response. Cancel safe.
pub async fn attempt(endpoint: &str, tls: Option<&Tls>, timeout: Duration) -> Contact {
    let Ok(target) = Target::parse(endpoint) else { return Contact::default() };
    let attempt = |route| attempt_on(route, endpoint, tls, timeout).boxed();
    match Route::try_each(target, tls.is_some(), timeout, attempt).await {
        Ok(contact) => contact,
        // The proxy may be the only way. Otherwise the direct result counts, since a tunnel can hang.
        Err(Failures { direct, proxied: Some(proxied) })
            if direct.drops_dials || direct.is_unresolved =>
        {
            proxied
        }
        Err(Failures { direct, .. }) => direct,
    }
}

/// Checks that the name in `endpoint`, if it has one, resolves. Cancel safe.
///
/// # Errors
/// The resolver's error, or [`ErrorKind::TimedOut`].
pub async fn look_up(endpoint: &str, timeout: Duration) -> io::Result<()> {
    let Ok(target @ Target::Tcp { .. }) = Target::parse(endpoint) else { return Ok(()) };
    let host = target.host();
    let lookups = async {
        // Lookups are shared, so the first one may get the result of an earlier, slow lookup.
        dial::resolve(host, 0).await?;
        dial::resolve(host, 0).await.map(drop)
    };
    let late = |_| Err(io::Error::new(ErrorKind::TimedOut, "a name server is slow or down"));
    let found = tokio::time::timeout(timeout, lookups).await.unwrap_or_else(late);
    found.map_err(|error| io::Error::new(error.kind(), format!("lookup {host}: {error}")))
}

/// Succeeds if the endpoint reacts.
async fn attempt_on(
    route: Route,
    endpoint: &str,
    tls: Option<&Tls>,
    timeout: Duration,
) -> Result<Contact, Contact> {
    let mut contact = Contact::default();
    // On a proxied route, the proxy resolves the name.
    if !route.has_proxy() && look_up(endpoint, timeout).await.is_err() {
        return Err(Contact { is_unresolved: true, ..contact });
    }

    let socket = match tokio::time::timeout(timeout, route.open(Duration::MAX)).await {
        Ok(Ok(socket)) => socket,
        failed => return Err(Contact { drops_dials: failed.is_err(), ..contact }),
    };

    let exchange = async {
        let Some(tls) = tls else {
            let Ok(request) = crate::metrics::get(&route.target, "/version") else { return };
            let Ok(mut connection) = dial::http1::Connection::new(socket).await else { return };
            // An error is a reaction too.
            drop(connection.send(request).await);
            return;
        };

        let connector = tls.connector(tls::Protocol::Http1);
        let (presented, is_untrusted) = connector.presented(route.target.host(), socket).await;
        contact.validities = presented.iter().map(validity).collect();
        contact.presented = certificates(presented);
        contact.is_untrusted = is_untrusted;
        if !contact.presented.is_empty() {
            contact.own = certificates(tls.context.expiries());
        }
    };
    let hangs = tokio::time::timeout(timeout, exchange).await.is_err();
    if hangs { Err(Contact { hangs, ..contact }) } else { Ok(contact) }
}

fn validity(expiry: &tls::Expiry) -> Validity {
    let subject = expiry.subject.clone();
    Validity { subject, not_before_unix: expiry.not_before, not_after_unix: expiry.not_after }
}

fn certificates(expiries: Vec<tls::Expiry>) -> Vec<Certificate> {
    let certificate = |it: tls::Expiry| Certificate {
        file: it.file,
        subject: it.subject,
        not_after_unix: it.not_after,
        trusted_ca: it.is_trusted_ca,
    };
    expiries.into_iter().map(certificate).collect()
}
