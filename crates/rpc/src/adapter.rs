//! What all gRPC services share: the adapter to the API, and the code of a unary call.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use service::DynService;
use tonic::{Response, Status};

use crate::calls::Calls;
use crate::traffic::Traffic;

/// The future that a unary method returns.
pub(crate) type UnaryFuture<'a, T> =
    Pin<Box<dyn Future<Output = Result<Response<T>, Status>> + Send + 'a>>;

/// Implements the gRPC services on top of the API. Only the fast path names the API's type.
pub(crate) struct Adapter<S: ?Sized = dyn DynService> {
    pub(crate) service: Arc<S>,
    pub(crate) calls: Arc<Calls>,
    pub(crate) traffic: Arc<Traffic>,
    /// Calls that take longer than this are logged as slow.
    pub(crate) slow: Duration,
}

impl<S: ?Sized> std::fmt::Debug for Adapter<S> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Adapter").finish_non_exhaustive()
    }
}

impl<S: DynService> Adapter<S> {
    /// The same adapter without the API's type.
    pub(crate) fn erased(&self) -> Adapter {
        let Self { service, calls, traffic, slow } = self.clone();
        Adapter::<dyn DynService> { service, calls, traffic, slow }
    }
}

impl<S: ?Sized> Clone for Adapter<S> {
    fn clone(&self) -> Self {
        Self {
            service: Arc::clone(&self.service),
            calls: Arc::clone(&self.calls),
            traffic: Arc::clone(&self.traffic),
            slow: self.slow,
        }
    }
}

/// Calls the API method of this name, counts the call, and logs it if it is slow.
macro_rules! call_api {
    ($adapter:expr, $name:ident, $caller:expr, $remote:expr, $message:expr) => {{
        let mut call = $adapter.calls.$name.start();
        call.received();
        let message = $message;
        let stats = crate::stats::Stats::start(&message, $remote, $adapter.slow);
        match $adapter.service.$name(&$caller, message).await {
            Ok(reply) => {
                call.sent();
                call.succeeded();
                stats.finish(|| call.path(), Some(&reply));
                Ok(reply)
            }
            Err(error) => {
                stats.fail(|| call.path());
                Err(call.failed(error))
            }
        }
    }};
}

/// Defines unary methods of a tonic service trait, each calling the API method of the same name.
///
/// Written in the form that `async_trait` expands an `async fn` to, because that attribute does not
/// expand macros.
macro_rules! unary {
    ($( $name:ident($request:ty) -> $reply:ty; )*) => {
        $(
            fn $name<'life0, 'async_trait>(
                &'life0 self,
                request: tonic::Request<$request>,
            ) -> crate::adapter::UnaryFuture<'async_trait, $reply>
            where
                'life0: 'async_trait,
                Self: 'async_trait,
            {
                Box::pin(async move {
                    let caller = crate::metadata::caller(&request);
                    let remote = request.extensions().get::<service::Remote>().cloned();
                    let reply: Result<$reply, _> =
                        crate::adapter::call_api!(self, $name, caller, remote, request.into_inner());
                    reply.map(tonic::Response::new)
                })
            }
        )*
    };
}

pub(crate) use {call_api, unary};
