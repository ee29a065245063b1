//! Decides whether a voter without data is new, or has run before and lost its disk.
//!
//! Suppose that `a` and `b` have stored a write and acknowledged it, while `c` lags. Then `b` is
//! wiped, and restarts with the same flags, which give it the same ID. Its log is empty, so it
//! would vote for `c`. With that vote `c` would lead, and the acknowledged write would be lost.
//!
//! # The rule
//!
//! Every member *publishes* its client URLs through raft when it starts, and serves no client
//! before that. So a member list that has client URLs for an ID shows that this ID has run. An
//! empty voter asks its peers for their member lists before it takes part in raft:
//!
//! - If any list has client URLs for its ID, it must not start. Even a list with another cluster ID
//!   stops it: an edit of `--initial-cluster` changes the cluster ID that the member computes, but
//!   not its own ID.
//! - A voter that sends a list of this cluster without those URLs is a *witness*. The member starts
//!   once more than half of the other voters are witnesses.
//! - Otherwise it waits. A timeout or an error makes no witness, even if it shows that a server
//!   runs. For example, `b` may have been reinstalled with a new TLS certificate, which `a`
//!   refuses. Yet `a` is the peer that has the data.
//!
//! Here `b` needs both `a` and `c` as witnesses, and the list of `a` stops it.
//!
//! # Why that suffices
//!
//! A quorum has stored the entry with the member's URLs. Even if the member was part of that
//! quorum, at least half of the other voters were too. Any set of more than half of the other
//! voters therefore includes one that has stored the entry. Once that voter has applied it, its
//! list shows the earlier run.
//!
//! # When it does not
//!
//! - The member was wiped before its URLs were committed. It takes part in raft before then, so `b`
//!   may have acknowledged a write of the leader `a`. No list shows that. If `a` reaches `b` first,
//!   `b` exits, because the message relies on entries that it lacks. But if `a` fails first, `b`
//!   can elect `c`, and the write is lost.
//! - A list shows what a peer has applied, not what it has stored. If `a` has stored the entry but
//!   has yet to apply it, `a` is a witness, and `b` starts. A Go 3.5 member lags in this way while
//!   it replays its WAL, so its list counts only after `REPLAY_TIME` without a change.
//! - The argument assumes that the voters are still those that stored the entry. The member takes
//!   the voters from the last list of a witness that includes it and shows some member's URLs. It
//!   cannot tell whether that list is current. After a membership change, an old list can make it
//!   wait for too few peers, or for none if the list still has it as a learner.
//!
//! A learner has no vote to misuse, and a sole voter has no peer to ask, so neither waits. The
//! caller, `decide`, also skips the wait with `--allow-empty-start`, or if the data directory shows
//! that the ID is new. A list that shows an earlier run stops the member in all these cases.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::Monotonic;
use member_base::Candidate;
use membership::Member;
use peer_api::MemberList;
use types::MemberId;

/// How long the list of a Go 3.5 member must stay the same. It rebuilds the list from its WAL while
/// it already responds.
const REPLAY_TIME: Duration = Duration::from_secs(5);

/// The outcome of one query.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// The members, as far as the peer has applied its log.
    Listed(MemberList),
    /// The same from a peer that may be replaying its WAL.
    ListedDuringReplay(MemberList),
    /// Why there is no list.
    Silent(String),
}

/// The responses so far.
#[derive(Clone, Debug, Default)]
pub struct Witnesses {
    /// The IDs under which the member would start, and the members among which it needs witnesses.
    /// A list from a running cluster replaces those members.
    pub candidate: Candidate,
    /// In a bootstrap, `candidate` as the flags gave it. The member starts with this unchanged
    /// copy, because its log must begin with the members of its flags. `None` if it joins an
    /// existing cluster.
    pub initial: Option<Candidate>,
    /// A list, of any cluster, has client URLs for the local member's ID.
    pub(super) know_earlier_run: bool,
    /// A peer has shown that this cluster has had a quorum.
    pub(super) know_served_cluster: bool,
    /// The witnesses. A peer stays one even if it is silent in later rounds.
    counted: BTreeSet<MemberId>,
    /// For each peer that may be replaying: its list, and since when it has responded with it.
    replaying: BTreeMap<MemberId, (Vec<Member>, Monotonic)>,
    /// Why a peer's response of the last round did not count.
    causes: BTreeMap<MemberId, String>,
    /// The last round's lists of other clusters that have served, each with its peer and URL.
    pub(super) foreign: Vec<(MemberId, String, MemberList)>,
}

