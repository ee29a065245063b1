//! Handles vote and pre-vote requests.
//!
//! Two rules make an election safe. A member votes once per term, so a term has at most one leader.
//! It votes only for a log that is at least as up to date as its own (Raft 5.4.1). Every quorum
//! includes a member with all committed entries, so the winner has them too.

use proto::raftpb::{Message, MessageType};
use types::{Index, MemberId, Term};

use super::Raft;
use super::campaign::CAMPAIGN_TRANSFER;
use super::send::message;
use crate::NONE;
use crate::log::EntryId;
use crate::logger::info;
use crate::storage::Storage;

/// The verb and the preposition that describe each decision in log lines.
const CAST: (&str, &str) = ("cast", "for");
const REJECTED: (&str, &str) = ("rejected", "from");

/// The response type for a vote or pre-vote request.
pub(super) fn vote_response(request: MessageType) -> MessageType {
    match request {
        MessageType::Vote => MessageType::VoteResp,
        MessageType::PreVote => MessageType::PreVoteResp,
        other => panic!("not a vote message: {other}"),
    }
}

fn last_of(request: &Message) -> EntryId {
    EntryId { term: Term(request.log_term), index: Index(request.index) }
}

impl<S: Storage> Raft<S> {
    /// Grants or rejects a vote. Learners vote too: a learner may have been promoted without
    /// knowing it yet, and the cluster may need its vote to make progress.
    pub(super) fn on_vote_request(&mut self, request: &Message) {
        let from = MemberId(request.from);
        let kind = request.message_type;

        // The request repeats one that was granted, or this term is still undecided, or it is a
        // pre-vote for a later term, in which this member has not voted.
        let may_vote = self.vote == from
            || (self.vote == NONE && self.lead == NONE)
            || (kind == MessageType::PreVote && request.term > self.term.0);
        env::planted!(
            "learner-refuses-vote",
            may_vote = may_vote && self.tracker.get(self.id).is_some_and(|own| !own.is_learner)
        );
        let granted = may_vote && self.log.is_up_to_date(last_of(request));
        self.log_vote(request, if granted { CAST } else { REJECTED });

        let response = message(vote_response(kind), from);
        if granted {
            env::cover!("vote: granted");
            // Respond with the request's term. The local term may be lower than a pre-candidate's,
            // which would ignore the response as stale.
            self.send(Message { term: request.term, ..response });
            // A pre-vote binds this member to nothing, so only a real vote is recorded.
            if kind == MessageType::Vote {
                self.election_elapsed = 0;
                self.vote = from;
            }
        } else {
            env::cover!("vote: rejected");
            self.send(Message { term: self.term.0, reject: true, ..response });
        }
    }

    fn log_vote(&self, request: &Message, (verb, preposition): (&str, &str)) {
        let local = self.log.last_id();
        let candidate = last_of(request);
        let kind = request.message_type;
        let from = MemberId(request.from);
        info!(
            self.logger,
            "{} [logterm: {}, index: {}, vote: {}] {verb} {kind} {preposition} {from} [logterm: {}, index: {}] at term {}",
            self.id,
            local.term,
            local.index,
            self.vote,
            candidate.term,
            candidate.index,
            self.term
        );
    }

    /// Whether to ignore a vote request with a higher term: this member heard from a leader within
    /// the election timeout, and the request is not part of a leadership transfer. This keeps a
    /// removed or partitioned member from deposing a working leader (Raft thesis 4.2.3).
    pub(super) fn ignores_candidate(&self, request: &Message) -> bool {
        let forced = request.context == CAMPAIGN_TRANSFER;
        let elapsed = self.election_elapsed;
        let timeout = self.settings.election_tick;
        let in_lease = self.settings.check_quorum && self.lead != NONE && elapsed < timeout;
        in_lease && !forced
    }

    pub(super) fn log_ignored_candidate(&self, request: &Message) {
        let local = self.log.last_id();
        let candidate = last_of(request);
        info!(
            self.logger,
            "{} [logterm: {}, index: {}, vote: {}] ignored {} from {} [logterm: {}, index: {}] at term {}: lease is not expired (remaining ticks: {})",
            self.id,
            local.term,
            local.index,
            self.vote,
            request.message_type,
            MemberId(request.from),
            candidate.term,
            candidate.index,
            self.term,
            self.settings.election_tick - self.election_elapsed
        );
    }

    /// Rejects a pre-vote with a lower term explicitly, so that the sender learns the current term.
    /// Otherwise a lagging member could be stuck after the cluster enables pre-vote.
    pub(super) fn reject_old_pre_vote(&mut self, request: &Message) {
        self.log_vote(request, REJECTED);
        let response = message(MessageType::PreVoteResp, MemberId(request.from));
        self.send(Message { term: self.term.0, reject: true, ..response });
    }
}
