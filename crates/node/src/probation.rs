//! Probation: what a member may do whose log began empty.
//!
//! It may be new; or it lost its data, and forgot what it had promised: entries that count as stored
//! with it, and its votes. A candidate could then be elected without an entry that was acknowledged.
//! So it votes for nobody, and does not stand itself, before it is certain that it holds all that it
//! may ever have promised:
//!
//! - A leader has brought it up to date. All that was committed is in a leader's log (raft's leader
//!   completeness); this member knows as committed what its leader does, and that reaches into the
//!   leader's term. A leader says so with its entries; one that has none to send is asked, as for a
//!   linearizable read. This takes it that the leader has not been replaced with this member's
//!   forgotten help: one that stood still meanwhile finds its quorum in this member.
//! - Or all other voters have told, twice, that they have not seen it; or so many that the rest and
//!   this member are no quorum. Where the cluster has begun without them having heard of this member, it
//!   may have stored something all the same. Of an odd number of voters a quorum is then possible that
//!   shares nobody but this member with the next one; so it votes only for who has come as far as any
//!   of them. This takes it that no second member has lost its data at the same time. Nobody may
//!   be away while a log holds a change of the voters that none of those who answer has applied.
//! - Or there can be no leader without it: for some election timeouts all others have answered, and too
//!   many of them are on probation as well. So it is where etcd went on with the data of members whose
//!   probation had not ended: it takes no notice of it.
//!
//! Founders vote for one another before that, as long as nobody knows of a leader, and no log holds
//! more than the cluster was founded with: that is how there comes to be a first leader. It may end when
//! nobody knows yet what is committed, and before it has stored its own first entry. So those who have
//! voted once vote for whoever has entries of that term or a later one.
//!
//! A mark in the data directory makes a restart no way out of it.
//! Invariant: the mark is durable before there is a log, and says that the probation has ended, or
//! goes, only when what ended it is durable. It stays as long as the log holds only its beginning.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::{Disk, OpenMode};
use proto::raftpb::{Message, MessageType};
use types::{Index, MemberId, Term};

use crate::boot::FOUNDING_TERM;
use crate::consensus;
use crate::handle::Node;
use crate::network::Reach;
use crate::shared::Shared;
use crate::start::Error;
use crate::witnesses::{SETTLED, Verdict, Witnesses};

/// For so many election timeouts there has to be no leader, and no way to one.
const STANDSTILL: u32 = 5;

/// After so many election timeouts a leader that hears from too few has given up: it looks once in each.
const OUSTED: u32 = 2;

/// So long a member waits for those who are away before it tells the operator.
const PATIENCE: Duration = Duration::from_secs(10);

/// What raft gets to hear on probation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Probation {
    /// The last of the entries that its cluster was founded with; 0 if it joined.
    founding: Index,
    /// It takes part. A founder does not before others have told that they have not seen it.
    admitted: bool,
    /// Its cluster has had a leader: who has nothing but the founding lacks what that one began.
    has_begun: bool,
    /// How far all others have come, who have not seen it.
    others: Option<Reach>,
    /// In which term it voted first. All that was committed before that is in the log of whoever was
    /// elected since, and in what that one has sent.
    voted: Option<Term>,
}

impl Probation {
    /// That of a founder of a cluster with so many.
    #[must_use]
    pub const fn of_founder(founders: usize) -> Self {
        let founding = Index(founders as u64);
        Self { founding, admitted: false, has_begun: false, others: None, voted: None }
    }

    /// That of a member that joins.
    #[must_use]
    pub const fn of_joiner() -> Self {
        Self { founding: Index(0), admitted: true, has_begun: true, others: None, voted: None }
    }

    /// The same for who voted in a term; the first one counts.
    #[must_use]
    pub fn having_voted(self, term: Option<Term>) -> Self {
        Self { voted: self.voted.or(term), ..self }
    }

    /// The same for who takes part, in a cluster that has had a leader or not.
    #[must_use]
    pub const fn admitted(self, has_begun: bool) -> Self {
        Self { admitted: true, has_begun, ..self }
    }

    /// The same for whom no other voter has seen; so far have they come.
    #[must_use]
    pub const fn behind(self, others: Reach) -> Self {
        Self { others: Some(others), ..self }
    }

    /// Whether it takes part.
    pub(crate) const fn is_admitted(self) -> bool {
        self.admitted
    }

