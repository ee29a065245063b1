//! The columns of the table: what must work during a fault.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::{Options, Tls};
use e2e::Api;
use env::{RealClock, RealDisk};
use futures_util::{StreamExt, stream};
use harness::poll::DEADLINE;
use harness::{Background, Finished};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, WatchCreateRequest, WatchRequest,
};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::fault::Fault;
use super::site::{CLIENT_PORT, FIRST_REVISION, PEER_TIMEOUT, RETRY_INTERVAL, Site, address};

pub const KEY: &str = "k";
/// The key's values before and after the fault has begun.
pub const BEFORE: &str = "before";
pub const AFTER: &str = "after";
const LEASES: i64 = 20;
const TTL: i64 = 600;
/// Long enough for a digest request, which a member sends each second, to time out during the fault.
const RENEWAL_PERIOD: Duration = PEER_TIMEOUT.saturating_add(Duration::from_secs(3));

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subject {
    /// A new `etcdctl get` succeeds at its first attempt.
    Command,
    /// So do several puts, also with Go's `etcdctl`.
    Puts,
    /// New clients renew many leases at once through a follower, for [`RENEWAL_PERIOD`].
    Leases,
    /// A running `etcdctl watch` prints the next event.
    Watch,
    /// A connected client reads through `etcd gateway`.
    GatewayRead,
    /// A watcher that sends nothing, not even pings, gets the next event.
    GatewayWatch,
    /// The same two through `etcd grpc-proxy`.
    ProxyRead,
    ProxyWatch,
    /// The next revision reaches the store.
    Backup,
    /// The leader responds to `/livez`.
    Liveness,
    /// The leader and a gRPC proxy return their metrics after a half-close.
    HalfClosedCheck,
    /// `etcdctl doctor` names no wrong cause.
    Doctor,
}

/// Runs during the fault. It owns the subject's processes and connections.
pub type Check = Box<dyn Fn(&Site) -> Result<()> + Send + Sync>;

impl Subject {
    /// Returns once the subject works.
    pub fn start(self, site: &Site) -> Result<Check> {
        Ok(match self {
            Self::Command => Box::new(|site| succeed(site, &site.etcdctl, "get k")),
            Self::Puts => Box::new(puts),
            Self::Leases => leases(site)?,
            Self::Watch => etcdctl_watch(site)?,
            // Each has its own proxy, so that no read reveals a watch's dead connection.
            Self::GatewayRead => reader(site, gateway(site, 3001)?)?,
            Self::GatewayWatch => silent_watch(site, gateway(site, 3002)?)?,
            Self::ProxyRead => reader(site, grpc_proxy(site, 3003)?)?,
            Self::ProxyWatch => silent_watch(site, grpc_proxy(site, 3004)?)?,
            Self::Backup => before_and_after(site, |site, _| backup_is_current(site))?,
            Self::Liveness => {
                Box::new(|site| site.eventually(async || get(site, "/livez", false).await))
            }
            Self::HalfClosedCheck => Box::new(half_closed_checks),
            Self::Doctor => Box::new(doctor),
        })
    }
}

fn before_and_after(
    site: &Site,
    sees: impl Fn(&Site, &str) -> Result<()> + Send + Sync + 'static,
) -> Result<Check> {
    sees(site, BEFORE)?;
    Ok(Box::new(move |site| sees(site, AFTER)))
}

fn run(site: &Site, etcdctl: &Path, line: &str) -> Result<Finished> {
    harness::run_within(site.command(etcdctl, line), 2 * DEADLINE)
}

pub fn succeed(site: &Site, etcdctl: &Path, line: &str) -> Result<()> {
    let done = run(site, etcdctl, &format!("{line} {} --command-timeout=60s", site.endpoints()))?;
    ensure!(done.code == 0, "{}", done.err());
    Ok(())
}

fn puts(site: &Site) -> Result<()> {
    let go = site.dns.wrap(&harness::reference()?.program("etcdctl"));
    [&go, &site.etcdctl].repeat(6).iter().try_for_each(|it| succeed(site, it, "put other v"))
}

