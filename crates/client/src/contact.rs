//! Finds out how far a connection to an endpoint gets, without a login or an RPC. This is internal
//! to `etcdctl doctor`.

use std::time::Duration;

use futures_util::FutureExt;
use proto::oxetcd::v1::Certificate;

use crate::route::Route;
use crate::secure::Tls;
use crate::target::Target;

/// What an endpoint showed on one connection.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Contact {
    /// It accepted the connection, and then sent nothing.
    pub hangs: bool,
    /// The client does not accept its certificate.
    pub is_untrusted: bool,
    /// The certificates that it presented. They are not verified.
    pub presented: Vec<Certificate>,
    /// The client's own certificates and CAs, if the endpoint presented a certificate.
    pub own: Vec<Certificate>,
}

/// Connects to `endpoint`, over TLS if `tls` is given. `timeout` applies to the dial, and again to
/// the response. Cancel safe.
pub async fn attempt(endpoint: &str, tls: Option<&Tls>, timeout: Duration) -> Contact {
    let mut contact = Contact::default();
    let Ok(target) = Target::parse(endpoint) else { return contact };
    let open = |route: Route| async move { route.open(timeout).await }.boxed();
    let dial = Route::try_each(target.clone(), tls.is_some(), timeout, open);
    let Ok(Ok(socket)) = tokio::time::timeout(timeout, dial).await else { return contact };
    let exchange = async {
        let Some(tls) = tls else {
            let Ok(request) = crate::metrics::get(&target, "/version") else { return };
            let Ok(mut connection) = http1::Connection::new(socket).await else { return };
            // An error is a reaction too.
            return drop(connection.send(request).await);
        };
        let connector = tls.connector(tls::Protocol::Http1);
        let (presented, is_untrusted) = connector.presented(target.host(), socket).await;
        (contact.presented, contact.is_untrusted) = (certificates(presented), is_untrusted);
        if !contact.presented.is_empty() {
            contact.own = certificates(tls.context.expiries());
        }
    };
    let hangs = tokio::time::timeout(timeout, exchange).await.is_err();
    Contact { hangs, ..contact }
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