    /// Whether it hears a message.
    pub(crate) fn hears(self, message: &Message) -> bool {
        if env::planted!("wiped-member-votes") {
            return true;
        }
        let last = (Term(message.log_term), Index(message.index));
        match message.message_type {
            MessageType::Vote | MessageType::PreVote => {
                let reach = Reach { term: Term(message.term), last };
                self.may_elect(reach)
            }
            MessageType::TimeoutNow => false,
            _ => self.admitted,
        }
    }

    /// Whether a candidate may be elected with its help in a term, with a log that ends there; it may
    /// be itself. In a term that others knew before it may have voted already.
    pub(crate) fn may_elect(self, reach: Reach) -> bool {
        let (term, index) = reach.last;
        let is_ahead =
            self.others.is_some_and(|others| reach.term > others.term && reach.last >= others.last);
        let is_founding = !self.has_begun && reach.last == (Term(FOUNDING_TERM), self.founding);
        let is_elected = index > self.founding && self.voted.is_some_and(|voted| term >= voted);
        let is_founder = self.founding > Index(0);
        self.admitted && (is_ahead || is_founder && (is_founding || is_elected))
    }
}

/// What is in the mark of a member whose probation has ended.
const PASSED: &[u8] = b"passed";

/// The mark of a member on probation in its data directory.
#[derive(Clone)]
pub(crate) struct Mark {
    disk: Arc<dyn Disk>,
    pub(crate) path: PathBuf,
}

impl Mark {
    pub(crate) const fn new(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        Self { disk, path }
    }

    pub(crate) fn is_set(&self) -> Result<bool, Error> {
        self.disk.exists(&self.path).map_err(|source| Error::io("look for", &self.path, source))
    }

    /// Whether the probation has ended. Those who told so may be away now, and a log that holds only
    /// its beginning does not show it.
    pub(crate) fn has_passed(&self) -> Result<bool, Error> {
        let is_written = self.is_set()? && {
            let found = self.disk.metadata(&self.path);
            found.map_err(|source| Error::io("look at", &self.path, source))?.len > 0
        };
        Ok(is_written)
    }

    /// Sets it durably.
    pub(crate) fn set(&self) -> Result<(), Error> {
        self.make().map_err(|source| Error::io("create", &self.path, source))
    }

    fn make(&self) -> io::Result<()> {
        self.disk.open(&self.path, OpenMode::Truncate)?.sync_all()?;
        self.sync()
    }

    /// Notes durably that the probation has ended.
    fn pass(&self) -> io::Result<()> {
        let file = self.disk.open(&self.path, OpenMode::Create)?;
        file.write_at(PASSED, 0)?;
        file.sync_all()
    }

    /// Tells the operator why there is no leader, and the way out.
    fn tell_who_is_missed(&self, witnesses: &Witnesses) {
        tracing::warn!("missing-members" = %witnesses.silent().join(","), mark = %self.path.display(),
            "this member votes for nobody: its log began empty, and those who could tell whether it \
             ever held anything are away; start them, or, if it is certainly new, stop it, write \
             `passed` into the mark, and start it again");
    }

    /// Takes it away durably.
    pub(crate) fn clear(&self) -> io::Result<()> {
        match self.disk.remove_file(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| self.sync()),
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.sync_dir(self.path.parent().unwrap_or_else(|| Path::new("/")))
    }
}

/// The first days of a member: its probation, and the time until it has stored something of its own.
pub(crate) struct Trial {
    pub(crate) mark: Mark,
    pub(crate) probation: Probation,
    /// Those who may have seen it.
    pub(crate) witnesses: Witnesses,
    /// Its log holds nothing but the cluster's founding, if that.
    pub(crate) is_fresh: bool,
    /// The probation ended before the last restart.
    pub(crate) has_passed: bool,
}

impl Trial {
    /// The end of a log that holds nothing of its own.
    fn beginning(&self) -> Option<Index> {
        self.is_fresh.then_some(self.probation.founding)
    }

    /// Goes on until the probation has ended, the member has stored something of its own, and both are
    /// durable. Only then others may hear of it: whom they know and whose log is empty has lost its data.
    pub(crate) async fn go_on(self, node: &Node) {
        let (mark, beginning) = (self.mark.clone(), self.beginning());
        if !self.has_passed {
            self.pass(node).await;
        }
        let mut applied = node.0.applied.subscribe();
        let _ = applied.wait_for(|applied| Some(*applied) > beginning).await;
        let fail = |error| node.0.fail(Error::io("remove", &mark.path, error).to_string());
        mark.clear().unwrap_or_else(fail);
    }

