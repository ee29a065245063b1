//! Keeps a new sole member out of service while another cluster claims it.
//!
//! kubeadm leaves each member with only itself in `--initial-cluster`. A member that loses its data
//! then bootstraps an empty cluster of one. The only sign is that its former peers keep requesting
//! raft streams from it.
//!
//! Invariants: the outage begins only in a member that has never had a key, or that bootstrapped
//! moments ago, so a stranger cannot stop an established cluster. It ends when the requests do.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use data_dir::Paths;
use data_dir::state_file::StateFile;
use env::Monotonic;
use proto::outage::Outage;
use startup::{Error, Options};
use tokio::sync::Notify;
use types::{ClusterId, MemberId, locked};

use super::ClusterService;

/// For this long after its bootstrap, a member's keys do not make it established.
const YOUTH: Duration = Duration::from_secs(10);
/// A peer dials every 100 ms, so this much silence also outlasts its restart.
const SILENCE: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const SENDERS_MAX: usize = 16;
const ADDRESS_CHARS_MAX: usize = 256;

const HINT: &str = "If this member belongs to that cluster, it has lost its data: mount its \
    volume, or stop it and replace it. If it is a new cluster, stop those servers or give this \
    member another peer URL. It serves 10 s after their last request.";

/// The requests of non-members, and what the start has found.
pub(crate) struct Claims {
    paths: Paths,
    /// When this process bootstrapped the cluster, if it did.
    bootstrapped: Option<Monotonic>,
    is_forced: bool,
    /// Whether [`StateFile::Claimed`] existed at the start.
    was_marked: bool,
    requests: Mutex<Option<Requests>>,
    began: Notify,
}

/// The requests during the outage.
struct Requests {
    last: Monotonic,
    /// The address of each sender.
    senders: BTreeMap<(ClusterId, MemberId), String>,
}

impl Claims {
    pub(crate) fn load(
        disk: &dyn env::Disk,
        options: &Options,
        bootstrapped: Option<Monotonic>,
    ) -> Result<Self, Error> {
        let was_marked = options.paths.state_files(disk).has(StateFile::Claimed)?;
        Ok(Self {
            paths: options.paths.clone(),
            bootstrapped,
            // The flag may have stayed in the unit of a member that was wiped later.
            is_forced: options.force_new_cluster && bootstrapped.is_none() && !was_marked,
            was_marked,
            requests: Mutex::default(),
            began: Notify::new(),
        })
    }
}

impl ClusterService {
    /// Notes that `member` of `cluster`, which is at `address`, has requested a raft stream.
    pub fn note_stream_request(&self, cluster: ClusterId, member: MemberId, address: &str) {
        if !self.is_stranger(cluster, member) {
            return;
        }

        let now = self.context.now();
        let mut requests = locked(&self.claims.requests);
        if requests.is_none() && !self.is_new_and_alone(now) {
            return;
        }

        let requests = requests.get_or_insert_with(|| self.begin_outage(now));
        requests.last = now;
        if requests.senders.len() < SENDERS_MAX {
            let address = || address.chars().take(ADDRESS_CHARS_MAX).collect();
            requests.senders.entry((cluster, member)).or_insert_with(address);
        }
    }

    fn begin_outage(&self, now: Monotonic) -> Requests {
        self.context.outages().set(Outage::Claimed, true);
        self.claims.began.notify_one();
        Requests { last: now, senders: BTreeMap::new() }
    }

    fn is_stranger(&self, cluster: ClusterId, member: MemberId) -> bool {
        let members = &self.state.view().cluster;
        cluster != self.context.cluster_id()
            || (members.member(member).is_none() && !members.is_removed(member))
    }

    fn is_new_and_alone(&self, now: Monotonic) -> bool {
        let view = self.state.view();
        let me = self.context.member_id();
        let has_had_peers = view.cluster.members().any(|member| member.id != me)
            || !view.cluster.contents().removed.is_empty();

        let is_young = self.claims.bootstrapped.is_some_and(|at| now.since(at) < YOUTH);
        // A member that joins, or replays its WAL, may not have applied its peers and keys yet.
        let is_current =
            view.cluster.member(me).is_some() && view.index >= self.state.raft_status().committed;
        let is_unused = is_current && view.read.revision() <= 1;

        !has_had_peers && !self.is_exempt() && (is_young || is_unused)
    }

    /// The former peers of a restored or forced member are expected to dial it.
    fn is_exempt(&self) -> bool {
        self.claims.is_forced || self.context.fence().own().directory != 0
    }

    /// Continues an outage that a restart has interrupted, and returns the task that ends each one.
    pub(crate) fn watch_claims(self) -> impl Future<Output = ()> + Send {
        // Before the task runs, so that the member serves no client in between.
        if self.claims.was_marked && !self.is_exempt() {
            let mut requests = locked(&self.claims.requests);
            requests.get_or_insert_with(|| self.begin_outage(self.context.now()));
        }

        async move {
            if self.claims.was_marked && self.is_exempt() {
                self.set_marker(false).await;
            }
            loop {
                self.claims.began.notified().await;
                self.set_marker(true).await;
                self.wait_until_unclaimed().await;
                self.set_marker(false).await;
            }
        }
    }

    async fn wait_until_unclaimed(&self) {
        let mut logged = 0;
        loop {
            self.context.sleep(CHECK_INTERVAL).await;
            let mut guard = locked(&self.claims.requests);
            let Some(Requests { last, senders }) = &*guard else { return };

            // A member that was being added is no stranger any more.
            let is_stranger = |(cluster, member): &(_, _)| self.is_stranger(*cluster, *member);
            let are_members = !senders.is_empty() && !senders.keys().any(is_stranger);
            if are_members || self.context.now().since(*last) >= SILENCE {
                *guard = None;
                return self.context.outages().set(Outage::Claimed, false);
            }

            if senders.len() > logged {
                logged = senders.len();
                let addresses = Vec::from_iter(senders.values().map(String::as_str)).join(",");
                tracing::error!(
                    addresses,
                    hint = HINT,
                    "servers that are not members request raft streams from this new member"
                );
            }
        }
    }

    async fn set_marker(&self, is_claimed: bool) {
        let context = Arc::clone(&self.context);
        let claims = Arc::clone(&self.claims);
        let change = move || {
            let files = claims.paths.state_files(context.disk());
            context.write_gate().run(|| match is_claimed {
                true => files.write(StateFile::Claimed, ""),
                false => files.remove(StateFile::Claimed),
            })
        };
        if let Some(Err(error)) = self.context.blocking(change).await.flatten() {
            tracing::warn!(%error, "failed to record whether another cluster claims this member");
        }
    }
}
