//! Sends a request and keeps the parts of the response that both servers must agree on.

use super::generator::Request;
use crate::Api;
use proto::etcdserverpb::{LeaseLeasesRequest, ResponseHeader};
use tonic::Code;

/// The outcome of a request, without server-specific ids.
#[derive(Clone, PartialEq, Debug)]
pub enum Outcome {
    /// The request succeeded.
    Done {
        /// From the header.
        revision: i64,
        /// The rest of the response, in `Debug` format.
        shown: String,
    },
    /// The server returned this code and message.
    Refused(Code, String),
    /// A transport error.
    Broken(String),
}

/// The errors with which a single operation of a transaction can fail.
const OPERATION_REFUSALS: [&str; 4] = [
    "etcdserver: key not found",
    "etcdserver: requested lease not found",
    "etcdserver: mvcc: required revision has been compacted",
    "etcdserver: mvcc: required revision is a future revision",
];

impl Outcome {
    /// Whether the server returned an error.
    pub const fn refused(&self) -> bool {
        matches!(self, Self::Refused(..))
    }

    /// Whether two outcomes are equivalent. If several operations of a transaction fail, 3.5
    /// reports the first put's error before any range's; since 3.6 the first operation's error
    /// wins.
    pub fn agrees(&self, other: &Self, request: &Request) -> bool {
        let named = |outcome: &Self| match outcome {
            Self::Refused(_, text) => OPERATION_REFUSALS.contains(&text.as_str()),
            _ => false,
        };
        let same = self == other && !matches!(self, Self::Broken(_));
        same || matches!(request, Request::Txn(_)) && named(self) && named(other)
    }
}

/// Sends a request.
pub async fn send(api: &Api, request: &Request) -> Outcome {
    match exchange(api, request).await {
        Ok((header, shown)) => {
            let revision = header.expect("every response has a header").revision;
            Outcome::Done { revision, shown }
        }
        Err(status) if std::error::Error::source(&status).is_some() => {
            Outcome::Broken(format!("{status:?}"))
        }
        Err(status) => Outcome::Refused(status.code(), status.message().to_owned()),
    }
}

type Exchanged = Result<(Option<ResponseHeader>, String), tonic::Status>;

async fn exchange(api: &Api, request: &Request) -> Exchanged {
    let (mut kv, mut lease) = (api.kv.clone(), api.lease.clone());
    Ok(match request.clone() {
        Request::Range(request) => {
            let mut response = kv.range(request).await?.into_inner();
            (response.header.take(), format!("{response:?}"))
        }
        Request::Put(request) => {
            let mut response = kv.put(request).await?.into_inner();
            (response.header.take(), format!("{response:?}"))
        }
        Request::Delete(request) => {
            let mut response = kv.delete_range(request).await?.into_inner();
            (response.header.take(), format!("{response:?}"))
        }
        Request::Txn(request) => {
            let mut response = kv.txn(request).await?.into_inner();
            (response.header.take(), format!("{response:?}"))
        }
        Request::Compact(request) => {
            let mut response = kv.compact(request).await?.into_inner();
            (response.header.take(), format!("{response:?}"))
        }
        Request::Grant(request) => {
            let mut response = lease.lease_grant(request).await?.into_inner();
            (response.header.take(), format!("{response:?}"))
        }
        Request::Revoke(request) => {
            let mut response = lease.lease_revoke(request).await?.into_inner();
            (response.header.take(), format!("{response:?}"))
        }
        Request::TimeToLive(request) => {
            let mut response = lease.lease_time_to_live(request).await?.into_inner();
            // The servers may respond seconds apart. Keys come in the order of a Go map.
            response.ttl = response.ttl.min(0);
            response.keys.sort();
            (response.header.take(), format!("{response:?}"))
        }
        Request::Leases => {
            let mut response = lease.lease_leases(LeaseLeasesRequest {}).await?.into_inner();
            // Leases come in order of expiry, which depends on timing.
            response.leases.sort_by_key(|lease| lease.id);
            (response.header.take(), format!("{response:?}"))
        }
    })
}
