//! How a candidate or pre-candidate handles messages.

use proto::raftpb::{Message, MessageType};
use types::{MemberId, Term};

use super::campaign::Campaign;
use super::{Raft, Role};
use crate::NONE;
use crate::error::{Error, Result};
use crate::logger::{debug, info};
use crate::quorum::VoteResult;
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(super) fn step_candidate(&mut self, m: Message) -> Result<()> {
        // A candidate may still receive responses to its pre-vote, which it must ignore.
        let awaited = match self.role {
            Role::PreCandidate => MessageType::PreVoteResp,
            _ => MessageType::VoteResp,
        };

        match m.message_type {
            MessageType::Prop => {
                env::cover!("proposal: dropped by a candidate");
                info!(
                    self.logger,
                    "{} no leader at term {}; dropping proposal", self.id, self.term
                );
                return Err(Error::ProposalDropped);
            }
            MessageType::App | MessageType::Heartbeat | MessageType::Snap => {
                env::cover!("election: another candidate has won");
                // Another member is the leader of this term.
                self.become_follower(Term(m.term), MemberId(m.from));
                return self.step_follower(m);
            }
            kind if kind == awaited => self.on_vote_response(&m),
            MessageType::TimeoutNow => debug!(
                self.logger,
                "{} [term {} state {}] ignored MsgTimeoutNow from {}",
                self.id,
                self.term,
                self.role,
                MemberId(m.from)
            ),
            _ => {}
        }
        Ok(())
    }

    /// Counts a vote or pre-vote, and acts once the result is certain.
    fn on_vote_response(&mut self, m: &Message) {
        let from = MemberId(m.from);
        let kind = m.message_type;
        let rejection = if m.reject { " rejection" } else { "" };
        info!(
            self.logger,
            "{} received {kind}{rejection} from {from} at term {}", self.id, self.term
        );

        self.tracker.record_vote(from, !m.reject);
        let tally = self.tracker.tally();
        info!(
            self.logger,
            "{} has received {} {kind} votes and {} vote rejections",
            self.id,
            tally.granted,
            tally.rejected
        );

        match tally.result {
            VoteResult::Won if self.role == Role::PreCandidate => {
                env::cover!("election: the pre-vote is won");
                self.campaign(Campaign::Election);
            }
            // Wait until this member's own vote is persisted. Otherwise it could lose the term in a
            // crash and lead it twice.
            VoteResult::Won if !self.tracker.has_vote_of(self.id) => {
                env::cover!("election: won before the own vote is stored");
            }
            VoteResult::Won => {
                env::cover!("election: won");
                self.become_leader();
                self.broadcast_append();
            }
            // Keep the current term: pre-vote responses may carry a future one.
            VoteResult::Lost => {
                env::cover!("election: lost");
                self.become_follower(self.term, NONE);
            }
            VoteResult::Pending => {}
        }
    }
}
