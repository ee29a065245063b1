//! Accepts connections, copies their bytes to and from an endpoint, and probes dead endpoints.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dns_srv::{Dns, Record, SystemDns};
use env::RealRng;
use go_format::{GoDuration, go_error_text};
use httpd::limits::PROBE_INTERVAL;
use httpd::{Listener, Stream};
use rustix::io::Errno;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use crate::balancer::Balancer;

/// How long an endpoint may take to accept a connection before it counts as dead.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after an accept error, which could otherwise repeat immediately.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

struct Proxy {
    /// The `host:port` of each endpoint, in the balancer's order.
    addresses: Vec<String>,
    balancer: Mutex<Balancer>,
    retry_delay: Duration,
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
    let proxy = Arc::new(Proxy { addresses, balancer, retry_delay });
    loop {
        match listener.accept().await {
            Ok(client) => drop(tokio::spawn(Arc::clone(&proxy).forward(client))),
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Proxy {
    async fn forward(self: Arc<Self>, mut client: Stream) {
        if let Some(mut member) = self.connect().await {
            // After an error on either side, both are closed.
            let _ = tokio::io::copy_bidirectional(&mut client, &mut member).await;
        }
    }

    /// Dials active endpoints until one accepts, and deactivates those that do not.
    async fn connect(self: &Arc<Self>) -> Option<TcpStream> {
        for _ in &self.addresses {
            let position = self.balancer().pick(&mut RealRng)?;
            let address = &self.addresses[position];
            let error = match dial(address).await {
                Ok(member) => return Some(member),
                Err(error) => error,
            };
            // A lack of file descriptors says nothing about the endpoint.
            if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) {
                tracing::warn!(address, %error, "failed to dial an endpoint");
                return None;
            }
            if self.balancer().set_active(position, false) {
                self.warn(address, &error, "deactivated endpoint");
                tokio::spawn(Arc::clone(self).probe(position));
            }
        }
        None
    }

    /// Dials an inactive endpoint after each retry delay, and activates it once it accepts.
    async fn probe(self: Arc<Self>, position: usize) {
        let address = &self.addresses[position];
        loop {
            tokio::time::sleep(self.retry_delay).await;
            let Err(error) = dial(address).await else { break };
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
        self.balancer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn dial(address: &str) -> io::Result<TcpStream> {
    let connect = async {
        let found = SystemDns.resolve(address).await.map_err(io::Error::other)?;
        TcpStream::connect(&found[..]).await
    };
    let stream = tokio::time::timeout(DIAL_TIMEOUT, connect).await;
    let stream = stream.map_err(|_| io::Error::other("i/o timeout"))??;
    stream.set_nodelay(true)?;
    let probes = TcpKeepalive::new().with_time(PROBE_INTERVAL).with_interval(PROBE_INTERVAL);
    SockRef::from(&stream).set_tcp_keepalive(&probes)?;
    Ok(stream)
}
