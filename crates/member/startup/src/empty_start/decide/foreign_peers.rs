//! Stops a member that would bootstrap a cluster whose other members run in another one.
//!
//! A member that was added at run time derives a different cluster ID if it starts without data and
//! with `--initial-cluster-state=new`. Its peers then reject it forever.
//!
//! If the two clusters have no member ID in common, as with a new `--initial-cluster-token`, the
//! old one may be being replaced member by member. The member then logs the instructions and waits.
//!
//! Invariant: only the responses of its own voters count, and only if the others are no quorum.

use member_base::Candidate;
use membership::Member;
use peer_api::MemberList;
use types::MemberId;

/// If the `foreign` peers, each with its URL and its list, keep a bootstrap from a quorum: the
/// explanation, and whether the clusters share a member ID, so that the old one is not being replaced.
pub fn mismatch(
    own: &Candidate,
    foreign: &[(MemberId, String, MemberList)],
) -> Option<(String, bool)> {
    let is_foreign = |member: &&Member| foreign.iter().any(|(id, ..)| *id == member.id);
    if 2 * own.members.iter().filter(is_foreign).count() < own.members.len() {
        return None;
    }

    let (_, url, MemberList { cluster: remote, members }) = foreign.last()?;
    let steps = steps_to_join(own.members.iter().find(|member| member.id == own.member)?, members);
    let text = format!(
        "cluster ID mismatch: this member bootstraps the new cluster {}, which cannot reach a \
         quorum because the peer {url} already runs in cluster {remote}. To join that cluster, \
         {steps}start this member with empty data and WAL directories and \
         --initial-cluster-state=existing. For a new cluster, stop the other cluster's members or \
         correct --initial-cluster",
        own.cluster
    );
    Some((text, members.iter().any(|member| own.members.iter().any(|it| it.id == member.id))))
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
