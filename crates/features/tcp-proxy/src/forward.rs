//! Accepts connections, copies their bytes to and from an endpoint, and probes the endpoints.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use dial::liveness::{Member, Monitor, Monitored, Probe, Schedule};
use dns_srv::{Dns, Record, SystemDns};
use env::RealRng;
use go_format::{GoDuration, go_error_text};
use httpd::{Listener, OUT_OF_SERVICE, Stream};
use rustix::io::Errno;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use types::locked;

use crate::balancer::Balancer;
use crate::copy::copy_both_ways;

/// How long an endpoint may take to accept a connection before it counts as dead.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Leaves the resolver time to try its other name servers. It is Go's timeout for the whole dial.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// A probe gives up this early, so that a slow name server does not make a member look hung.
const PROBE_LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after an accept error, which could otherwise repeat immediately.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Probes are as rare as detection within 15 s allows, because older Go members log each one that
/// reaches a TLS listener.
const SCHEDULE: Schedule = Schedule { silent_seconds: 8, probes_unused: false };
/// How long the result of a check for a member that is out of service is reused.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A member that takes longer for that check counts as in service.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);

struct Proxy {
    /// The `host:port` of each endpoint, in the balancer's order.
    addresses: Vec<String>,
    /// In the same order.
    members: Vec<Arc<Member>>,
    /// In the same order: each member's last check. The lock lets connections share a new one.
    checks: Vec<tokio::sync::Mutex<Option<Check>>>,
    balancer: Mutex<Balancer>,
    retry_delay: Duration,
}

/// The result of checking whether a member is in service.
#[derive(Clone, Copy)]
struct Check {
    time: Instant,
    is_in_service: bool,
}

/// The endpoint for a connection.
struct Pick {
    position: usize,
    /// It was chosen among several because it is in service.
    is_checked: bool,
}

