//! Stops a member that would bootstrap a cluster whose other members run in another one.
//!
//! A member that was added at run time derives a different cluster ID if it starts without data and
//! with `--initial-cluster-state=new`. Its peers then reject it forever.
//!
//! If the two clusters have no member ID in common, as with a new `--initial-cluster-token`, the
//! old one may be being replaced member by member. The member then logs the instructions and waits.
//!
//! Invariant: only the responses of its own voters count, and only if the others are no quorum.

use membership::Member;
use peer_api::MemberList;
use types::{ClusterId, MemberId};

use crate::error::Error;
use crate::options::Candidate;

/// Peers in another cluster prevent a quorum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mismatch {
    local: ClusterId,
    remote: ClusterId,
    url: String,
    steps: String,
    /// The two clusters share a member ID, so the old one is not being replaced.
    pub has_common_member: bool,
}

impl Mismatch {
    /// What the `foreign` peers, each with its URL and its list, mean for a bootstrap.
    pub fn of(own: &Candidate, foreign: &[(MemberId, String, MemberList)]) -> Option<Self> {
        let is_foreign = |member: &&Member| foreign.iter().any(|(id, ..)| *id == member.id);
        if 2 * own.members.iter().filter(is_foreign).count() < own.members.len() {
            return None;
        }

        let (_, url, list) = foreign.last()?;
        let me = own.members.iter().find(|member| member.id == own.member)?;
        let is_common = |member: &Member| own.members.iter().any(|it| it.id == member.id);
        Some(Self {
            local: own.cluster,
            remote: list.cluster,
            url: url.clone(),
            steps: steps_to_join(me, &list.members),
            has_common_member: list.members.iter().any(is_common),
        })
    }

    /// The error, with the steps that end it.
    pub fn error(self) -> Error {
        let Self { local, remote, url, steps, .. } = self;
        Error::ForeignPeers { local, remote, url, steps }
    }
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
