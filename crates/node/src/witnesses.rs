//! Witnesses: the voters who are asked whether a member was started before, and what follows from
//! their answers. What the member may then do is [`crate::probation`]'s to say.
//!
//! What a member knows of the voters may be old, or nothing, so each answer that counts corrects it.
//! While none of them does that, everybody else is asked whom it has heard of.
//!
//! Invariant: only voters are counted, as its database or an answer names them.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;

use membership::{Cluster, Member};
use types::{Index, MemberId, Term};

use crate::ask::{self, Listing};
use crate::boot::FOUNDING_TERM;
use crate::network::{Contacts, Network, Reach};

/// How long a member waits for the others to answer (etcd's bootstrap timeout).
const TIMEOUT: Duration = Duration::from_secs(1);
/// Within this time whoever answers at all has replayed the first entries of its log.
pub(crate) const SETTLED: Duration = Duration::from_secs(1);

/// The voters who know whether a member was started before.
///
/// What one of them says may be early: etcd answers while it still replays its log, and until then
/// has not seen what it saw before it was restarted. So an answer counts only if it lists this member
/// and all of them, or somebody who has told its client URLs, or whom it listed before; and only when
/// the next one, [`SETTLED`] later, says the same. One that has missed that this member was added
/// has not seen it either; who the voters are, others have to say.
#[derive(Clone, Debug)]
pub(crate) struct Witnesses {
    me: MemberId,
    /// The other voters; none while nobody has said who they are.
    others: Vec<Member>,
    /// Who is no voter, though one that lags behind still says so.
    removed: BTreeSet<MemberId>,
    /// Who else may know the voters.
    contacts: Contacts,
    /// When they were asked last, nobody said who the voters are.
    are_missed: bool,
    /// Whose last answer was that they have not seen this member.
    unseen: BTreeSet<MemberId>,
    /// The members that each of them named last.
    named: BTreeMap<MemberId, BTreeSet<MemberId>>,
    /// Some member has told its client URLs, as it does once it has a leader.
    knows_a_leader: bool,
    /// Who has entries of a leader, as each said last: what nobody else has can be lost.
    led: BTreeMap<MemberId, bool>,
}

/// What the witnesses say.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    /// Enough of them have not seen it, and it stays so: they and it are a quorum.
    New,
    /// So it is with all voters that all of them know, or with enough of them, and a quorum with this
    /// member could not have done without two of the others.
    NewToAll,
    /// So it is with all voters, or with so many that each quorum has one of them besides this member;
    /// but the cluster has begun, and it may be any of them. So far have they come.
    Behind(Reach),
    /// One of them has.
    Known,
    /// Too few have answered.
    Open,
}

/// How much a witness has seen of the member.
#[derive(Clone, Copy)]
enum Seen {
    /// Not even that it was added.
    Nothing,
    /// That it belongs to the cluster.
    Added,
    /// That it has served.
    Started,
}

