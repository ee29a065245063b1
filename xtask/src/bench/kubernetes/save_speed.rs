//! The speed of `snapshot save` from an idle member: plain, with slow syncs, and from a distance.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use harness::{LinkDelay, Port, Proxy, Route};

use super::options::Options;
use super::store::{Store, output_within, remove};
use crate::bench::results::median;

const SAVES: usize = 3;
const SYNC_DELAY: Duration = Duration::from_millis(30);
const ROUND_TRIP: Duration = Duration::from_millis(20);

/// What slows a save.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    Plain,
    SlowSyncs,
    Distant,
}

impl Condition {
    pub const ALL: [Self; 3] = [Self::Plain, Self::SlowSyncs, Self::Distant];

    pub fn label(self) -> String {
        match self {
            Self::Plain => "plain, MB/s".to_owned(),
            Self::SlowSyncs => format!("syncs take {} ms longer, MB/s", SYNC_DELAY.as_millis()),
            Self::Distant => format!("{} ms away, MB/s", ROUND_TRIP.as_millis()),
        }
    }
}

/// The median speed in bytes per second. A save that reaches the time limit counts with what it has
/// written.
pub fn measure(
    store: &Store,
    etcdctl: &Path,
    condition: Condition,
    options: &Options,
) -> Result<f64> {
    let member = store.member().address.client;
    let port = Port::take()?;
    let distant = SocketAddr::from((Ipv4Addr::LOCALHOST, port.number()));
    let _proxy = delaying_proxy(distant, member)?;
    let endpoint = if condition == Condition::Distant { distant } else { member };
    let folder = store.subject.cluster.folder().join("saved");

    let mut speeds = Vec::new();
    for _ in 0..SAVES {
        fs::create_dir(&folder)?;
        options.cache.prepare(&store.database())?;
        let mut save = match condition {
            Condition::SlowSyncs => with_slow_syncs(etcdctl),
            Condition::Plain | Condition::Distant => Command::new(etcdctl),
        };
        save.arg(format!("--endpoints={endpoint}")).arg("--dial-timeout=1m");
        save.args(["snapshot", "save"]).arg(folder.join("db"));

        let start = Instant::now();
        let is_complete = output_within(save, options.time_limit)?.is_some();
        let seconds = start.elapsed().as_secs_f64();

        let file = folder.join(if is_complete { "db" } else { "db.part" });
        speeds.push(fs::metadata(file)?.len() as f64 / seconds);
        remove(&folder)?;
    }
    Ok(median(speeds))
}

fn delaying_proxy(address: SocketAddr, target: SocketAddr) -> Result<Proxy> {
    let link = Arc::new(LinkDelay::new(0));
    link.set(ROUND_TRIP / 2, Duration::ZERO);
    let route = Route { target, source: target.ip(), forward: Arc::clone(&link), back: link };
    Proxy::start(address, move |_| Some(route.clone()))
}

/// The seccomp filter spares the other system calls. With `-D`, the time limit kills `program`, and
/// not its tracer.
fn with_slow_syncs(program: &Path) -> Command {
    let mut strace = Command::new("strace");
    strace.args(["-D", "-f", "-qq", "--seccomp-bpf", "--signal=none", "--trace=fsync,fdatasync"]);
    strace.arg(format!("--inject=fsync,fdatasync:delay_exit={}", SYNC_DELAY.as_micros()));
    strace.arg(program);
    strace
}
