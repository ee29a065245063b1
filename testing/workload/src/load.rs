//! A workload's configuration, its handle while it runs, and its result.

use crate::compactor::CompactionPoint;
use crate::lease_client::{LeaseHolder, LeasePolicy};
use crate::send::Failure;
use crate::session::{Caller, DIAL_TIMEOUT, Session};
use crate::shared::Shared;
use crate::watcher::{WatchTarget, Watcher};
use crate::{compactor, finish, kv};
use anyhow::Result;
use bytes::Bytes;
use checker::{Base, Call, Calls, History, Member, Outcome, Time};
use client::Tls;
use env::{Rng as _, SeededRng};
use proto::etcdserverpb::WatchCreateRequest;
use proto::etcdserverpb::watch_create_request::FilterType;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;

/// The configuration of a workload.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Seeds the clients' random choices.
    pub seed: u64,
    /// The members' `host:port` addresses. The index is the member's number.
    pub endpoints: Vec<String>,
    /// The clients' TLS settings; `None` for plain text.
    pub tls: Option<Tls>,
    /// The state of every member at the start.
    pub base: Base,
    /// The number of key-value clients.
    pub clients: u32,
    /// The number of lease clients.
    pub lease_clients: u32,
    /// TTL in seconds of the leases that are revoked or left to expire.
    pub lease_ttl: i64,
    /// TTL in seconds of the leases that are kept alive.
    pub kept_ttl: i64,
    /// The number of distinct keys.
    pub keys: u64,
    /// Maximum value length.
    pub value_bytes_max: u64,
    /// The pause between two calls of a client.
    pub pause: Duration,
    /// How long a client waits for a response.
    pub call_timeout: Duration,
    /// The interval between compactions. `None` disables them.
    pub compaction: Option<Duration>,
    /// The revisions at which to compact.
    pub compacted: CompactionPoint,
}

impl Plan {
    /// A moderate workload.
    #[must_use]
    pub fn new(seed: u64, endpoints: Vec<String>) -> Self {
        Self {
            seed,
            endpoints,
            tls: None,
            base: Base::default(),
            clients: 12,
            lease_clients: 6,
            lease_ttl: 3,
            kept_ttl: 15,
            keys: 100,
            value_bytes_max: 64,
            pause: Duration::from_millis(5),
            call_timeout: Duration::from_secs(8),
            compaction: Some(Duration::from_secs(2)),
            compacted: CompactionPoint::Anywhere,
        }
    }
}

/// A running workload.
#[derive(Debug)]
pub struct Load {
    pub(crate) shared: Arc<Shared>,
    pub(crate) clients: JoinSet<()>,
    pub(crate) watchers: JoinSet<()>,
    pub(crate) plan: Plan,
    rng: SeededRng,
    numbered: u32,
}

/// The result of a workload.
#[derive(Debug)]
pub struct Recording {
    /// Everything that the clients observed.
    pub history: History,
    /// The errors that a fault-free cluster does not return.
    pub failures: Vec<Failure>,
    /// Compactions after which every member returned its hash.
    pub compared: u64,
    /// Leases that expired although they were being kept alive, possibly because no renewal got
    /// through in time.
    pub kept_lost: u64,
}

impl Load {
    /// Starts the clients on the current tokio runtime. The cluster must be empty.
    #[must_use]
    pub fn start(plan: Plan) -> Self {
        let shared = Arc::new(Shared::new(plan.endpoints.clone(), plan.tls.clone()));
        let rng = SeededRng::new(plan.seed);
        let (clients, watchers) = (JoinSet::new(), JoinSet::new());
        let mut load = Self { shared, clients, watchers, plan, rng, numbered: 0 };
        load.watch_everything();
        for member in 0..load.plan.endpoints.len() {
            load.watch_on(Member(member as u32));
        }
        for _ in 0..load.plan.clients {
            let (session, pause) = (load.session(), load.plan.pause);
            let calls = Calls::new(session.client, load.plan.keys, load.plan.value_bytes_max);
            load.clients.spawn(kv::run(session, calls.with_shapes(), pause));
        }
        for number in 0..load.plan.lease_clients {
            let (policy, ttl) = match number % 3 {
                0 => (LeasePolicy::KeepAlive, load.plan.kept_ttl),
                _ => (LeasePolicy::Rotate, load.plan.lease_ttl),
            };
            let holder = LeaseHolder::new(load.session(), policy, ttl);
            load.clients.spawn(holder.run());
        }
        if let Some(pause) = load.plan.compaction {
            let session = load.session();
            load.clients.spawn(compactor::run(session, pause, load.plan.compacted));
        }
        load
    }

