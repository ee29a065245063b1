//! Reports of the lagging watchers and of the clients with the most watchers, which the watch
//! thread computes on request.

use std::sync::{Arc, Mutex};

use activity::{Source, shortened};
use bytes::Bytes;
use mvcc::ReadView;
use proto::oxetcd::v1::{LaggingWatcher, WatchClient};
use tokio::sync::oneshot;
use types::{KeyRange, locked};
use watch::{ClientWatchers, Hub, Lag, StreamId};

/// The state of a member's watchers.
#[derive(Clone, Default)]
pub(crate) struct LagReport {
    pub(crate) watchers: usize,
    pub(crate) lagging: usize,
    /// The watchers that lag most, in that order.
    pub(crate) worst: Vec<LaggingWatcher>,
    /// The clients with the most watchers, in that order.
    pub(crate) clients: Vec<WatchClient>,
}

/// The callers that wait for a report.
#[derive(Default)]
pub(super) struct LagRequests(Mutex<Vec<oneshot::Sender<LagReport>>>);

impl LagRequests {
    pub(super) fn register(&self) -> oneshot::Receiver<LagReport> {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = locked(&self.0);
        waiting.retain(|caller| !caller.is_closed());
        waiting.push(sender);
        receiver
    }

    /// Sends all waiting callers the same report.
    pub(super) fn respond(
        &self,
        hub: &Hub<ReadView>,
        source_of: impl Fn(StreamId) -> Option<Arc<Source>>,
    ) {
        let waiting = std::mem::take(&mut *locked(&self.0));
        if waiting.is_empty() {
            return;
        }

        let (watchers, lagging) = hub.counts();
        let worst = hub.lagging(activity::row_limit(0));
        let worst = worst.iter().map(|lag| describe(lag, source_of(lag.stream).as_deref()));
        let clients = hub.largest_clients(activity::row_limit(0));
        let clients = clients.iter().map(|it| describe_client(it, source_of(it.stream).as_deref()));
        let report =
            LagReport { watchers, lagging, worst: worst.collect(), clients: clients.collect() };

        for caller in waiting {
            // A caller may have left.
            let _ = caller.send(report.clone());
        }
    }
}

/// The key and the range end, as in a `WatchCreateRequest`.
fn bounds(range: &KeyRange) -> (Bytes, Bytes) {
    let zero = || Bytes::from_static(b"\0");
    match range {
        KeyRange::Key(key) => (shortened(key), Bytes::new()),
        KeyRange::Range(start, end) => (shortened(start), shortened(end)),
        KeyRange::From(start) => (shortened(start), zero()),
        KeyRange::All => (zero(), zero()),
    }
}

fn describe_client(watchers: &ClientWatchers, source: Option<&Source>) -> WatchClient {
    WatchClient {
        client: source.map_or("", Source::address).into(),
        user: source.map_or("", Source::user).into(),
        watchers: watchers.count as u64,
        sample_key: bounds(&watchers.sample).0,
    }
}

fn describe(lag: &Lag, source: Option<&Source>) -> LaggingWatcher {
    let (key, range_end) = bounds(&lag.range);
    LaggingWatcher {
        client: source.map_or("", Source::address).to_owned(),
        user: source.map_or("", Source::user).to_owned(),
        watch_id: lag.watch_id,
        key,
        range_end,
        revisions_behind: lag.revisions,
        queued_bytes: lag.queued_bytes as u64,
    }
}
