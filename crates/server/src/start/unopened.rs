//! The client and metrics listeners while no member is open: a start waits to join or repairs the
//! data, or an exit waits for a replaced directory.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use httpd::{Availability, Limits, RequestBody, Unopened, reply_while_unopened};
use hyper::service::service_fn;
use tls::ListenerKind;
use tokio::sync::{SetOnce, watch};
use tokio::task::JoinSet;

use crate::listen::data_requests::is_data_path;
use crate::listen::listeners::{ClientListeners, Listeners, START_GRACE, unless_stopped};

/// How long connections may take to close before and after a repair, and after a join.
pub const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Awaits the member's `start`. If it `is_joining`, or includes a long repair, serves the listeners
/// meanwhile, in tasks, because `start` blocks its thread.
pub async fn serve_during<T>(
    start: impl Future<Output = T>,
    is_joining: bool,
    repair_began: &Arc<SetOnce<()>>,
    clients: &ClientListeners,
    metrics: &Listeners,
) -> T {
    let start = Box::pin(start);
    if is_joining {
        // Joining members query each other, so no connection may stay in their backlog.
        serve(start, Unopened::Joining, None, clients, metrics).await
    } else {
        serve(start, Unopened::Repairing, Some(repair_began), clients, metrics).await
    }
}

/// Serves the listeners until `work` finishes. With `repair_began`, waits for that first.
pub async fn serve<T>(
    work: impl Future<Output = T>,
    state: Unopened,
    repair_began: Option<&Arc<SetOnce<()>>>,
    clients: &ClientListeners,
    metrics: &Listeners,
) -> T {
    let (finish, finished) = watch::channel(false);
    let for_clients = clients.descriptors();
    let for_metrics = metrics.descriptors(ListenerKind::Metrics);
    let clients = clients.sockets().map(|bound| (bound, &for_clients));
    let mut tasks = JoinSet::new();
    for (bound, descriptors) in clients.chain(metrics.0.iter().map(|bound| (bound, &for_metrics))) {
        let descriptors = Some(descriptors.clone());
        let availability = Availability::new(watch::channel(Some(state.outage())).1, is_data_path);
        let limits =
            Limits { availability, descriptors, drain_timeout: DRAIN_TIMEOUT, ..Limits::default() };
        let listener = Arc::clone(&bound.listener);
        let security = bound.security.clone();
        let repair_began = repair_began.cloned();
        let finished = finished.clone();
        tasks.spawn(async move {
            let is_due = async {
                if let Some(repair_began) = repair_began {
                    repair_began.wait().await;
                    tokio::time::sleep(START_GRACE).await;
                }
            };
            let reply = move |request: Request<RequestBody>| {
                ready(Ok::<_, Infallible>(reply_while_unopened(state, &request.into_parts().0)))
            };
            if unless_stopped(finished.clone(), is_due).await {
                httpd::serve(listener, security, move |_| service_fn(reply), limits, finished)
                    .await;
            }
        });
    }
    let output = work.await;
    finish.send_replace(true);
    while tasks.join_next().await.is_some() {}
    output
}
