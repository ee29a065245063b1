//! Finds out why endpoints do not serve requests.
//!
//! A client redials until its deadline, and a member without a leader lets requests wait, so both
//! show only as [`Error::Deadline`]. A single attempt that does not wait gets the cause.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{StatusRequest, StatusResponse};
use tonic::Request;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;

use crate::client::Config;
use crate::connect::{Options, Tuning};
use crate::error::Error;
use crate::pool::Dialer;
use crate::secure::Tls;
use crate::unary::{self, UnaryRequest};

/// Why an endpoint does not serve requests.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The dial or the TLS handshake failed, for the given cause.
    #[error("{0}")]
    Dial(String),
    /// The server hung up. Go etcd's TLS ports do that to a client without TLS.
    #[error("the server closed the connection")]
    Closed,
    /// The server speaks another protocol, such as TLS or HTTP/1.
    #[error("no valid HTTP/2 response")]
    NotHttp2,
    /// The server speaks HTTP/2 without etcd's gRPC API, as some peer ports do.
    #[error("no gRPC response; this may be a peer URL or another server")]
    NotGrpc,
    /// The server hangs, or the network drops the packets.
    #[error("no response before the deadline")]
    NoResponse,
    /// The member is running, but cannot serve writes or linearizable reads.
    #[error("no leader; the member is not in contact with a quorum, or an election is under way")]
    NoLeader,
    /// The member or a proxy returned `Unavailable`, with the given message.
    #[error("{0}")]
    Unavailable(String),
}

impl Problem {
    /// The problem that `error` shows, if it concerns the endpoint and not the request.
    #[must_use]
    pub fn of(error: &Error) -> Option<Self> {
        let mut causes = error.causes();
        if causes.any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_timeout)) {
            return Some(Self::NoResponse);
        }
        if matches!(error, Error::Connect { .. }) || error.is_unsent() {
            let cause = error.causes().last()?;
            return Some(match cause.downcast_ref::<io::Error>() {
                Some(cause) => Self::Dial(go_format::go_error_text(cause)),
                None => Self::Dial(cause.to_string()),
            });
        }

        match error {
            Error::Endpoint { reason, .. } => Some(Self::Dial(reason.clone())),
            Error::Deadline => Some(Self::NoResponse),
            _ if error.is_http2_error() => Some(Self::NotHttp2),
            _ if error.is_from_transport() => Some(Self::Closed),
            _ if error.known() == Some(EtcdError::NoLeader) => Some(Self::NoLeader),
            _ => error.is_unavailable().then(|| Self::Unavailable(error.with_cause())),
        }
    }
}

/// Probes the endpoints at once, for at most `timeout`, and returns those that have a problem. Sends
/// no password or token. `tls` is that of the client whose request failed. Cancel safe.
pub async fn diagnose(
    endpoints: &[String],
    tls: Option<&Tls>,
    timeout: Duration,
) -> Vec<(String, Problem)> {
    // The probe's timeout must expire first.
    let options = Options { dial_timeout: timeout.saturating_mul(2), ..Options::default() };
    let config = Config { endpoints: endpoints.to_vec(), options, user: None };
    let Ok(dialer) = &Dialer::new(config, tls.cloned()) else { return Vec::new() };

    let probes = endpoints.iter().map(|endpoint| async move {
        let probed = tokio::time::timeout(timeout, probe(dialer, endpoint));
        let (result, lookup) = join(probed, crate::contact::look_up(endpoint, timeout)).await;
        if let (Err(_), Err(error)) = (&result, lookup)
            && error.kind() == io::ErrorKind::TimedOut
        {
            return Some((endpoint.clone(), Problem::Dial(error.to_string())));
        }

        let error = result.unwrap_or(Err(Error::Deadline)).err()?;
        let tls_failure = dialer.tls_for(endpoint).and_then(|tls| tls.failures().remove(endpoint));
        let problem = match (tls_failure, Problem::of(&error)) {
            (Some(cause), _) => Problem::Dial(cause),
            (None, Some(problem)) => problem,
            // Every member and proxy serves the probe, or refuses it with one of etcd's errors.
            (None, None) if error.is_unexplained() => Problem::NotGrpc,
            (None, None) => return None,
        };
        Some((endpoint.clone(), problem))
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// Learners serve `Status` too, and a member checks `hasleader` before it requires a login. The
/// health check fails on a member that is out of service.
async fn probe(dialer: &Dialer, endpoint: &str) -> Result<(), Error> {
    let channel = dialer.dial_member(endpoint, Tuning::DEFAULT).await?;
    let mut request = Request::new(Bytes::new());
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    let status = unary::exchange(Grpc::new(channel.clone()), StatusRequest::PATH, request).await;
    let status = status.and_then(|it| unary::decode::<StatusResponse>(it.into_inner()));
    match status.map_err(Error::from) {
        Ok(status) if status.leader == 0 => return Err(Error::from_known(EtcdError::NoLeader)),
        Err(error) if error.known() != Some(EtcdError::UserEmpty) => return Err(error),
        _ => {}
    }

    match dialer.check(&channel).await {
        Err(error) if error.outage().is_some() => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_are_classified_by_type_and_not_by_text() {
        assert_eq!(Problem::of(&Error::Deadline), Some(Problem::NoResponse));
        for text in ["context deadline exceeded", "h2 protocol error", "connection refused"] {
            assert_eq!(Problem::of(&tonic::Status::internal(text).into()), None);
        }
    }
}
