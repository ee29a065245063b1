//! Keeps a new sole member out of service while another cluster claims it.
//!
//! kubeadm grows a cluster from `a`, whose `--initial-cluster` lists only itself, and adds `b` and
//! `c`. Suppose that `a` then loses its disk. Its flags name no peer to ask, so it bootstraps an
//! empty cluster of one. Its clients would see all their keys gone, and would write to a cluster
//! that `b` and `c` know nothing of. The only sign is that `b` and `c` keep requesting raft streams
//! from it. Such a request is a *claim* if its sender is a *stranger*: it has another cluster ID,
//! or is neither a member nor a removed one.
//!
//! # The rule
//!
//! At the first claim, a new member leaves service, and records that in the file `member/claimed`.
//! A member is *new* if its cluster has never had another member, and one of these holds:
//!
//! - This process bootstrapped the cluster less than `YOUTH` (10 s) ago. Clients may have written.
//! - It holds nothing from a client: no key was ever written, and it has no lease, no v2 data, and
//!   no users or roles besides a root user from its settings. This has no time limit.
//!
//! Any other member ignores claims, so a stranger cannot stop an established cluster. So does a
//! member whose former peers are expected to dial it, or whose operator has consented:
//!
//! - A restore wrote its directory.
//! - It runs with `--force-new-cluster` on existing data, and `member/claimed` does not exist.
//! - It runs with `--allow-empty-start`.
//!
//! During the outage, the member refuses reads and writes of keys. It still serves the calls that
//! an operator needs, such as `Status` and `MemberList`, but it refuses membership changes.
//!
//! The operator ends the outage by emptying or restoring the directory, or with
//! `--allow-empty-start`. Silence does not end it: `b` and `c` may be down at any time, and still
//! have the data. It ends by itself only if the member has gained a peer, and no sender of a claim
//! is still a stranger. That happens if a `MemberAdd` was already under way, and the added server
//! dialed before this member had applied it.
//!
//! # Why that suffices
//!
//! Members keep dialing every peer in their list, so a claim arrives as soon as `b` or `c` runs and
//! reaches `a`. The file carries the outage across restarts.
//!
//! # When it does not
//!
//! - The rule cannot act before the first claim. If `b` and `c` are down, `a` serves until one
//!   returns. It serves for good if it is no longer new by then.
//! - The file is written after the outage begins, and a failed write is only logged. Without the
//!   file, a restarted `a` serves until the next claim, or for good if clients have written to it.
//! - The file does not name the senders. Suppose that a `MemberAdd` of an unrelated server was
//!   under way at the claim, and `a` then restarts. It has a peer and knows of no stranger, so the
//!   outage ends unless `b` or `c` dials within `CHECK_INTERVAL`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use data_dir::Paths;
use data_dir::state_file::StateFile;
use env::Monotonic;
use member_base::{Error, Options};
use proto::outage::Outage;
use tokio::sync::Notify;
use types::{ClusterId, MemberId, locked};

use super::ClusterService;

/// For this long after its bootstrap, writes do not make a member established.
const YOUTH: Duration = Duration::from_secs(10);
/// The auth revision of a new cluster. Each change of a user or a role adds one.
const NEW_AUTH_REVISION: u64 = 1;
/// The auth revision after a new cluster has set up its root user from `ETCD_ROOT_PASSWORD`. That
/// takes three changes: it adds the user, adds the role, and grants the role.
const ROOT_AUTH_REVISION: u64 = 4;
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const SENDERS_MAX: usize = 16;
const ADDRESS_CHARS_MAX: usize = 256;

const HINT: &str = "If this member belongs to that cluster, it has lost its data: stop it and \
    mount its volume, or remove it with `etcdctl member remove`, empty its data directory and add \
    it again. If its host is reused for a new cluster, remove it from the old one, empty its data \
    directory and start it. To serve the present data instead, remove it from that cluster or \
    stop those servers, and start it once with --allow-empty-start.";

/// The requests of non-members, and what the start has found.
pub(crate) struct Claims {
    paths: Paths,
    /// When this process bootstrapped the cluster, if it did.
    bootstrapped: Option<Monotonic>,
    /// The operator has consented, or has forced a start on data that was not claimed.
    has_consent: bool,
    /// A higher auth revision shows a client's write.
    new_auth_revision: u64,
    /// Whether [`StateFile::Claimed`] existed at the start.
    was_marked: bool,
    /// The address of each stranger that has claimed this member in this run. `None` while there is
    /// no outage.
    senders: Mutex<Option<BTreeMap<(ClusterId, MemberId), String>>>,
    began: Notify,
}

