//! Keeps a restored sole member out of service if another server runs as the same member.
//!
//! An operator restores one snapshot with only `--data-dir` on the hosts `a`, `b` and `c`, and starts
//! each with its `--initial-cluster` of three. That flag is ignored, so each host is a healthy cluster
//! of one, with the same IDs. Clients that have all three endpoints would write to three stores.
//!
//! So such a member queries the other URLs of that flag: once before it publishes itself, and then for
//! as long as it is alone. If `a` has served before `b` starts, only `b` is held back. Otherwise a
//! stray restore could stop the member that has the newer writes.
//!
//! Invariant: the outage lasts until a restart, because a peer that falls silent may still serve.

use std::time::Duration;

use display::shell_word;
use member_base::Options;
use member_base::runtime::first_some;
use membership::{InitialCluster, Member, Url};
use peer_api::{NoBody, routes};
use proto::outage::Outage;

use super::ClusterService;

/// The longest time by which silent peers delay the start. A later query finds a slower one.
const FIRST_QUERY_TIMEOUT: Duration = Duration::from_millis(250);
/// The interval between queries doubles from the election timeout up to this.
const INTERVAL_MAX: Duration = Duration::from_secs(10);

const HINT: &str = "Each of these servers was restored as a cluster of one, so --initial-cluster \
    is ignored. If one has served, first save a new snapshot from it, because the old one lacks its \
    writes and revisions; if it is out of service, stop the others and restart it for that. Stop \
    all of them, and move their data and WAL directories aside. Then run this command on each host, \
    with that host's name, peer URLs and directories, and with SNAPSHOT set to the same file. To \
    keep only this server instead, stop the others and restart it.";

/// The other members of `--initial-cluster`.
#[derive(Clone)]
pub(crate) struct ListedPeers {
    urls: Vec<String>,
    /// The command that restores this member as one of them.
    restore: String,
}

impl ListedPeers {
    pub(crate) fn new(options: &Options) -> Self {
        let listed = options.initial_cluster.parse::<InitialCluster>().map(|it| it.urls);
        let others = listed.into_iter().flatten().filter(|(name, _)| name != options.name.trim());
        let urls = others.flat_map(|(_, urls)| urls).map(|url| url.to_string()).collect();
        Self { urls, restore: restore_command(options) }
    }
}

fn restore_command(options: &Options) -> String {
    let path = |path: &std::path::Path| {
        let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        shell_word(absolute.as_os_str().as_encoded_bytes())
    };
    let advertised = Vec::from_iter(options.peer_urls.iter().map(Url::to_string));

    let mut words = vec![
        r#"etcdutl snapshot restore "${SNAPSHOT:?}""#.to_owned(),
        format!("--name={}", shell_word(options.name.trim())),
        format!("--initial-advertise-peer-urls={}", shell_word(advertised.join(","))),
        format!("--initial-cluster={}", shell_word(&options.initial_cluster)),
        format!("--initial-cluster-token={}", shell_word(&options.initial_cluster_token)),
        format!("--data-dir={}", path(&options.paths.data)),
    ];
    if options.paths.has_separate_wal() {
        words.push(format!("--wal-dir={}", path(&options.paths.wal)));
    }
    words.join(" ")
}

impl ClusterService {
    /// Whether a restore wrote this directory, and the cluster has no other member.
    pub(super) fn is_restored_and_alone(&self) -> bool {
        let is_restored = self.context.fence().own().directory != 0;
        let view = self.state.view();
        is_restored && view.cluster.members().map(|it| it.id).eq([self.context.member_id()])
    }

    /// Queries the peers before the member publishes itself. Returns whether it is a duplicate.
    pub(super) async fn starts_as_duplicate(&self, peers: &ListedPeers) -> bool {
        if !self.may_be_duplicate(peers) {
            return false;
        }
        let query = Box::pin(self.leave_service_if_duplicate(peers));
        self.context.timeout(FIRST_QUERY_TIMEOUT, query).await.unwrap_or(false)
    }

    /// Repeats the queries for peers that start later.
    pub(crate) async fn watch_for_duplicates(self, peers: ListedPeers) {
        self.lifecycle.ready().await;
        let mut interval = self.context.settings().election;
        while self.may_be_duplicate(&peers) && !self.leave_service_if_duplicate(&peers).await {
            self.context.sleep(interval).await;
            interval = INTERVAL_MAX.min(2 * interval);
        }
    }

    fn may_be_duplicate(&self, peers: &ListedPeers) -> bool {
        // A member that has had peers was not restored as the only one, or has been checked before.
        let has_had_peers = self.state.view().cluster.members_ever() > 1;
        !peers.urls.is_empty() && !has_had_peers && self.is_restored_and_alone()
    }

    async fn leave_service_if_duplicate(&self, peers: &ListedPeers) -> bool {
        let queries = peers.urls.iter().map(|url| async move {
            let has_served = self.query_duplicate(url).await?;
            (has_served || !self.has_served()).then_some(url)
        });
        let Some(url) = first_some(queries).await else { return false };

        tracing::error!(
            "remote-peer-url" = url,
            command = peers.restore,
            hint = HINT,
            "a peer of --initial-cluster runs as the same restored member"
        );
        self.context.outages().set(Outage::Duplicate, true);
        true
    }

    fn has_served(&self) -> bool {
        self.state.view().cluster.members().any(Member::has_published)
    }

    /// If another process runs as this member at `url`, returns whether that one has served.
    async fn query_duplicate(&self, url: &str) -> Option<bool> {
        let client = self.context.peer_client(self.context.settings().peer_timeout());
        let own = self.context.fence().own().clone();
        match client.query_url(routes::HISTORY, url, &own).await {
            Ok(its) => {
                // The flag may list this very process, under another name.
                let is_local =
                    its.directory == own.directory && its.started_unix_ns == own.started_unix_ns;
                (its.member == own.member && !is_local).then_some(its.has_run)
            }
            // Go etcd lacks that route. A sole member's list shows which member it is.
            Err(error) if error.is_not_found() => {
                let list = client.query_url(routes::MEMBERS, url, &NoBody).await.ok()?;
                let [member] = &list.members[..] else { return None };
                let is_same = list.cluster == self.context.cluster_id()
                    && member.id == self.context.member_id();
                is_same.then(|| member.has_published())
            }
            Err(_) => None,
        }
    }
}