    fn session(&mut self) -> Session {
        let (client, rng) = self.number();
        Session::new(Arc::clone(&self.shared), client, rng, self.plan.call_timeout)
    }

    /// Allocates the next client's number and random generator.
    fn number(&mut self) -> (u32, SeededRng) {
        self.numbered += 1;
        (self.numbered, SeededRng::new(self.rng.next_u64()))
    }

    /// Starts the watch from which the checker reconstructs the history.
    fn watch_everything(&mut self) {
        let request =
            WatchCreateRequest { start_revision: self.plan.base.revision + 1, ..everything() };
        self.watch(WatchTarget::Any, request, None);
    }

    /// Starts several kinds of watch on a member.
    fn watch_on(&mut self, member: Member) {
        let watch_target = WatchTarget::Member(member);
        let now = self.shared.newest.load(Ordering::Relaxed) + 1;
        let start_revision = now.max(self.plan.base.revision + 1);
        let everything = WatchCreateRequest {
            start_revision,
            prev_kv: true,
            progress_notify: true,
            ..everything()
        };
        self.watch(watch_target, everything, None);
        let some = WatchCreateRequest {
            key: Bytes::from_static(b"k/01"),
            range_end: Bytes::from_static(b"k/04"),
            start_revision: 0,
            ..WatchCreateRequest::default()
        };
        self.watch(watch_target, some, Some(Duration::from_secs(3)));
        let deletions = WatchCreateRequest {
            key: Bytes::from_static(b"k/"),
            range_end: Bytes::from_static(b"k0"),
            start_revision,
            filters: vec![FilterType::Noput as i32],
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        self.watch(watch_target, deletions, None);
        let one = WatchCreateRequest {
            key: Bytes::from_static(b"k/007"),
            start_revision,
            ..WatchCreateRequest::default()
        };
        self.watch(watch_target, one, Some(Duration::from_secs(7)));
    }

    fn watch(
        &mut self,
        watch_target: WatchTarget,
        request: WatchCreateRequest,
        reopen: Option<Duration>,
    ) {
        let (client, rng) = self.number();
        let watcher = Watcher::new(Arc::clone(&self.shared), client, watch_target, request, rng);
        let watcher = match reopen {
            Some(time) => watcher.reopened_every(time),
            None => watcher,
        };
        self.watchers.spawn(watcher.run());
    }

    /// Records that a member is about to restart, after which its revision and term may decrease.
    pub fn restarted(&self, member: Member) {
        let at = self.shared.now();
        self.shared.record(|record| record.starts.push((member, at)));
    }

    /// Adds a member that is serving, and starts watches on it.
    pub fn add_member(&mut self, endpoint: String) -> Member {
        let member = self.shared.add_member(endpoint);
        self.watch_on(member);
        member
    }

    /// Stops using a member permanently.
    pub fn remove_member(&self, member: Member) {
        self.shared.remove_member(member);
    }

    /// Sends a call on behalf of the test and records it. The values it puts must be unique. `None`
    /// if the member is unreachable.
    pub async fn call(&self, member: Member, call: Call, limit: Duration) -> Option<Outcome> {
        let endpoint = self.shared.endpoint(member);
        let api = self.shared.connect(&endpoint, limit.min(DIAL_TIMEOUT)).await.ok()?;
        let caller = Caller { shared: &self.shared, client: 0, member };
        Some(caller.call(&api, call, limit).await.0)
    }

    /// The newest revision seen so far.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.shared.newest.load(Ordering::Relaxed)
    }

    /// The number of compactions so far after which every member returned its hash.
    #[must_use]
    pub fn compared(&self) -> u64 {
        self.shared.record(|record| record.compared)
    }

    /// The time since the workload started.
    #[must_use]
    pub fn now(&self) -> Time {
        self.shared.now()
    }

    /// The number of successful calls so far.
    #[must_use]
    pub fn completed(&self) -> u64 {
        self.shared.completed.load(Ordering::Relaxed)
    }

    /// Stops the clients, waits until every watch has caught up, and reads every member's state.
    ///
    /// # Errors
    /// If a member does not respond or does not catch up in time. All members that were not removed
    /// must be up.
    pub async fn finish(self) -> Result<Recording> {
        finish::finish(self).await
    }
}

fn everything() -> WatchCreateRequest {
    WatchCreateRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        ..WatchCreateRequest::default()
    }
}
