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
use peer_api::MemberList;
use types::{ClusterId, MemberId};

use crate::error::Error;

/// A peer that runs in another cluster.
pub struct ForeignPeer {
    id: MemberId,
    url: String,
    cluster: ClusterId,
    members: Vec<Member>,
}

impl ForeignPeer {
    /// The peer `id` at `url`, if its `list` is of another cluster that has served. If neither
    /// cluster has, the flags of either side may be the wrong ones.
    pub fn of(id: MemberId, url: &str, list: &MemberList, own: ClusterId) -> Option<Self> {
        let MemberList { cluster, members } = list;
        let is_foreign = *cluster != own && members.iter().any(Member::has_published);
        is_foreign.then(|| Self {
            id,
            url: url.to_owned(),
            cluster: *cluster,
            members: members.clone(),
        })
    }
}

/// Foreign peers prevent a quorum.
pub struct Mismatch {
    /// The error, with the steps that end it.
    pub error: Error,
    /// The two clusters share a member ID, so the old one is not being replaced.
    pub has_common_member: bool,
}

/// What the `foreign` peers mean for the member `me` of the new cluster `local`.
pub fn mismatch(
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

/// The commands that `me` needs before it can join `members`, as the start of a sentence.
fn steps_to_join(me: &Member, members: &[Member]) -> String {
    let name = display::shell_word(&me.attributes.name);
    let urls = display::shell_word(me.peer_urls.join(","));
    let add = format!("`etcdctl member add {name} --peer-urls={urls}`, then ");
    let is_me = |member: &&Member| member.peer_urls.iter().any(|url| me.peer_urls.contains(url));
    match members.iter().find(is_me) {
        Some(old) if old.has_published() => {
            format!("run `etcdctl member remove {}` and {add}", old.id)
        }
        Some(_) => String::new(),
        None => format!("run {add}"),
    }
}
