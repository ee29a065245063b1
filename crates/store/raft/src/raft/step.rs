//! The entry point for all messages: checks the term, then dispatches on the type.
//!
//! Terms order the leaderships (Raft 5.1). A higher term means that this member's role is out of
//! date, so it becomes a follower before it handles the message. A lower term means that the
//! sender's is, so the message is not handled. The handlers of the three roles therefore see only
//! messages that apply in the current term.

use proto::raftpb::{Message, MessageType};
use types::{MemberId, Term};

use super::campaign::Campaign;
use super::send::message;
use super::{Raft, Role};
use crate::NONE;
use crate::error::{Error, Result};
use crate::logger::info;
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    /// Processes a remote or local message. Term 0 means that the message applies in any term.
    pub(crate) fn step(&mut self, message: Message) -> Result<()> {
        let term = Term(message.term);
        if message.message_type == MessageType::Prop && term != Term(0) {
            return self.on_bound_proposal(message);
        }

        if term > self.term {
            if !self.on_higher_term(&message) {
                return Ok(());
            }
        } else if term != Term(0) && term < self.term {
            self.on_lower_term(message);
            return Ok(());
        }

        // The first four cases are the same in every role.
        match message.message_type {
            MessageType::Hup => {
                env::cover!("step: a campaign is due");
                let pre_vote = self.settings.pre_vote;
                let election = if pre_vote { Campaign::PreElection } else { Campaign::Election };
                self.start_campaign(election);
                Ok(())
            }
            MessageType::StorageAppendResp => {
                env::cover!("step: an append is stored");
                self.on_append_stored(&message);
                Ok(())
            }
            MessageType::StorageApplyResp => {
                env::cover!("step: entries are applied");
                self.on_applied(&message);
                Ok(())
            }
            MessageType::Vote | MessageType::PreVote => {
                self.on_vote_request(&message);
                Ok(())
            }
            _ => match self.role {
                Role::Leader => self.step_leader(message),
                Role::Candidate | Role::PreCandidate => self.step_candidate(message),
                Role::Follower => self.step_follower(message),
            },
        }
    }

    /// Appends a bound proposal only as the leader of its term. Its origin proposes it again once
    /// that term is over, so an entry in any other term would apply it twice.
    fn on_bound_proposal(&mut self, m: Message) -> Result<()> {
        if self.role == Role::Leader && m.term == self.term.0 {
            return self.on_proposal(m);
        }
        env::planted!("bound-proposal-forwarded", {
            return self.step(Message { term: 0, ..m });
        });
        env::cover!("proposal: bound to another leader");
        Err(Error::ProposalDropped)
    }

    /// Handles a message with a higher term; returns false if the message must be ignored.
    fn on_higher_term(&mut self, m: &Message) -> bool {
        use MessageType::{App, Heartbeat, PreVote, PreVoteResp, Snap, Vote};

        let kind = m.message_type;
        // This check comes before the term is adopted, because the term alone deposes the leader.
        if matches!(kind, Vote | PreVote) && self.ignores_candidate(m) {
            self.log_ignored_candidate(m);
            env::cover!("term: a candidate is ignored under the lease");
            return false;
        }

        // Pre-vote requests and granted pre-votes carry a future term, which must not be adopted.
        if kind == PreVote || (kind == PreVoteResp && !m.reject) {
            env::cover!("term: a pre-vote's term is not adopted");
            return true;
        }

        env::cover!("term: a higher term is adopted");
        let from = MemberId(m.from);
        info!(
            self.logger,
            "{} [term: {}] received a {kind} message with higher term from {from} [term: {}]",
            self.id,
            self.term,
            m.term
        );

        // Only a leader sends these three. Any other message leaves the new term's leader unknown.
        let from_leader = matches!(kind, App | Heartbeat | Snap);
        self.become_follower(Term(m.term), if from_leader { from } else { NONE });
        true
    }

    /// Handles a message with a lower term. Most are dropped, but some senders must learn the
    /// current term.
    fn on_lower_term(&mut self, m: Message) {
        use MessageType::{App, AppResp, Heartbeat, PreVote, StorageAppendResp};

        let kind = m.message_type;
        let from = MemberId(m.from);

        let prevents_disruption = self.settings.check_quorum || self.settings.pre_vote;
        if prevents_disruption && matches!(kind, Heartbeat | App) {
            env::cover!("term: a stale leader is informed");
            // This member's term may have advanced during a partition. With these settings its
            // campaigns do not spread that term, so it would ignore the leader forever. The
            // response carries the term, and forces an election that it can join.
            self.send(message(AppResp, from));
        } else if kind == PreVote {
            env::cover!("term: a stale pre-vote is rejected");
            self.reject_old_pre_vote(&m);
        } else if kind == StorageAppendResp {
            env::cover!("term: an append of an older term is stored");
            self.on_append_stored_in_old_term(&m);
        } else {
            env::cover!("term: a stale message is ignored");
            info!(
                self.logger,
                "{} [term: {}] ignored a {kind} message with lower term from {from} [term: {}]",
                self.id,
                self.term,
                m.term
            );
        }
    }
}