impl Witnesses {
    /// The witnesses for one of these members.
    pub(crate) fn new<'a>(me: MemberId, members: impl IntoIterator<Item = &'a Member>) -> Self {
        let others = others(me, members);
        Self {
            me,
            are_missed: others.is_empty(),
            others,
            removed: BTreeSet::new(),
            contacts: BTreeMap::new(),
            unseen: BTreeSet::new(),
            named: BTreeMap::new(),
            knows_a_leader: false,
            led: BTreeMap::new(),
        }
    }

    /// Those that a member's database names. One that does not name the member itself is from before
    /// its time, and says nothing about its voters.
    pub(crate) fn of(me: MemberId, cluster: &Cluster) -> Self {
        let members = cluster.members().filter(|_| cluster.member(me).is_some());
        Self { removed: cluster.contents().removed.clone(), ..Self::new(me, members) }
    }

    /// The same, where these members may know the voters.
    pub(crate) fn hearing_of(mut self, members: impl IntoIterator<Item = Member>) -> Self {
        self.hear_of(members.into_iter().map(|member| (member.id, member.peer_urls)).collect());
        self
    }

    /// Those at these URLs may know the voters.
    pub(crate) fn hear_of(&mut self, contacts: Contacts) {
        self.contacts.extend(contacts.into_iter().filter(|(id, _)| *id != self.me));
    }

    /// Whether any of them knows that there has been a leader.
    pub(crate) fn know_a_leader(&self) -> bool {
        self.knows_a_leader || self.led.values().any(|is_led| *is_led)
    }

    /// Asks all of them at once. To be called again after [`SETTLED`] until it is settled. Those
    /// whom the answers name are asked the next time.
    pub(crate) async fn ask(&mut self, network: &dyn Network) -> Verdict {
        let whom = self.whom_to_ask();
        let mut asked: Vec<_> =
            whom.iter().map(|(id, urls)| Box::pin(ask_one(network, *id, urls))).collect();
        let (mut unseen, mut lists, mut named) = (BTreeSet::new(), Vec::new(), BTreeMap::new());
        let (mut reaches, mut applied, mut changed) = (BTreeMap::new(), None, Index(0));
        while !asked.is_empty() {
            let (answer, position) = first_of(&mut asked).await;
            drop(asked.swap_remove(position));
            let Some((other, Listing { members, reach, recency, .. })) = answer else { continue };
            if let Some(reach) = reach {
                self.led.insert(other, reach.last.0 > Term(FOUNDING_TERM));
            }
            self.knows_a_leader |= members.iter().any(has_started);
            reaches.insert(other, reach);
            let seen = self.seen(other, &members);
            changed = seen.and(recency).map_or(changed, |recency| changed.max(recency.changed));
            match seen {
                Some(Seen::Started) => {
                    self.add_voters(&members);
                    return Verdict::Known;
                }
                Some(Seen::Added) => {
                    unseen.insert(other);
                    lists.push(others(self.me, &members));
                    applied = applied.max(recency.map(|recency| recency.applied));
                }
                Some(Seen::Nothing) => drop(unseen.insert(other)),
                None => {}
            }
            named.insert(other, ids(&members));
        }
        let settled: BTreeSet<_> = unseen.intersection(&self.unseen).copied().collect();
        (self.unseen, self.named) = (unseen, named);
        self.take_voters(&mut lists);
        let count = self.others.iter().filter(|other| settled.contains(&other.id)).count();
        // Who is away may have gone on with other voters, of which it and this member were a quorum.
        let may_be_others = count < self.others.len() && applied.is_some_and(|at| changed > at);
        if count == 0 || lists.is_empty() {
            // Nobody has said who the voters are.
            Verdict::Open
        } else if let Some(verdict) = self.for_all(&lists, &settled, &reaches)
            && !may_be_others
        {
            verdict
        } else if count >= self.others.len().div_ceil(2) {
            Verdict::New
        } else {
            Verdict::Open
        }
    }

    /// The voters; and while these are missed, whoever else is not at one of their URLs.
    fn whom_to_ask(&self) -> Contacts {
        let voters = self.others.iter().map(|other| (other.id, other.peer_urls.clone()));
        let mut whom: BTreeMap<_, _> = voters.collect();
        for (id, urls) in self.contacts.iter().filter(|_| self.are_missed) {
            if !self.removed.contains(id) && !whom.values().any(|asked| asked == urls) {
                whom.entry(*id).or_insert_with(|| urls.clone());
            }
        }
        whom
    }

    /// Adds the voters that one answer names. It takes nobody away: it may be older than what is known.
    fn add_voters(&mut self, members: &[Member]) {
        let mut named = others(self.me, members);
        named.retain(|one| !self.removed.contains(&one.id));
        named.retain(|one| self.others.iter().all(|other| other.id != one.id));
        self.others.append(&mut named);
    }

    /// Takes the voters from the lists of a round, and leaves those lists that count.
    fn take_voters(&mut self, lists: &mut Vec<Vec<Member>>) {
        let has_begun = |list: &Vec<Member>| list.iter().any(has_started);
        // Who has nothing but the founding does not know who was removed since.
        if lists.iter().any(has_begun) {
            lists.retain(has_begun);
        }
        if !lists.is_empty() {
            let all = lists.iter().flatten().map(|member| (member.id, member.clone()));
            self.others = all.collect::<BTreeMap<_, _>>().into_values().collect();
        }
        self.are_missed = lists.is_empty();
    }

    /// What it means that some have not seen this member, if they can speak for all: in a cluster that
    /// has begun so few may be away that they and this member are no quorum. Whatever it promised, one
    /// of those who answer promised, too.
    fn for_all(
        &self,
        lists: &[Vec<Member>],
        settled: &BTreeSet<MemberId>,
        reaches: &BTreeMap<MemberId, Option<Reach>>,
    ) -> Option<Verdict> {
        let common: Vec<_> = common(lists).collect();
        let away = |of: &[MemberId]| of.iter().filter(|id| !settled.contains(id)).count();
        if !self.know_a_leader() {
            return (away(&common) == 0).then_some(Verdict::NewToAll);
        }
        // Where their lists differ, the voters may be those of any, of all, or of each.
        let of = |list: &Vec<Member>| list.iter().map(|member| member.id).collect();
        let mut voters: Vec<Vec<MemberId>> = lists.iter().map(of).collect();
        voters.extend([common, of(&self.others)]);
        if voters.iter().any(|others| away(others) >= others.len().div_ceil(2)) {
            return None;
        }
        // Of an even number of voters any two quorums share two: one of them is not this member.
        if voters.iter().all(|others| others.len() % 2 == 1) {
            return Some(Verdict::NewToAll);
        }
        let here = self.others.iter().map(|other| &other.id).filter(|id| settled.contains(id));
        let reaches = here.map(|id| *reaches.get(id)?);
        let together = reaches.reduce(|one, next| Some(one?.max(next?))).flatten();
        // One of them has a leader, or is a real etcd, which does not say.
        Some(together.map_or(Verdict::New, Verdict::Behind))
    }

    /// Who did not say that they have not seen this member when they were asked last: the ids of
    /// voters, or while none is known the URLs of those who might name them.
    pub(crate) fn silent(&self) -> Vec<String> {
        if self.others.is_empty() {
            return self.whom_to_ask().into_values().flatten().collect();
        }
        let silent = self.others.iter().filter(|other| !self.unseen.contains(&other.id));
        silent.map(|other| other.id.to_string()).collect()
    }

    /// Whether all of them answer, and those who vote are no majority: then there is no leader until
    /// somebody ends its probation.
    pub(crate) async fn are_too_few(&self, network: &dyn Network) -> bool {
        let mut voting = 0;
        for other in &self.others {
            match votes(network, other).await {
                Some(true) => voting += 1,
                Some(false) => {}
                None => return false,
            }
        }
        voting <= self.others.len().div_ceil(2)
    }

    /// What one of them has seen of this member; `None` if it does not know yet.
    fn seen(&self, by: MemberId, members: &[Member]) -> Option<Seen> {
        let find = |id: MemberId| members.iter().find(|member| member.id == id);
        let Some(mine) = find(self.me) else {
            // Before there was a leader nobody was added: then a list without a founder is not whole.
            return (find(by).is_some() && self.know_a_leader()).then_some(Seen::Nothing);
        };
        if has_started(mine) {
            return Some(Seen::Started);
        }
        let is_listed = |other: &Member| find(other.id).is_some();
        let is_whole = self.others.iter().all(is_listed) || members.iter().any(has_started);
        // Some may have been removed: fewer count where they are the same twice.
        let is_same = || self.named.get(&by) == Some(&ids(members));
        (is_whole || is_same()).then_some(Seen::Added)
    }
}

