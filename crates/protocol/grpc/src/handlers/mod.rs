//! The handlers. Bidirectional streams, health checks and the most frequent RPCs have their own;
//! all others share one, through [`service::dispatch`].

mod channel;
mod health;
mod keep_alive;
mod reply;
mod single;
mod watch;

use std::sync::Arc;

use bytes::Bytes;
use proto::error::Status;
use service::{Method, Service};

pub(crate) use self::channel::{Channel, Compression};
pub(crate) use self::reply::{Reply, ReplyFuture, ResponseStream};
use self::single::Request;
use crate::scope::Scope;

/// Decodes the request and prepares the call. A bidirectional stream ignores `message`, and reads
/// its requests later.
///
/// # Errors
/// If the request cannot be decoded.
pub(crate) fn start(
    method: Method,
    scope: Arc<Scope>,
    message: Bytes,
) -> Result<ReplyFuture, Status> {
    let request = Request { method, scope, message };

    // During an outage a health check fails, instead of returning `NOT_SERVING`. Clients take any
    // serving status as a sign that the member serves requests.
    if matches!(method, Method::HealthCheck | Method::HealthList | Method::HealthWatch)
        && let Some(outage) = request.scope.service().health().outage
    {
        return Ok(Box::pin(std::future::ready(Err(outage.into()))));
    }

    match method {
        Method::Range => request.unary(Service::range),
        Method::Put => request.unary(Service::put),
        Method::DeleteRange => request.unary(Service::delete_range),
        Method::Txn => {
            // The operations are counted before decoding, which would multiply their size.
            let ops_max = request.scope.service().txn_ops_max();
            match service::check::encoded_txn(&request.message, ops_max) {
                Ok(()) => request.unary(Service::txn),
                Err(error) => Ok(Box::pin(std::future::ready(Err(error.into())))),
            }
        }
        Method::Watch => Ok(Box::pin(watch::open(request.scope))),
        Method::LeaseKeepAlive => Ok(Box::pin(keep_alive::open(request.scope))),
        Method::HealthCheck => health::check(&request.scope, request.message),
        Method::HealthList => health::list(&request.scope, request.message),
        Method::HealthWatch => health::watch(request.scope, request.message),
        _ => request.dispatch(),
    }
}