fn leases(site: &Site) -> Result<Check> {
    site.eventually(async || {
        let mut api = site.api(site.leader).await?;
        for id in 1..=LEASES {
            let granted = api.lease.lease_grant(LeaseGrantRequest { id, ttl: TTL }).await;
            let exists = |status: &tonic::Status| status.code() == tonic::Code::FailedPrecondition;
            ensure!(granted.as_ref().err().is_none_or(exists), "{granted:?}");
        }
        // The follower then has a connection to the leader.
        renew(site, 1).await
    })?;
    Ok(Box::new(keep_renewing))
}

/// One round would show only that the connections from before the fault are still open. The
/// follower's other requests share them, and must not use them up.
fn keep_renewing(site: &Site) -> Result<()> {
    let began = Instant::now();
    loop {
        let is_last = began.elapsed() >= RENEWAL_PERIOD;
        site.eventually(async || renew(site, LEASES).await)?;
        if is_last {
            return Ok(());
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
}

/// Renews the first `count` leases at once, on one stream.
async fn renew(site: &Site, count: i64) -> Result<()> {
    let requests = Vec::from_iter((1..=count).map(|id| LeaseKeepAliveRequest { id }));
    let mut api = site.api(site.follower).await?;
    let mut responses = api.lease.lease_keep_alive(stream::iter(requests)).await?.into_inner();
    for _ in 0..count {
        ensure!(responses.message().await?.context("no renewal")?.ttl == TTL);
    }
    Ok(())
}

fn etcdctl_watch(site: &Site) -> Result<Check> {
    let output = site.cluster.folder().join("watch");
    let (line, file) = (
        format!("watch {KEY} --rev={FIRST_REVISION} {}", site.endpoints()),
        File::create(&output)?,
    );
    let mut command = site.command(&site.etcdctl, &line);
    let process = Background(command.stdout(file.try_clone()?).stderr(file).spawn()?);
    before_and_after(site, move |site, value| {
        let _running = &process;
        site.eventually(async || {
            let printed = std::fs::read_to_string(&output)?;
            ensure!(printed.lines().any(|line| line == value), "printed {printed:?}");
            Ok(())
        })
    })
}

/// A proxy, and a client without pings, so that only the proxy can notice a fault.
type Proxied = (Background, Api);

fn gateway(site: &Site, port: u16) -> Result<Proxied> {
    proxy(site, "gateway start --retry-delay=1s", port, site.trust())
}

fn grpc_proxy(site: &Site, port: u16) -> Result<Proxied> {
    let trust =
        if site.case.has_tls { "--cacert=ca.crt --cert=proxy.crt --key=proxy.key" } else { "" };
    proxy(site, &format!("grpc-proxy start {trust}"), port, None)
}

fn proxy(site: &Site, line: &str, port: u16, trust: Option<tls::Options>) -> Result<Proxied> {
    let (address, tls) = (format!("127.0.0.1:{port}"), trust.map(Tls::load).transpose()?);
    let line = format!("{line} --listen-addr={address} {}", site.endpoints());
    let process = Background(site.command(&site.etcd, &line).stderr(Stdio::null()).spawn()?);
    let options = Options { keepalive_time: Duration::from_hours(1), ..e2e::dial_options() };
    let channel = site.eventually(async || match &tls {
        Some(tls) => Ok(client::connect_tls(&address, &options, tls).await?),
        None => Ok(client::connect(&address, &options).await?),
    });
    Ok((process, Api::on(channel?)))
}

fn reader(site: &Site, (process, api): Proxied) -> Result<Check> {
    before_and_after(site, move |site, value| {
        let _running = &process;
        site.eventually(async || {
            ensure!(api.all_at(0).await?.kvs[0].value == value);
            Ok(())
        })
    })
}

fn silent_watch(site: &Site, (process, mut api): Proxied) -> Result<Check> {
    let (sender, newest) = watch::channel(Vec::new());
    site.runtime.spawn(async move {
        loop {
            // As a client does, it watches again once its stream has failed.
            let _ = follow(&mut api, &sender).await;
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    });
    before_and_after(site, move |site, value| {
        let _running = &process;
        site.eventually(async || {
            newest.clone().wait_for(|it| it == value.as_bytes()).await?;
            Ok(())
        })
    })
}

async fn follow(api: &mut Api, newest: &watch::Sender<Vec<u8>>) -> Result<()> {
    let create = WatchCreateRequest {
        key: KEY.into(),
        start_revision: FIRST_REVISION,
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = stream::iter([request]).chain(stream::pending());
    let mut responses = api.watch.watch(requests).await?.into_inner();
    while let Some(response) = responses.message().await? {
        for kv in response.events.into_iter().filter_map(|event| event.kv) {
            newest.send_replace(kv.value.to_vec());
        }
    }
    Ok(())
}

fn backup_is_current(site: &Site) -> Result<()> {
    let store = site.store.as_ref().unwrap();
    let read = site.eventually(async || Ok(site.api(site.leader).await?.all_at(0).await?))?;
    site.eventually(async || {
        ensure!(!store.keys("/head").is_empty(), "no head");
        ensure!(store.head().full.is_some(), "no full snapshot");
        ensure!(store.head().revision >= read.kvs[0].mod_revision);
        Ok(())
    })
}

fn half_closed_checks(site: &Site) -> Result<()> {
    site.runtime.block_on(get(site, "/metrics", true))?;
    let _proxy = grpc_proxy(site, 3005)?;
    site.runtime.block_on(async {
        let stream = TcpStream::connect(("127.0.0.1", 3005)).await?;
        get_on(Box::new(stream), "/proxy/metrics", true).await
    })
}

async fn get(site: &Site, path: &str, half_closes: bool) -> Result<()> {
    let mut stream: Box<dyn peer::Io> =
        Box::new(TcpStream::connect((address(site.leader), CLIENT_PORT)).await?);
    if let Some(trust) = site.trust() {
        let context = tls::Context::load(trust, Arc::new(RealDisk), Arc::new(RealClock::new()))?;
        let connector = tls::Connector::new(&context, tls::Protocol::Http1);
        stream = Box::new(connector.connect("127.0.0.1", stream).await?);
    }
    get_on(stream, path, half_closes).await
}

async fn get_on(mut stream: Box<dyn peer::Io>, path: &str, half_closes: bool) -> Result<()> {
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n").as_bytes()).await?;
    if half_closes {
        stream.shutdown().await?;
    }
    let mut status = [0; 12];
    tokio::time::timeout(DEADLINE, stream.read_exact(&mut status)).await??;
    ensure!(&status == b"HTTP/1.1 200", "{}", status.escape_ascii());
    Ok(())
}

fn doctor(site: &Site) -> Result<()> {
    // Where no name works, the operator runs it on a member's machine.
    let endpoints = if site.case.subjects == super::CONNECTED {
        format!("--endpoints=http://{}", site.cluster.endpoints()[0])
    } else {
        // One slow lookup outlasts the default timeouts.
        format!("{} {}", site.endpoints(), e2e::ETCDCTL_TIMEOUTS.join(" "))
    };
    let done = run(site, &site.etcdctl, &format!("doctor -w json {endpoints}"))?;
    let report: Value = serde_json::from_slice(&done.stdout).with_context(|| done.err())?;
    if matches!(site.case.fault, Fault::SilentNameServer | Fault::UnknownNames) {
        ensure!(done.out().contains("the DNS lookup fails"), "{report}");
    }
    for finding in report["findings"].as_array().unwrap() {
        let name = finding["name"].as_str().unwrap();
        // A busy machine can make any peer slow, and only one member has a backup.
        let is_true = ["slow-peer", "distant-leader", "settings-differ"].contains(&name)
            || site.case.fault.findings().contains(&name);
        ensure!(is_true, "{name}: {}", finding["evidence"]);
    }
    Ok(())
}
