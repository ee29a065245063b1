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

/// The tasks that respond to probes, and refuse other requests, in place of a member.
///
/// They are tasks because the start of a member blocks its own thread.
pub struct UnopenedListeners {
    tasks: JoinSet<()>,
    close: watch::Sender<bool>,
}

impl UnopenedListeners {
    /// Starts to serve the listeners. With `began`, serves them only once that repair or wait
    /// has lasted for [`START_GRACE`].
    pub fn serve(
        state: Unopened,
        began: Option<&Arc<SetOnce<()>>>,
        clients: &ClientListeners,
        metrics: &Listeners,
    ) -> Self {
        let for_clients = clients.descriptors();
        let for_metrics = metrics.descriptors(ListenerKind::Metrics);
        let clients = clients.sockets().map(|bound| (bound, &for_clients));
        let metrics = metrics.0.iter().map(|bound| (bound, &for_metrics));

        let (close, closed) = watch::channel(false);
        let mut tasks = JoinSet::new();
        for (bound, descriptors) in clients.chain(metrics) {
            // The state never changes, so the sender is not kept.
            let (_, outage) = watch::channel(Some(state.outage()));
            let limits = Limits {
                availability: Availability::new(outage, is_data_path),
                descriptors: Some(descriptors.clone()),
                drain_timeout: DRAIN_TIMEOUT,
                ..Limits::default()
            };
            let listener = Arc::clone(&bound.listener);
            let security = bound.security.clone();
            let began = began.cloned();
            let closed = closed.clone();

            tasks.spawn(async move {
                let is_due = async {
                    if let Some(began) = began {
                        began.wait().await;
                        tokio::time::sleep(START_GRACE).await;
                    }
                };
                let reply = move |request: Request<RequestBody>| {
                    ready(Ok::<_, Infallible>(reply_while_unopened(state, &request.into_parts().0)))
                };
                if unless_stopped(closed.clone(), is_due).await {
                    httpd::serve(listener, security, move |_| service_fn(reply), limits, closed)
                        .await;
                }
            });
        }
        Self { tasks, close }
    }

    /// Waits until the connections have closed. The sockets stay bound.
    pub async fn close(mut self) {
        self.close.send_replace(true);
        while self.tasks.join_next().await.is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use harness::http_get;
    use harness::poll::{DEADLINE, until_async};

    use super::*;
    use crate::fixture_test::Fixture;
    use crate::listen::transport_security::TransportSecurity;
    use crate::validation::Run;

    #[tokio::test]
    async fn repair_and_close_both_wake_the_waiting_listeners() {
        let fixture = Fixture::new();
        let config = fixture.config();
        let disk = crate::Environment::default().disk;
        let security = TransportSecurity::load(&config, &disk, Run::Real).unwrap();
        let clients = ClientListeners::bind(&config, &security).await.unwrap();
        let metrics = Listeners(Vec::new());
        let port = fixture.client_port.number();

        for is_repaired in [false, true] {
            let repair_began = Arc::default();
            let listeners = UnopenedListeners::serve(
                Unopened::Repairing,
                Some(&repair_began),
                &clients,
                &metrics,
            );
            // The runtime has one thread, so this runs the tasks until they wait.
            tokio::task::yield_now().await;

            if is_repaired {
                repair_began.set(()).unwrap();
                let probe = async || {
                    tokio::task::spawn_blocking(move || http_get(port, "/livez")).await.unwrap()
                };
                assert_eq!(until_async("a probe", probe).await.status, 200);
            }
            tokio::time::timeout(DEADLINE, listeners.close()).await.unwrap();
        }
    }
}