/// The members as one of them sees them, and how far it has come; `None` if it does not answer.
async fn ask_one(
    network: &dyn Network,
    id: MemberId,
    urls: &[String],
) -> Option<(MemberId, Listing)> {
    for url in urls {
        if let Ok(listing) = ask::listing(network, url, TIMEOUT).await {
            return Some((id, listing));
        }
    }
    None
}

/// Whether a member votes; `None` if it does not answer.
async fn votes(network: &dyn Network, member: &Member) -> Option<bool> {
    for url in &member.peer_urls {
        if let Ok(is_waiting) = ask::is_on_probation(network, url, TIMEOUT).await {
            return Some(!is_waiting);
        }
    }
    None
}

fn ids(members: &[Member]) -> BTreeSet<MemberId> {
    members.iter().map(|member| member.id).collect()
}

/// Who is in all lists: whoever is not in one of them was removed, or is new itself.
fn common(lists: &[Vec<Member>]) -> impl Iterator<Item = MemberId> {
    let first = lists.first().into_iter().flatten().map(|member| member.id);
    first.filter(|id| lists.iter().all(|list| list.iter().any(|member| member.id == *id)))
}

/// The voters besides one.
fn others<'a>(me: MemberId, members: impl IntoIterator<Item = &'a Member>) -> Vec<Member> {
    let is_other = |member: &&Member| member.id != me && !member.is_learner;
    members.into_iter().filter(is_other).cloned().collect()
}

/// Whether a member has told its client URLs, as it does once it has a leader.
fn has_started(member: &Member) -> bool {
    !member.attributes.client_urls.is_empty()
}

/// Waits for the first of several futures; also says which.
async fn first_of<F: Future + Unpin>(futures: &mut [F]) -> (F::Output, usize) {
    std::future::poll_fn(|context| {
        for (position, future) in futures.iter_mut().enumerate() {
            if let std::task::Poll::Ready(output) = std::pin::Pin::new(future).poll(context) {
                return std::task::Poll::Ready((output, position));
            }
        }
        std::task::Poll::Pending
    })
    .await
}

#[cfg(test)]
#[path = "witnesses_test.rs"]
mod tests;
