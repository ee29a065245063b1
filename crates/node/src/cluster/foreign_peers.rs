//! Stops a member that bootstrapped a new cluster whose other members run in another one.
//!
//! A member that was added at run time derives a different cluster ID if it starts without data and
//! with `--initial-cluster-state=new`. Its peers then reject it forever.
//!
//! If the two clusters have no member ID in common, as with a new `--initial-cluster-token`, the
//! old one may be being replaced member by member. The member then logs the instructions and waits.
//!
//! Invariants: a member that has keys, or an entry from a leader, never exits here. Only the
//! responses of its own voters count, and only if the remaining voters are no quorum.

use membership::Member;
use types::ClusterId;

use super::ClusterService;
use crate::error::Error;
use crate::peer_api::{MemberList, NoBody, routes};
use crate::pipeline::raft::BOOTSTRAP_TERM;
use crate::runtime::first_some;

/// A peer that runs in another cluster.
struct ForeignPeer {
    url: String,
    cluster: ClusterId,
    members: Vec<Member>,
}

/// Foreign peers prevent a quorum.
struct Mismatch {
    error: Error,
    has_common_member: bool,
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

        let cluster = self.state.view().cluster.clone();
        let me = cluster.member(self.context.member_id())?;
        let mut foreign = Vec::new();
        for peer in self.state.other_members() {
            foreign.extend(first_some(peer.peer_urls.iter().map(|url| self.foreign(url))).await);
        }

        // The other members can still form a quorum without the foreign ones.
        if 2 * foreign.len() < cluster.members().count() {
            return None;
        }

        let ForeignPeer { url, cluster: remote, members } = foreign.pop()?;
        let local = self.context.cluster_id();
        let steps = steps_to_join(me, &members);
        let has_common_member = members.iter().any(|member| cluster.member(member.id).is_some());
        Some(Mismatch {
            error: Error::ForeignPeers { local, remote, url, steps },
            has_common_member,
        })
    }

    /// The peer at `url`, if it is in another cluster that has served. If neither cluster has, the
    /// flags of either side may be the wrong ones.
    async fn foreign(&self, url: &str) -> Option<ForeignPeer> {
        let client = self.context.peer_client(self.context.settings().peer_timeout());
        let MemberList { cluster, members } =
            client.query_url(routes::MEMBERS, url, &NoBody).await.ok()?;
        if cluster == self.context.cluster_id() || !members.iter().any(has_served) {
            return None;
        }
        Some(ForeignPeer { url: url.to_owned(), cluster, members })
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
