//! The responses of a member that has no store to serve from.
//!
//! Invariant: all texts are fixed, since no caller can be authenticated.

use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use service::Outage;

use crate::health;
use crate::query::Query;
use crate::reply::{self, Reply};

/// Why a member has no store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unopened {
    /// It waits until it can join, bootstrap or restore its cluster.
    Joining,
    /// It is replacing its data with another member's.
    Repairing,
    /// Its directory was replaced or removed, and it waits for a complete one.
    WaitingForDirectory,
}

impl Unopened {
    /// The reason that clients get. They leave a member only for a reason that their release knows.
    #[must_use]
    pub const fn outage(self) -> Outage {
        match self {
            Self::Joining => Outage::Joining,
            Self::Repairing | Self::WaitingForDirectory => Outage::Repairing,
        }
    }

    /// The body of `/metrics`.
    #[must_use]
    pub fn metrics(self) -> String {
        let mut text = format!("oxetcd_out_of_service{{reason=\"{}\"}} 1\n", self.outage().name());
        if self == Self::WaitingForDirectory {
            text.push_str("oxetcd_waiting_for_directory 1\n");
        }
        if self != Self::Repairing {
            // All members may be waiting, which must raise a critical alert.
            text.push_str("etcd_server_has_leader 0\n");
        }
        text
    }
}

/// Passes liveness probes, because a restart would begin a repair or a restore again. Every other
/// request that the listener lets through gets the reason.
#[must_use]
pub fn reply_while_unopened(state: Unopened, request: &Parts) -> Reply {
    let outage = state.outage();
    let kind = request.headers.get(CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
        return grpc_refusal(outage);
    }

    let query = Query::parse(request.uri.query().unwrap_or_default());
    match request.uri.path() {
        "/livez" | "/livez/serializable_read" => reply::text("ok\n".to_owned()),
        "/health" if query.first("serializable") == Some("true") => {
            reply::sniffed(health::body(None))
        }
        "/health" => {
            reply::error(StatusCode::SERVICE_UNAVAILABLE, &health::body(Some(outage.text())))
        }
        "/metrics" => reply::text(state.metrics()),
        _ => reply::out_of_service(&outage.into()),
    }
}

fn grpc_refusal(outage: Outage) -> Reply {
    let mut reply = Reply::default();
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert("grpc-status", service::Error::from(outage).code.number().into());
    headers.insert("grpc-message", HeaderValue::from_static(outage.text()));
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_member_refuses_calls_with_its_reason() {
        let request = http::Request::builder().header(CONTENT_TYPE, "application/grpc");
        let (request, ()) = request.body(()).unwrap().into_parts();
        let reply = reply_while_unopened(Unopened::Joining, &request);
        assert_eq!(reply.headers()["grpc-message"], Outage::Joining.text());
    }
}