    /// Goes on until the probation has ended, and notes that.
    async fn pass(self, node: &Node) {
        let mark = self.mark.clone();
        let mut ended = node.0.proven.subscribe();
        let proof = tokio::select! {
            biased;
            // Its sender lives as long as the member.
            proof = ended.wait_for(Option::is_some) => proof.ok().and_then(|proof| *proof),
            never = self.inquire(node) => match never {},
            never = ask_leader(node) => match never {},
        };
        let mut applied = node.0.applied.subscribe();
        // What is applied is durable.
        let _ = applied.wait_for(|applied| Some(*applied) >= proof).await;
        let fail = |error| node.0.fail(Error::io("change", &mark.path, error).to_string());
        mark.pass().unwrap_or_else(fail);
    }

    /// Asks those who may have seen the member. Does not end.
    async fn inquire(self, node: &Node) -> std::convert::Infallible {
        let election = node.0.settings.election;
        let (mut witnesses, mut told) = (self.witnesses, None);
        let (mut since, mut led, mut heard) = (node.now(), node.now(), node.now());
        loop {
            node.sleep(SETTLED).await;
            // Who founds a cluster anew is not held up by what is left of the old one.
            if self.probation.has_begun {
                witnesses.hear_of(node.0.peers.transport().contacts());
            }
            let verdict = witnesses.ask(node.network()).await;
            if verdict == Verdict::Known && self.is_fresh {
                let member = node.ids().1;
                let error = match self.probation.is_admitted() {
                    true => Error::LostData { member },
                    false => Error::AlreadyBootstrapped { member },
                };
                node.0.fail(error.to_string());
                break;
            }
            if !matches!(verdict, Verdict::Known | Verdict::Open) {
                let has_begun = witnesses.know_a_leader();
                if told.replace(has_begun) != Some(has_begun) {
                    node.0.consensus.complete(consensus::Event::Admitted { has_begun });
                }
            }
            match verdict {
                // Before that a leader may be cut off that still takes this member's old word for what
                // it has: it gives up when it has heard from nobody for an election timeout.
                Verdict::Behind(others) if node.now().since(heard) >= election * OUSTED => {
                    node.0.consensus.complete(consensus::Event::Told(others));
                }
                Verdict::Behind(_) => {}
                _ => heard = node.now(),
            }
            // Founders who wait for one another have nothing to decide.
            let has_begun = self.probation.has_begun || witnesses.know_a_leader();
            let waits = verdict == Verdict::New || verdict == Verdict::Open && has_begun;
            if !waits || node.has_leader() {
                led = node.now();
            } else if node.now().since(led) >= PATIENCE {
                led = node.now();
                self.mark.tell_who_is_missed(&witnesses);
            }
            // A standstill is one only if all others have answered all the time.
            let stands_still = matches!(verdict, Verdict::Known | Verdict::New)
                && !node.has_leader()
                && witnesses.are_too_few(node.network()).await;
            if !stands_still {
                since = node.now();
            }
            let is_over = node.now().since(since) >= election * STANDSTILL;
            if verdict == Verdict::NewToAll || is_over {
                node.0.consensus.complete(consensus::Event::Trusted);
                break;
            }
        }
        std::future::pending().await
    }
}

/// Ends the probation once all is applied that a leader calls committed. An idle one sends nothing but
/// heartbeats to who has its whole log, be it by a snapshot or from before a restart, and these do not
/// tell. Does not end.
async fn ask_leader(node: &Node) -> std::convert::Infallible {
    loop {
        node.sleep(node.0.settings.tick).await;
        // Who has nothing is sent something, and its leader may have no quorum to answer with.
        let has_applied = *node.0.applied.borrow() > Index(0);
        if has_applied && node.has_leader() && has_caught_up(node).await {
            node.0.consensus.complete(consensus::Event::Trusted);
            return std::future::pending().await;
        }
    }
}

/// Whether the leader says what is committed, and that is applied while its term lasts. Not by
/// `linearize`: to catch up may take longer than a read, and none has failed then.
async fn has_caught_up(node: &Node) -> bool {
    let term = node.raft().term;
    // A question that is left open is asked again, and warned of, for as long as nobody leads.
    let answer = node.timeout(node.0.settings.election, node.read_index()).await;
    let Ok(Ok(committed)) = answer else { return false };
    node.wait_applied(committed).await.is_ok() && node.raft().term == term
}

