//! Decides whether a voter without data is new, or has run before and lost its disk.
//!
//! Suppose that `a` and `b` have stored a write and acknowledged it, while `c` lags. Then `b` is
//! wiped, and restarts with the same flags, which give it the same ID. Its log is empty, so it
//! would vote for `c`. With that vote `c` would lead, and the acknowledged write would be lost.
//!
//! The rule: an empty voter asks the other voters for their member lists before it takes part in
//! raft. If a list shows that it has run, it must not start under that ID. It starts once more than
//! half of the other voters have sent a list that does not show this. Those peers are its
//! *witnesses*. Here `b` needs both `a` and `c`, and the list of `a` stops it.
//!
//! Why that suffices: a member publishes its client URLs through raft when it starts, and serves
//! only after a quorum has stored them. Even if the member was part of that quorum, at least half
//! of the other voters were too. Any set of more than half of the other voters therefore includes
//! one that knows of the earlier run. A learner has no vote to misuse, and a sole voter has no peer
//! to ask, so neither waits.
//!
//! A member that is wiped before a quorum has stored its URLs passes this check. It exits later, if
//! a leader's message relies on entries that it lacks.
//!
//! Invariant: only a list of this cluster's members counts. Neither a timeout nor an error does,
//! even if it shows that a server runs: the peer that refuses a new certificate may be the one that
//! has the data.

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
    /// The members, as the peer has stored them.
    Listed(MemberList),
    /// The same from a peer that may be replaying its WAL.
    ListedDuringReplay(MemberList),
    /// Why there is no list.
    Silent(String),
}

/// The responses so far.
#[derive(Clone, Debug, Default)]
pub struct Witnesses {
    /// The IDs under which the member would start. A running cluster can change the members.
    pub candidate: Candidate,
    /// The candidate of a bootstrap, whose log must begin with the members of its flags.
    pub initial: Option<Candidate>,
    /// A peer has shown that the local member has run.
    pub(super) know_earlier_run: bool,
    /// A peer has shown that this cluster has had a quorum.
    pub(super) know_served_cluster: bool,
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
        // A running cluster may have replaced a silent peer, or changed its URLs.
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

    /// Whether the peers that have responded would be a quorum with this member.
    pub fn has_quorum(&self) -> bool {
        let voters = self.other_voters().count() + 1;
        2 * self.missing().count() < voters
    }

    /// Whether the responses rule out an earlier run. A learner has no vote to protect.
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
