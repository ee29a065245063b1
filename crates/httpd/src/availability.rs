//! How the listeners of a member that is out of service send clients to other members.
//!
//! - An open HTTP/2 connection gets GOAWAY.
//! - A new one gets nothing before its first request. gRPC's balancers wait for the server's
//!   SETTINGS, so they keep their calls on other members, while operators' tools get through.
//! - An HTTP/1 connection is closed after a response with status 503.
//! - A connection that is half-closed without data gets [`OUT_OF_SERVICE`].

use service::Outage;
use tokio::sync::watch;

/// The response to the TCP gateway's probe. It is sent before any TLS handshake, for which the
/// gateway has no certificate.
pub const OUT_OF_SERVICE: &[u8] = b"out of service\n";

/// Whether the server of a listener is in service. The default always is.
#[derive(Clone, Debug, Default)]
pub struct Availability(Option<watch::Receiver<Option<Outage>>>);

impl Availability {
    /// Follows a member's reason for being out of service.
    #[must_use]
    pub const fn new(outage: watch::Receiver<Option<Outage>>) -> Self {
        Self(Some(outage))
    }

    pub(crate) fn is_in_service(&self) -> bool {
        self.0.as_ref().is_none_or(|outage| outage.borrow().is_none())
    }

    /// Resolves while the server is in service.
    pub async fn in_service(self) {
        self.wait_until(true).await;
    }

    /// Resolves while the server is out of service.
    pub(crate) async fn out_of_service(self) {
        self.wait_until(false).await;
    }

    async fn wait_until(self, is_in_service: bool) {
        let is_reached = match self.0 {
            Some(mut outage) => outage.wait_for(|now| now.is_none() == is_in_service).await.is_ok(),
            None => is_in_service,
        };
        if !is_reached {
            std::future::pending().await
        }
    }
}