/// Ends a member that founded its cluster alone, and of which somebody leads that cluster whom it has
/// never heard of: others had joined it, and it lost its data. Who was removed is known.
pub(crate) fn refuse_founding(shared: &Shared, leader: MemberId) {
    let view = shared.view();
    if view.cluster.member(leader).is_none() && !view.cluster.is_removed(leader) {
        let member = shared.member_id;
        // So that the next start does not serve what it has until it is told again.
        if let Some(Err(error)) = shared.lost.as_ref().map(Mark::set) {
            tracing::error!(%error, "this is forgotten at the next start");
        }
        shared.fail(Error::StrangeLeader { member, leader }.to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(kind: MessageType, index: u64, log_term: u64) -> Message {
        Message { message_type: kind, index, log_term, ..Message::default() }
    }

    fn reach(term: u64, last: u64, index: u64) -> Reach {
        Reach { term: Term(term), last: (Term(last), Index(index)) }
    }

    #[test]
    fn founders_elect_one_of_whom_nobody_has_more_than_the_founding() {
        let waiting = Probation::of_founder(3);
        let founder = waiting.admitted(false);
        for kind in [MessageType::Vote, MessageType::PreVote] {
            assert!(!waiting.hears(&message(kind, 3, 1)));
            assert!(founder.hears(&message(kind, 3, 1)));
            for (index, term) in [(4, 1), (3, 2), (4, 2), (0, 0)] {
                assert!(!founder.hears(&message(kind, index, term)), "{index} {term}");
            }
        }
        assert!(founder.may_elect(reach(2, 1, 3)));
        assert!(!founder.may_elect(reach(3, 2, 4)));
        assert!(!waiting.may_elect(reach(2, 1, 3)));
        // There has been a leader, who may have begun something with the help of this one.
        assert!(!waiting.admitted(true).may_elect(reach(2, 1, 3)));
        assert!(!waiting.hears(&message(MessageType::App, 3, 1)));
        assert!(founder.hears(&message(MessageType::App, 3, 1)));
    }

    #[test]
    fn founders_vote_again_for_who_has_what_a_leader_began_since_their_first_vote() {
        let waiting = Probation::of_founder(3).admitted(false);
        let founder = waiting.having_voted(None).having_voted(Some(Term(2)));
        for founder in [founder, founder.having_voted(Some(Term(4)))] {
            for elected in [reach(5, 2, 4), reach(5, 2, 6), reach(5, 4, 5), reach(5, 1, 3)] {
                assert!(founder.may_elect(elected), "{elected:?}");
            }
            assert!(!founder.may_elect(reach(5, 1, 4)), "that was before");
        }
        assert!(!waiting.may_elect(reach(3, 2, 4)));
        let joiner = Probation::of_joiner().having_voted(Some(Term(2)));
        assert!(!joiner.may_elect(reach(3, 2, 4)));
    }

    #[test]
    fn whom_nobody_has_seen_votes_for_who_has_come_as_far_as_any() {
        for new in [Probation::of_founder(3).admitted(true), Probation::of_joiner()] {
            let new = new.behind(reach(5, 4, 9));
            for elected in [reach(6, 4, 9), reach(6, 4, 12), reach(7, 5, 3)] {
                assert!(new.may_elect(elected), "{elected:?}");
            }
            // It may have voted in a term that others know, and stored what others lack.
            for refused in [reach(5, 4, 9), reach(6, 4, 8), reach(6, 3, 20), reach(6, 1, 3)] {
                assert!(!new.may_elect(refused), "{refused:?}");
            }
        }
    }

    #[test]
    fn who_joins_hears_a_leader_and_no_candidate() {
        let joiner = Probation::of_joiner();
        for kind in [MessageType::Vote, MessageType::PreVote, MessageType::TimeoutNow] {
            assert!(!joiner.hears(&message(kind, 0, 0)));
            assert!(!joiner.hears(&message(kind, 9, 2)));
        }
        for kind in [MessageType::App, MessageType::Heartbeat, MessageType::Snap] {
            assert!(joiner.hears(&message(kind, 9, 2)));
        }
        assert!(!joiner.may_elect(reach(2, 0, 0)));
    }
}
