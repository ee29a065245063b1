//! The v2 proxy mode: when a server runs as a proxy instead of a member, and how it starts.

mod role;
mod routes;

use std::sync::Arc;

use config::{Config, Discovery};
use env::{Disk, RealClock};
use httpd::{Descriptors, Limits};
use telemetry::json_strings;
use tls::ListenerKind;
use tokio::sync::watch;
use tokio::task::JoinSet;
use v2http::proxy::{ClusterFile, Dialer, Proxy, Refresher, Timeouts};

use crate::Error;
use crate::listen::listeners::{Bound, Listeners};
use crate::listen::transport_security::{TransportSecurity, has_certificate};
use crate::report::metrics;
use crate::validation::Run;
pub use role::Role;
use routes::Routes;

/// Runs a proxy until `stop` turns true or its sender is dropped. Calls `on_ready` once it serves.
///
/// # Errors
/// If a certificate, a listener, the data directory or discovery prevents the start.
pub async fn serve(
    config: &Config,
    disk: &Arc<dyn Disk>,
    stop: watch::Receiver<bool>,
    on_ready: impl FnOnce(),
) -> Result<(), Error> {
    let mut stopped = stop.clone();
    let (listeners, routes, refresher) = tokio::select! {
        biased;
        _ = stopped.wait_for(|stop| *stop) => return Ok(()),
        started = Box::pin(start(config, disk)) => started?,
    };

    // Each client's request has its own connection to a member.
    let shared = httpd::proxy_descriptors(2);
    let descriptors = Some(Descriptors::new(shared, ListenerKind::Client, listeners.0.len()));
    let limits = Limits { descriptors, ..Limits::default() };

    let mut tasks = JoinSet::new();
    for Bound { urls, listener, security } in listeners.0 {
        for url in urls {
            tracing::info!(host = %url, "v2 proxy started listening on client requests");
        }
        let routes = Arc::clone(&routes);
        let service = move |connection| routes::service(&routes, &connection);
        tasks.spawn(httpd::serve(listener, security, service, limits.clone(), stop.clone()));
    }

    on_ready();
    tokio::select! {
        _ = tasks.join_all() => Ok(()),
        never = Box::pin(refresher.run(config.proxy.refresh_interval)) => match never {},
    }
}

async fn start(
    config: &Config,
    disk: &Arc<dyn Disk>,
) -> Result<(Listeners, Arc<Routes>, Refresher), Error> {
    tracing::info!("v2 API proxy starting");
    let registry = metrics::registry(config);
    let (security, client_connector) = load_tls(config, disk, Run::Real)?;
    let jobs = node::Jobs::new(Arc::new(env::RealClock::new()));
    jobs.register_metrics(&registry);
    security.monitor(&registry, &jobs);
    let listeners = Listeners::for_proxy(config, &security).await?;

    // A start that fails before this point must not turn an empty directory into a proxy's.
    let file = ClusterFile::new(Arc::clone(disk), &config.data_dir);
    let peer_urls = peer_urls(config, &file).await?;
    file.create_dir().map_err(Error::Start)?;

    let config::Proxy { dial_timeout, read_timeout, write_timeout, .. } = config.proxy;
    let timeouts = Timeouts { read: read_timeout, write: write_timeout };
    let dial_timeout = Some(dial_timeout).filter(|timeout| !timeout.is_zero());
    let dialer = |connector: peer::Secure| Dialer {
        connector: Arc::new(connector.with_dial_timeout(dial_timeout)),
        timeouts,
    };
    let proxy = Proxy::new(dialer(client_connector), config.proxy.failure_wait, &registry);
    let mut refresher =
        Refresher::new(&proxy, dialer(security.peer_connector(config)), file, peer_urls);
    refresher.refresh().await;
    Ok((listeners, Arc::new(Routes::new(config, proxy, registry)), refresher))
}

/// Loads a proxy's certificates, and builds its connector to the members' client URLs.
pub fn load_tls(
    config: &Config,
    disk: &Arc<dyn Disk>,
    run: Run,
) -> Result<(TransportSecurity, peer::Secure), Error> {
    // A proxy has only client listeners, so the others need no certificates.
    let config = &Config {
        listen_peer_urls: Vec::new(),
        listen_client_http_urls: Vec::new(),
        listen_metrics_urls: Vec::new(),
        ..config.clone()
    };
    TransportSecurity::check_restrictions(config)?;
    Ok((TransportSecurity::load(config, disk, run)?, client_connector(config, disk)?))
}

/// Dials the members' client URLs. As in Go, it uses the peer settings if the client settings have
/// no certificate, and verifies nothing with `--auto-tls`.
fn client_connector(config: &Config, disk: &Arc<dyn Disk>) -> Result<peer::Secure, Error> {
    let client = &config.client_tls;
    let peer = &config.peer_tls;
    let side = if has_certificate(&client.options) { client } else { peer };
    let options = tls::Options { insecure_skip_verify: client.auto, ..side.options.clone() };
    let context = tls::Context::load(options, Arc::clone(disk), Arc::new(RealClock::new()))?;
    Ok(peer::Secure::new(&context))
}

/// The peer URLs of the cluster file, or else of the cluster that the flags name; at least one.
async fn peer_urls(config: &Config, file: &ClusterFile) -> Result<Vec<String>, Error> {
    if let Some(urls) = file.load().map_err(Error::Start)? {
        let path = file.path().display().to_string();
        if let Some(discovery) = &config.discovery {
            let is_srv = matches!(discovery, Discovery::Srv { .. });
            let source = if is_srv { "DNS SRV discovery" } else { "discovery token" };
            tracing::warn!(
                "cluster-file" = path,
                "{source} ignored since the proxy has already \
                been initialized; valid cluster file found"
            );
        }
        tracing::info!(
            "peer-urls[]" = json_strings(&urls),
            "cluster-file" = path,
            "proxy using peer URLS from cluster file"
        );
        return Ok(urls);
    }

    let cluster = Box::pin(discovery::get_cluster(config)).await.map_err(|error| match error {
        // The proxy did not try to join, so the advice for members does not apply.
        discovery::Error::Service(cause) => Error::Start(cause.to_string()),
        other => other.into(),
    })?;
    let mut urls: Vec<String> = cluster.urls.values().flatten().map(ToString::to_string).collect();
    if urls.is_empty() {
        let reason = "a proxy needs --initial-cluster, --discovery or --discovery-srv";
        return Err(Error::Start(reason.to_owned()));
    }

    urls.sort();
    tracing::info!("peer-urls[]" = json_strings(&urls), "proxy using peer URLS");
    Ok(urls)
}
