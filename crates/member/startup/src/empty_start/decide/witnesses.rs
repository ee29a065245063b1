//! Counts the peers that vouch for a member without data, by not knowing that it has run.
//!
//! A member serves only after a quorum has stored its publication. More than half of the other
//! voters include a member of every such quorum, so their responses rule out an earlier run.
//!
//! Invariant: silence never counts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::Monotonic;
use membership::Member;
use types::MemberId;

/// How long the list of a Go 3.5 member must stay the same. It rebuilds the list from its WAL while
/// it already responds.
const REPLAY_TIME: Duration = Duration::from_secs(5);

/// The outcome of one query that does not show an earlier run.
#[derive(Clone, Debug)]
pub(super) enum Outcome {
    /// The members of this cluster, as the peer has stored them.
    Listed(Vec<Member>),
    /// The same from a peer that may be replaying its WAL.
    ListedDuringReplay(Vec<Member>),
    /// One side has refused the other's certificate.
    TlsRefusal(String),
    /// Why there is no list of this cluster.
    Silent(String),
}

/// The responses so far.
pub(super) struct Witnesses {
    me: MemberId,
    members: Vec<Member>,
    /// Whether a TLS refusal can stand for a response. A first bootstrap then survives one wrong
    /// certificate, as with Go etcd.
    accepts_tls_refusals: bool,
    counted: BTreeSet<MemberId>,
    /// For each peer that may be replaying: its list, and since when it has responded with it.
    replaying: BTreeMap<MemberId, (Vec<Member>, Monotonic)>,
    /// The outcomes of the last round that did not count.
    failures: Vec<(MemberId, Outcome)>,
}

impl Witnesses {
    pub(super) fn new(me: MemberId, members: Vec<Member>, accepts_tls_refusals: bool) -> Self {
        Self {
            me,
            members,
            accepts_tls_refusals,
            counted: BTreeSet::new(),
            replaying: BTreeMap::new(),
            failures: Vec::new(),
        }
    }

    /// The members to query, including the local one.
    pub(super) fn members(&self) -> &[Member] {
        &self.members
    }

    /// Records a round, which has an outcome for each peer URL.
    pub(super) fn record(&mut self, now: Monotonic, round: Vec<(MemberId, Outcome)>) {
        // A peer that has missed a round may have restarted, and replays again.
        let earlier = std::mem::take(&mut self.replaying);
        self.failures.clear();

        for (peer, outcome) in round {
            match outcome {
                Outcome::Listed(list) => self.count(peer, list),
                Outcome::ListedDuringReplay(ref list) => {
                    let unchanged = earlier.get(&peer).filter(|(before, _)| before == list);
                    let since = unchanged.map_or(now, |(_, since)| *since);
                    self.replaying.insert(peer, (list.clone(), since));
                    if now.since(since) >= REPLAY_TIME {
                        self.count(peer, list.clone());
                    } else {
                        self.failures.push((peer, outcome));
                    }
                }
                Outcome::TlsRefusal(_) | Outcome::Silent(_) => self.failures.push((peer, outcome)),
            }
        }
    }

    fn count(&mut self, peer: MemberId, list: Vec<Member>) {
        self.counted.insert(peer);

        // A running cluster may have replaced a silent peer, or changed its URLs.
        let has_served = list.iter().any(Member::has_published);
        if has_served && list.iter().any(|it| it.id == self.me) {
            self.members = list;
        }
    }

    fn other_voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.id != self.me && !member.is_learner)
    }

    fn missing(&self) -> impl Iterator<Item = &Member> {
        self.other_voters().filter(|voter| !self.counted.contains(&voter.id))
    }

    /// Whether the peers that have responded would be a quorum with this member.
    pub(super) fn has_quorum(&self) -> bool {
        let voters = self.other_voters().count() + 1;
        2 * self.missing().count() < voters
    }

    /// Whether this member may create its WAL.
    pub(super) fn are_enough(&self) -> bool {
        let others = self.other_voters().count();
        let is_excused = |voter: &&Member| {
            let is_refusal = |outcome: &Outcome| matches!(outcome, Outcome::TlsRefusal(_));
            self.accepts_tls_refusals && self.failures_of(voter.id).any(is_refusal)
        };
        let silent = self.missing().filter(|voter| !is_excused(voter)).count();
        others == 0 || (self.has_quorum() && 2 * silent < others)
    }

    fn failures_of(&self, peer: MemberId) -> impl Iterator<Item = &Outcome> {
        self.failures.iter().filter(move |(id, _)| *id == peer).map(|(_, outcome)| outcome)
    }

    /// Names each voter that has not counted yet, with the cause.
    pub(super) fn describe_missing(&self) -> String {
        let describe = |voter: &Member| {
            let cause = match self.failures_of(voter.id).next() {
                Some(Outcome::TlsRefusal(cause) | Outcome::Silent(cause)) => cause,
                Some(_) => "it may be Go etcd 3.5, whose response must repeat after 5 s",
                None => "not queried yet",
            };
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