impl Claims {
    pub(crate) fn load(
        disk: &dyn env::Disk,
        options: &Options,
        bootstrapped: Option<Monotonic>,
    ) -> Result<Self, Error> {
        let was_marked = options.paths.state_files(disk).has(StateFile::Claimed)?;
        // `--force-new-cluster` is consent only for data that the operator meant to keep. The flag
        // may have been left in a systemd unit or a manifest, and the disk lost later. So it does
        // not count if this start has bootstrapped, or if an earlier run was claimed.
        let is_forced = options.force_new_cluster && bootstrapped.is_none() && !was_marked;
        Ok(Self {
            paths: options.paths.clone(),
            bootstrapped,
            has_consent: options.allow_empty_start || is_forced,
            new_auth_revision: match options.has_root_password {
                true => ROOT_AUTH_REVISION,
                false => NEW_AUTH_REVISION,
            },
            was_marked,
            senders: Mutex::default(),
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

        let mut senders = locked(&self.claims.senders);
        if senders.is_none() && !self.is_new_and_alone() {
            return;
        }

        let senders = senders.get_or_insert_with(|| self.begin_outage());
        if senders.len() < SENDERS_MAX {
            let address = || address.chars().take(ADDRESS_CHARS_MAX).collect();
            senders.entry((cluster, member)).or_insert_with(address);
        }
    }

    fn begin_outage(&self) -> BTreeMap<(ClusterId, MemberId), String> {
        self.context.outages().set(Outage::Claimed, true);
        self.claims.began.notify_one();
        BTreeMap::new()
    }

    fn is_stranger(&self, cluster: ClusterId, member: MemberId) -> bool {
        let members = &self.state.view().cluster;
        cluster != self.context.cluster_id()
            || (members.member(member).is_none() && !members.is_removed(member))
    }

    fn has_had_peers(&self) -> bool {
        let cluster = &self.state.view().cluster;
        cluster.members().any(|member| member.id != self.context.member_id())
            || !cluster.contents().removed.is_empty()
    }

    fn is_new_and_alone(&self) -> bool {
        if self.has_had_peers() || self.is_exempt() {
            return false;
        }
        if self.claims.bootstrapped.is_some_and(|at| self.context.now().since(at) < YOUTH) {
            return true;
        }

        // A member that joins, or replays its WAL, may not have applied its peers and keys yet.
        let view = self.state.view();
        let is_current = view.cluster.member(self.context.member_id()).is_some()
            && view.index >= self.state.raft_status().committed;
        is_current
            && view.read.revision() <= 1
            && view.auth.revision() <= self.claims.new_auth_revision
            && view.leases.is_empty()
            && !self.state.v2().lock().has_data()
    }

    /// Whether this member ignores claims. The former peers of a restored or forced member are
    /// expected to dial it. `directory` is a random number if a restore wrote the data directory,
    /// and 0 otherwise.
    fn is_exempt(&self) -> bool {
        self.claims.has_consent || self.context.fence().own().directory != 0
    }

    /// Continues an outage that a restart has interrupted, and returns the task that ends each one.
    pub(crate) fn watch_claims(self) -> impl Future<Output = ()> + Send {
        // Before the task runs, so that the member serves no client in between.
        if self.claims.was_marked && !self.is_exempt() {
            tracing::error!(
                hint = HINT,
                "another cluster has claimed this member in an earlier run"
            );
            locked(&self.claims.senders).get_or_insert_with(|| self.begin_outage());
        }

        async move {
            if self.claims.was_marked && self.is_exempt() {
                tracing::warn!("ignoring another cluster's claim, after a restore or with consent");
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
            let mut guard = locked(&self.claims.senders);
            let Some(senders) = &*guard else { return };

            // A server that was being added is no stranger once that change is applied. After a
            // restart, `senders` begins empty, so any peer satisfies this until the next claim.
            let is_stranger = |(cluster, member): &(_, _)| self.is_stranger(*cluster, *member);
            if self.has_had_peers() && !senders.keys().any(is_stranger) {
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

    /// Writes or removes `member/claimed`. A failure is not retried, and does not affect the outage
    /// in this run.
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