impl Witnesses {
    pub fn new(candidate: Candidate, is_bootstrap: bool) -> Self {
        Self {
            initial: is_bootstrap.then(|| candidate.clone()),
            // The members of an existing cluster are a peer's list.
            know_earlier_run: candidate.has_run_among(&candidate.members),
            candidate,
            ..Self::default()
        }
    }

    /// The IDs and members to start with.
    pub fn into_candidate(self) -> Candidate {
        self.initial.unwrap_or(self.candidate)
    }

    /// Records a round, which has an outcome for each peer and peer URL.
    pub fn record(&mut self, now: Monotonic, round: Vec<(MemberId, String, Outcome)>) {
        // A peer that has missed a round may have restarted, and replays again.
        let earlier = std::mem::take(&mut self.replaying);
        self.causes.clear();
        self.foreign.clear();

        for (peer, url, outcome) in round {
            let cause = match outcome {
                Outcome::Listed(list) => self.weigh(peer, url, list, true),
                Outcome::ListedDuringReplay(list) => {
                    let unchanged = earlier.get(&peer).filter(|(it, _)| *it == list.members);
                    let since = unchanged.map_or(now, |(_, since)| *since);
                    self.replaying.insert(peer, (list.members.clone(), since));
                    self.weigh(peer, url, list, now.since(since) >= REPLAY_TIME)
                }
                Outcome::Silent(cause) => Some(cause),
            };
            self.causes.extend(cause.map(|cause| (peer, cause)));
        }
    }

    /// Takes note of a peer's list. Returns the cause if the peer does not count.
    fn weigh(
        &mut self,
        peer: MemberId,
        url: String,
        list: MemberList,
        is_complete: bool,
    ) -> Option<String> {
        let Candidate { cluster, member: me, .. } = self.candidate;
        // Before the cluster IDs are compared: any list can stop the member, while only a list of
        // this cluster can help it start.
        self.know_earlier_run |= self.candidate.has_run_among(&list.members);
        // No member publishes its client URLs without a quorum.
        let has_served = list.members.iter().any(Member::has_published);

        if list.cluster != cluster {
            let cause = format!(
                "it is in cluster {}, and this member in {cluster}; compare their \
                 --initial-cluster and --initial-cluster-token",
                list.cluster
            );
            // If neither cluster has served, the flags of either side may be the wrong ones.
            self.foreign.extend(has_served.then_some((peer, url, list)));
            return Some(cause);
        }

        self.know_served_cluster |= has_served;
        if list.members.is_empty() {
            return Some("it lists no members yet".to_owned());
        }
        if !is_complete {
            return Some("it may be Go etcd 3.5, whose response must repeat after 5 s".to_owned());
        }

        self.counted.insert(peer);
        // A running cluster may have replaced a silent peer, or changed its URLs. The last such
        // list wins, even if an earlier one was more current.
        if has_served && list.members.iter().any(|member| member.id == me) {
            self.candidate.members = list.members;
        }
        None
    }

    fn other_voters(&self) -> impl Iterator<Item = &Member> {
        let Candidate { member: me, members, .. } = &self.candidate;
        members.iter().filter(move |member| member.id != *me && !member.is_learner)
    }

    fn missing(&self) -> impl Iterator<Item = &Member> {
        self.other_voters().filter(|voter| !self.counted.contains(&voter.id))
    }

    /// Whether the witnesses would be a raft quorum with this member.
    ///
    /// This does not permit a start; `are_enough` decides that. Of three voters, one witness makes
    /// a quorum, but two are needed. The driver uses this only to report that the wait may be what
    /// keeps the cluster down.
    pub fn has_quorum(&self) -> bool {
        let voters = self.other_voters().count() + 1;
        2 * self.missing().count() < voters
    }

    /// Whether the member may start: more than half of the other voters are witnesses. A learner
    /// and a sole voter need none.
    pub(super) fn are_enough(&self) -> bool {
        let Candidate { member: me, members, .. } = &self.candidate;
        let is_voter = members.iter().any(|member| member.id == *me && !member.is_learner);
        let others = self.other_voters().count();
        !is_voter || others == 0 || 2 * self.missing().count() < others
    }

    /// Names each voter that has not counted yet, with the cause.
    pub(super) fn describe_missing(&self) -> String {
        let describe = |voter: &Member| {
            let cause = self.causes.get(&voter.id).map_or("not queried yet", String::as_str);
            let name = &voter.attributes.name;
            let label = if name.is_empty() { voter.id.to_string() } else { name.clone() };
            format!("{label} at {} ({cause})", voter.peer_urls.join(","))
        };
        Vec::from_iter(self.missing().map(describe)).join("; ")
    }
}

#[cfg(test)]
#[path = "witnesses_test.rs"]
mod tests;
