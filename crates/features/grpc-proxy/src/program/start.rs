//! Finds the endpoints, binds the listeners and serves them.

use std::net::SocketAddr;
use std::sync::Arc;

use activity::Activity;
use client::{Relay, RelayConfig};
use dns_srv::{Dns, SystemDns};
use exporters::Profiles;
use flow::{MemoryPlan, RequestBudget};
use go_format::{UrlParts, go_error_text, quote};
use httpd::{Address, Descriptors, Listener, Security};
use telemetry::{Level, Registry};
use tls::{Acceptor, Context, ListenerKind};

use super::options::Options;
use super::routes::{Routes, Scope};
use super::security;
use crate::proxy::Proxy;

/// The parts of the process that the calling program owns.
#[derive(Clone, Copy, Debug)]
pub struct Host {
    /// Installs the global logger.
    pub install_logger: fn(Level),
    /// Adds the metrics of the process.
    pub register_metrics: fn(&Registry),
    /// Is called once the listeners are bound.
    pub on_ready: fn(),
    /// The memory that the request budget is sized by.
    pub memory_bytes: u64,
    /// Returns the number of threads for that memory.
    pub client_threads: fn(u64) -> std::io::Result<usize>,
}

/// Serves until the process exits. Returns only the reason for a failed start.
pub async fn serve(options: Options, command_line: &[String], host: Host) -> Result<(), String> {
    client::use_proxy_variables();
    let upstream_tls = security::upstream(&options.upstream_tls)?;
    let listener_tls = security::listener(&options).map_err(|error| error.to_string())?;
    let security = secure(listener_tls.as_ref(), ListenerKind::Client)?;
    let endpoints = endpoints(&options).await?;

    let address = options.listen_address.as_str();
    let listener = bind(address).await?;
    tracing::info!(address, "listening for gRPC proxy client requests");
    let metrics_listener = bind_metrics(&options.metrics_url, listener_tls.as_ref()).await?;

    let send_bytes_max = options.relay.send_bytes_max;
    let syncs = !options.proxy.auto_sync_interval.is_zero();
    let new_relay = if syncs { Relay::for_one_cluster } else { Relay::new };
    let relay = new_relay(endpoints, RelayConfig { tls: upstream_tls, ..options.relay });
    let relay = relay.map_err(|error| error.to_string())?;

    let registry = Registry::new();
    (host.register_metrics)(&registry);
    let memory = MemoryPlan::new(host.memory_bytes);
    let proxy = Proxy::start(relay, options.proxy, &memory, &registry);
    let profiles = options.enable_pprof.then(|| Profiles::new(command_line));

    let activity = Arc::new(Activity::new(Arc::new(env::RealClock::new())));
    flow::register_metrics(&registry, &memory, &activity);
    let budget = RequestBudget::new(&memory, activity, |time| Box::pin(tokio::time::sleep(time)));
    let limits = httpd::Limits { stream_window: budget.stream_window(), ..options.limits };
    let routes = Routes::new(proxy, budget, &registry, send_bytes_max, profiles);

    // The listeners serve until the process exits, so nothing is ever sent.
    let (_stop, stopped) = tokio::sync::watch::channel(false);
    let shared = httpd::proxy_descriptors(1);
    let serve = |listener, security, scope, kind| {
        let routes = Arc::clone(&routes);
        let handlers = move |connection| routes.handlers(scope, &connection);
        let descriptors = Some(Descriptors::new(Arc::clone(&shared), kind, 1));
        let limits = httpd::Limits { descriptors, ..limits.clone() };
        httpd::serve_with_exchanges(listener, security, handlers, limits, stopped.clone())
    };

    if let Some((listener, security)) = metrics_listener {
        tokio::spawn(serve(listener, security, Scope::Metrics, ListenerKind::Metrics));
    }
    tracing::info!(address, "started gRPC proxy");
    (host.on_ready)();
    serve(listener, security, Scope::Clients, ListenerKind::Client).await;
    Ok(())
}

/// The endpoints from DNS, or else those of `--endpoints`.
async fn endpoints(options: &Options) -> Result<Vec<String>, String> {
    if let Some(srv) = &options.srv {
        let found = dns_srv::discover_endpoints(
            &SystemDns,
            &srv.domain,
            &srv.service_name,
            srv.is_insecure,
        );
        let found = found.await.map_err(|error| error.to_string())?;
        if !found.is_empty() {
            return Ok(found.into_iter().map(|endpoint| endpoint.url).collect());
        }
        tracing::warn!("no SRV endpoint passed validation; falling back to --endpoints");
    }

    let listen = UrlParts::of_endpoint(&options.listen_address);
    let is_own = |endpoint: &&String| {
        let endpoint = UrlParts::of_endpoint(endpoint);
        endpoint.is_unix() == listen.is_unix() && endpoint.target() == listen.target()
    };
    match options.endpoints.iter().find(is_own) {
        Some(own) => Err(format!("the endpoint {} is the proxy's own listen address", quote(own))),
        None => Ok(options.endpoints.clone()),
    }
}

fn secure(context: Option<&Arc<Context>>, kind: ListenerKind) -> Result<Security, String> {
    let Some(context) = context else { return Ok(Security::Plain) };
    Acceptor::new(context, kind).map(Security::Tls).map_err(|error| error.to_string())
}

/// Binds `host:port`. An empty host means all addresses, and a name its first IPv4 address.
async fn bind(address: &str) -> Result<Listener, String> {
    let any_host = if address.starts_with(':') { "0.0.0.0" } else { "" };
    let found = SystemDns.resolve(&format!("{any_host}{address}")).await;
    let chosen = found.and_then(|found| {
        found.into_iter().min_by_key(SocketAddr::is_ipv6).ok_or_else(|| "no such host".to_owned())
    });
    let chosen = chosen.map_err(|error| format!("listen tcp: address {address}: {error}"))?;
    let listener = Listener::bind(&Address::Tcp(chosen)).await;
    listener.map_err(|error| format!("listen tcp {address}: bind: {}", go_error_text(&error)))
}

async fn bind_metrics(
    url: &str,
    context: Option<&Arc<Context>>,
) -> Result<Option<(Listener, Security)>, String> {
    if url.is_empty() {
        return Ok(None);
    }
    let parts = UrlParts::of_endpoint(url);
    let Some(scheme) = parts.known_scheme() else {
        return Err(format!(
            "cannot parse {}: expected a URL such as http://host:port",
            quote(url)
        ));
    };

    let address = parts.target();
    let is_tls = scheme.is_tls();
    if is_tls && context.is_none() {
        return Err(format!(
            "cannot listen on TLS for {address}: KeyFile and CertFile are not presented"
        ));
    }
    let security = secure(context.filter(|_| is_tls), ListenerKind::Metrics)?;

    let listener = if scheme.is_unix() { bind_unix(address).await? } else { bind(address).await? };
    tracing::info!(address = url, "gRPC proxy listening for metrics");
    Ok(Some((listener, security)))
}

async fn bind_unix(path: &str) -> Result<Listener, String> {
    let listener = Listener::bind(&Address::Unix(path.into())).await;
    listener.map_err(|error| format!("listen unix {path}: bind: {}", go_error_text(&error)))
}
