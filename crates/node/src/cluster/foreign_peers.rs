//! Stops a member that bootstrapped a new cluster whose other members run in another one.
//!
//! A member that was added at run time derives a different cluster ID if it starts without data and
//! with `--initial-cluster-state=new`. Its peers then reject it forever.
//!
//! If the two clusters have no member ID in common, as with a new `--initial-cluster-token`, the
//! old one may be being replaced member by member. The member then logs the instructions and waits.
//!
//! A first start applies this rule while it waits for its peers. A member that has not met them
//! then applies it while it runs.
//!
//! Invariants: a member that has keys, or an entry from a leader, never exits here. Only the
//! responses of its own voters count, and only if the remaining voters are no quorum.

use membership::Member;
use types::{ClusterId, MemberId};

use super::ClusterService;
use crate::error::Error;
use crate::peer_api::{MemberList, NoBody, routes};
use crate::pipeline::raft::BOOTSTRAP_TERM;
use crate::runtime::first_some;

/// A peer that runs in another cluster.
pub(crate) struct ForeignPeer {
    id: MemberId,
    url: String,
    cluster: ClusterId,
    members: Vec<Member>,
}

impl ForeignPeer {
    /// The peer `id` at `url`, if its `list` is of another cluster that has served. If neither
    /// cluster has, the flags of either side may be the wrong ones.
    pub(crate) fn of(id: MemberId, url: &str, list: &MemberList, own: ClusterId) -> Option<Self> {
        let MemberList { cluster, members } = list;
        let is_foreign = *cluster != own && members.iter().any(has_served);
        is_foreign.then(|| Self {
            id,
            url: url.to_owned(),
            cluster: *cluster,
            members: members.clone(),
        })
    }
}

/// Foreign peers prevent a quorum.
pub(crate) struct Mismatch {
    pub(crate) error: Error,
    pub(crate) has_common_member: bool,
}

/// What the `foreign` peers mean for the member `me` of the new cluster `local`.
pub(crate) fn mismatch(
    local: ClusterId,
    me: MemberId,
    initial: &[Member],
    mut foreign: Vec<ForeignPeer>,
) -> Option<Mismatch> {
    // The other members can still form a quorum without the foreign ones.
    let is_foreign = |member: &&Member| foreign.iter().any(|peer| peer.id == member.id);
    if 2 * initial.iter().filter(is_foreign).count() < initial.len() {
        return None;
    }

    let ForeignPeer { url, cluster: remote, members, .. } = foreign.pop()?;
    let steps = steps_to_join(initial.iter().find(|member| member.id == me)?, &members);
    let has_common_member = members.iter().any(|it| initial.iter().any(|own| own.id == it.id));
    Some(Mismatch { error: Error::ForeignPeers { local, remote, url, steps }, has_common_member })
}

impl ClusterService {
    /// Checks the peers once per election timeout, until the cluster has had a leader.
    pub(crate) async fn exit_among_foreign_peers(self) {
        let mut mismatch = None;
        let mut has_warned = false;

        // Evaluated again after the queries, during which a leader may have been elected.
        while self.is_unused() {
            if let Some(Mismatch { error, has_common_member }) = mismatch {
                if has_common_member {
                    return self.lifecycle.fail(error.to_string());
                }
                if !has_warned {
                    has_warned = true;
                    tracing::warn!(%error, "waiting for the peers to be replaced");
                }
            }

            self.context.sleep(self.context.settings().election).await;
            mismatch = self.find_mismatch().await;
        }
    }

    /// Whether the member has only its bootstrap entries. A restored member has keys too, and waits
    /// until its peers are restored.
    fn is_unused(&self) -> bool {
        let (last_term, _) = self.state.raft_status().last;
        last_term.get() <= BOOTSTRAP_TERM && self.state.view().read.revision() <= 1
    }

    async fn find_mismatch(&self) -> Option<Mismatch> {
        // The voters are known only once all bootstrap entries are applied.
        if !self.is_unused() || self.state.view().index != self.state.raft_status().last.1 {
            return None;
        }

        let initial = Vec::from_iter(self.state.view().cluster.members().cloned());
        let mut foreign = Vec::new();
        for peer in self.state.other_members() {
            let queries = peer.peer_urls.iter().map(|url| self.foreign(peer.id, url));
            foreign.extend(first_some(queries).await);
        }
        mismatch(self.context.cluster_id(), self.context.member_id(), &initial, foreign)
    }

    async fn foreign(&self, id: MemberId, url: &str) -> Option<ForeignPeer> {
        let client = self.context.peer_client(self.context.settings().peer_timeout());
        let list = client.query_url(routes::MEMBERS, url, &NoBody).await.ok()?;
        ForeignPeer::of(id, url, &list, self.context.cluster_id())
    }
}

fn has_served(member: &Member) -> bool {
    !member.attributes.client_urls.is_empty()
}

/// The commands that `me` needs before it can join `members`, as the start of a sentence.
fn steps_to_join(me: &Member, members: &[Member]) -> String {
    let name = display::shell_word(&me.attributes.name);
    let urls = display::shell_word(me.peer_urls.join(","));
    let add = format!("`etcdctl member add {name} --peer-urls={urls}`, then ");
    let is_me = |member: &&Member| member.peer_urls.iter().any(|url| me.peer_urls.contains(url));
    match members.iter().find(is_me) {
        Some(old) if has_served(old) => format!("run `etcdctl member remove {}` and {add}", old.id),
        Some(_) => String::new(),
        None => format!("run {add}"),
    }
}
