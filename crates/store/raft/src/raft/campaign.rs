//! Starts elections.
//!
//! A candidate increments its term, and that term deposes the leader when it spreads. A member that
//! cannot win, such as one that returns from a partition, would thus disrupt a healthy cluster.
//! With pre-vote, it first checks whether a quorum would vote for it, which changes no term (Raft
//! thesis 9.6).

use bytes::Bytes;
use proto::raftpb::{Message, MessageType};
use types::{Index, Term};

use super::send::message;
use super::vote::vote_response;
use super::{Raft, Role};
use crate::log::EntryId;
use crate::logger::{debug, info, warning};
use crate::storage::Storage;

/// The context of a vote request that results from a leadership transfer. Voters consider such a
/// request even if they know a leader.
pub(super) const CAMPAIGN_TRANSFER: &[u8] = b"CampaignTransfer";

/// The kind of campaign.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Campaign {
    /// A pre-vote, which checks whether an election could be won.
    PreElection,
    /// A regular election.
    Election,
    /// An election that the leader requested in order to transfer leadership.
    Transfer,
}

impl<S: Storage> Raft<S> {
    /// Starts a campaign if this member is eligible.
    pub(super) fn start_campaign(&mut self, campaign: Campaign) {
        let id = self.id;
        let term = self.term;
        if self.role == Role::Leader {
            env::cover!("campaign: already the leader");
            debug!(self.logger, "{id} ignoring MsgHup because already leader");
        } else if !self.promotable() {
            env::cover!("campaign: not promotable");
            warning!(self.logger, "{id} is unpromotable and can not campaign");
        } else if self.has_unapplied_conf_changes() {
            env::cover!("campaign: a configuration change is unapplied");
            warning!(
                self.logger,
                "{id} cannot campaign at term {term} since there are still pending configuration changes to apply"
            );
        } else if self.append_is_stalled() {
            env::cover!("campaign: the storage is stalled");
            warning!(
                self.logger,
                "{id} cannot campaign at term {term} since its storage has not acknowledged an append for {} ticks",
                self.stall.stalled_ticks()
            );
        } else {
            info!(self.logger, "{id} is starting a new election at term {term}");
            self.campaign(campaign);
        }
    }

    /// Whether this member could become leader: it is a voter and has no pending snapshot.
    pub(super) fn promotable(&self) -> bool {
        let voter = self.tracker.get(self.id).is_some_and(|own| !own.is_learner);
        voter && !self.log.has_pending_snapshot()
    }

    /// Whether a committed configuration change is not applied yet, in which case this member may
    /// not know the current voters. Also true if the entries are evicted from memory.
    fn has_unapplied_conf_changes(&self) -> bool {
        use proto::raftpb::EntryType::Normal;

        let mut low = self.log.applying.applied().next();
        let high = self.log.committed.next();
        env::planted!("campaign-with-unapplied-change", high = low);

        // The backlog may be large, so it is read in pages.
        let page = self.log.applying.size_max();
        while low < high {
            match self.log.slice(low, high, page) {
                Ok(entries) if !entries.is_empty() => {
                    if entries.iter().any(|entry| entry.entry_type != Normal) {
                        return true;
                    }
                    low = Index(low.0 + entries.len() as u64);
                }
                _ => return true,
            }
        }
        false
    }

    /// Becomes a candidate or pre-candidate, and requests the vote of each voter.
    pub(super) fn campaign(&mut self, campaign: Campaign) {
        let (kind, term) = if campaign == Campaign::PreElection {
            self.become_pre_candidate();
            // A pre-vote carries the term that the election would have.
            (MessageType::PreVote, Term(self.term.0 + 1))
        } else {
            self.become_candidate();
            (MessageType::Vote, self.term)
        };
        let context = match campaign {
            Campaign::Transfer => Bytes::from_static(CAMPAIGN_TRANSFER),
            Campaign::PreElection | Campaign::Election => Bytes::new(),
        };

        // Each voter compares the candidate's last entry with its own.
        let EntryId { term: last_term, index: last } = self.log.last_id();
        for id in self.tracker.config().voters.ids() {
            if id == self.id {
                // The candidate's own vote counts only once it is persisted.
                let own = message(vote_response(kind), id);
                self.send(Message { term: term.0, ..own });
                continue;
            }

            info!(
                self.logger,
                "{} [logterm: {last_term}, index: {last}] sent {kind} request to {id} at term {}",
                self.id,
                self.term
            );
            self.send(Message {
                term: term.0,
                index: last.0,
                log_term: last_term.0,
                context: context.clone(),
                ..message(kind, id)
            });
        }
    }
}