/// Forwards the listener's connections to the endpoints.
pub async fn serve(
    listener: Listener,
    endpoints: Vec<Record>,
    retry_delay: Duration,
) -> Infallible {
    let addresses: Vec<String> = endpoints.iter().map(Record::address).collect();
    let logged = telemetry::json_strings(addresses.iter().cloned());
    tracing::info!("endpoints[]" = logged, "ready to proxy client requests");

    let balancer = Mutex::new(Balancer::new(&endpoints));
    let monitor = Monitor::start(SCHEDULE);
    let add = |address: String| monitor.add(address.clone(), Box::new(move || responds(&address)));
    let members = addresses.iter().cloned().map(add).collect();
    let checks = addresses.iter().map(|_| tokio::sync::Mutex::default()).collect();
    let proxy = Arc::new(Proxy { addresses, members, checks, balancer, retry_delay });

    loop {
        match listener.accept().await {
            Ok(client) => {
                tokio::spawn(Arc::clone(&proxy).forward(client));
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Proxy {
    async fn forward(self: Arc<Self>, client: Stream) {
        let Some((member, pick)) = self.connect().await else { return };
        // The pick may rest on a check from just before the member went out of service. A gRPC
        // client would wait 20 s on such a connection.
        let is_outdated = async {
            tokio::time::sleep(CHECK_INTERVAL).await;
            !self.check_in_service(pick.position).await
        };
        tokio::select! {
            // After an error on either side, both are closed.
            _ = copy_both_ways(client, member) => {}
            true = is_outdated, if pick.is_checked => {}
        }
    }

    /// False only if the member reports that it is out of service, and so not after a timeout or a
    /// failed dial. The result is cached for [`CHECK_INTERVAL`].
    async fn check_in_service(&self, position: usize) -> bool {
        let mut check = self.checks[position].lock().await;
        if let Some(last) = check.filter(|last| last.time.elapsed() < CHECK_INTERVAL) {
            return last.is_in_service;
        }

        let address = &self.addresses[position];
        let response =
            tokio::time::timeout(CHECK_TIMEOUT, half_close(address, LOOKUP_TIMEOUT)).await;
        let is_in_service = !matches!(response, Ok(Ok(response)) if response == OUT_OF_SERVICE);

        let before = check.replace(Check { time: Instant::now(), is_in_service });
        if !is_in_service && before.is_none_or(|before| before.is_in_service) {
            tracing::warn!(address, "avoiding an endpoint that is out of service");
        }
        is_in_service
    }

    /// Dials active endpoints until one accepts, and deactivates those that do not.
    async fn connect(self: &Arc<Self>) -> Option<(Monitored<dial::Stream>, Pick)> {
        for _ in &self.addresses {
            let pick = self.pick().await?;
            let position = pick.position;
            let address = &self.addresses[position];
            let error = match dial(address, LOOKUP_TIMEOUT).await {
                Ok(stream) => {
                    let member = Arc::clone(&self.members[position]);
                    // Only a new connection counts: later bytes may be ones that need no response.
                    member.record_call();
                    return Some((Monitored::new(stream, member), pick));
                }
                Err(error) => error,
            };

            // A lack of file descriptors says nothing about the endpoint.
            if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) {
                tracing::warn!(address, %error, "failed to dial an endpoint");
                return None;
            }

            let was_active = self.balancer().set_active(position, false);
            if was_active {
                self.warn(address, &error, "deactivated endpoint");
                tokio::spawn(Arc::clone(self).probe(position));
            }
        }
        None
    }

    /// Picks an active endpoint that is not hung. One that is silent or out of service is only the
    /// last resort.
    async fn pick(&self) -> Option<Pick> {
        let is_hung = |position: &usize| self.members[*position].is_hung();
        let mut skipped: Vec<usize> = (0..self.members.len()).filter(is_hung).collect();
        let has_choice = self.balancer().active_count() > 1;

        let mut first = None;
        loop {
            let Some(position) = self.balancer().pick(&mut RealRng, &skipped) else { return first };
            if !has_choice {
                return Some(Pick { position, is_checked: false });
            }
            if self.members[position].confirm().await && self.check_in_service(position).await {
                return Some(Pick { position, is_checked: true });
            }

            first.get_or_insert(Pick { position, is_checked: false });
            skipped.push(position);
        }
    }

    /// Dials an inactive endpoint after each retry delay, and activates it once it accepts.
    async fn probe(self: Arc<Self>, position: usize) {
        let address = &self.addresses[position];
        loop {
            tokio::time::sleep(self.retry_delay).await;
            let Err(error) = dial(address, LOOKUP_TIMEOUT).await else { break };
            let message = "failed to activate endpoint (stay inactive for another interval)";
            self.warn(address, &error, message);
        }

        self.balancer().set_active(position, true);
        tracing::info!(address, "activated");
    }

    fn warn(&self, address: &str, error: &io::Error, message: &str) {
        let interval = GoDuration(self.retry_delay.as_nanos().try_into().unwrap_or(i64::MAX));
        let error = format!("dial tcp {address}: {}", go_error_text(error));
        tracing::warn!(address, %interval, error, "{message}");
    }

    fn balancer(&self) -> MutexGuard<'_, Balancer> {
        locked(&self.balancer)
    }
}

fn responds(address: &str) -> Probe {
    let address = address.to_owned();
    Box::pin(async move { half_close(&address, PROBE_LOOKUP_TIMEOUT).await.is_ok() })
}

/// Half-closes a new connection, and returns the first bytes of the response. Only a running
/// process reacts to that, with or without TLS.
async fn half_close(address: &str, lookup_timeout: Duration) -> io::Result<Vec<u8>> {
    let mut stream = dial(address, lookup_timeout).await?;
    let mut response = Vec::with_capacity(256);
    stream.shutdown().await?;
    stream.read_buf(&mut response).await?;
    Ok(response)
}

async fn dial(address: &str, lookup_timeout: Duration) -> io::Result<dial::Stream> {
    let timed_out = |_| io::Error::other("i/o timeout");
    let found = tokio::time::timeout(lookup_timeout, SystemDns.resolve(address)).await;
    let found = found.map_err(timed_out)?.map_err(io::Error::other)?;
    tokio::time::timeout(DIAL_TIMEOUT, dial::race(found, None)).await.map_err(timed_out)?
}

#[cfg(test)]
#[path = "forward_test.rs"]
mod tests;
