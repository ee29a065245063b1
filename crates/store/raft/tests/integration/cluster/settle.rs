//! Checks liveness after the faults stop: a leader is elected, all members catch up, and proposals
//! commit.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft::Role;
use raft::quorum::VoteResult;
use types::MemberId;

use super::Cluster;

/// The number of ticks within which the cluster must recover. Elections can fail several times.
const ROUNDS_MAX: u64 = 600;

/// The maximum number of work rounds between two ticks.
const WORK_MAX: u64 = 20_000;

impl Cluster {
    pub fn settle(&mut self) {
        self.network.reconnect();
        let ids: Vec<_> = self.members.keys().copied().collect();
        for id in &ids {
            self.start(*id);
            self.on(*id, |member, _| member.raw().storage().busy.set(false));
        }
        let mut goal = None;
        for _ in 0..ROUNDS_MAX {
            self.tick_members();
            self.work(&ids);
            match goal {
                None => goal = self.propose_to_settled_leader(),
                Some(goal) if self.all_applied(goal) => return,
                Some(_) => {}
            }
        }
        if self.has_undiscovered_term() {
            self.checker.counts.increment("undiscovered term");
            return;
        }
        assert!(!self.can_elect(), "the cluster did not recover: {}", self.describe());
        self.checker.counts.increment("no electable member");
    }

    /// Whether a learner has a higher term than the leader and cannot inform it. A learner never
    /// campaigns, and a member responds to a leader of an older term only with `check_quorum` or
    /// `pre_vote`.
    fn has_undiscovered_term(&self) -> bool {
        let term = |id: &u64| self.members[id].raw.as_ref().map_or(0, |raw| raw.term().0);
        let is_leader = |id: &&u64| {
            let raw = self.members[id].raw.as_ref();
            raw.is_some_and(|raw| raw.soft_state().role == Role::Leader)
        };
        let members = self.current_members();
        let leader = members.iter().filter(is_leader).map(term).max();
        let highest = members.iter().map(term).max();
        !self.options.check_quorum && !self.options.pre_vote && leader < highest
    }

    /// Whether any member can be elected. None can if a removed member holds entries that the
    /// others lack, while they do not yet know of its removal and need its vote. A leader that
    /// removes itself should therefore wait until the others know.
    fn can_elect(&self) -> bool {
        let log = |id: &u64| {
            let raw = self.members[id].raw.as_ref()?;
            let last = raw.last_index();
            Some((raw.log_term(last).ok()?, last))
        };
        self.current_members().iter().any(|candidate| {
            let Some(raw) = self.members[candidate].raw.as_ref() else {
                return false;
            };
            let config = raw.status().config;
            let own = MemberId(*candidate);
            let votes = |id: MemberId| Some(log(&id.0) <= log(candidate));
            config.voters.contains(own) && config.voters.vote_result(votes) == VoteResult::Won
        })
    }

    /// The members in the configuration with the highest applied index.
    fn current_members(&self) -> BTreeSet<u64> {
        let newest = self.members.values().max_by_key(|member| member.app.index);
        let state = newest.map(|member| member.app.conf_state.clone()).unwrap_or_default();
        let lists = [state.voters, state.voters_outgoing, state.learners];
        lists.into_iter().flatten().collect()
    }

    /// Ticks the current members. Removed members are treated as shut down, as their servers would
    /// be.
    fn tick_members(&mut self) {
        for id in self.current_members() {
            self.on(id, |member, _| member.raw().tick());
        }
    }

    fn work(&mut self, ids: &[u64]) {
        for _ in 0..WORK_MAX {
            let mut idle = self.network.is_empty();
            for _ in 0..self.network.len() {
                if let Some(message) = self.network.take(0, &mut self.rng) {
                    self.deliver(message);
                }
            }
            for id in ids {
                if self.members[id].raw.as_ref().is_some_and(|raw| raw.has_ready()) {
                    self.ready_without_crash(*id);
                    idle = false;
                }
                while self.do_job(*id) {
                    idle = false;
                }
            }
            if idle {
                return;
            }
        }
        panic!("the cluster never becomes idle: {}", self.describe());
    }

    fn ready_without_crash(&mut self, id: u64) {
        let messages = self.on(id, |member, checker| member.ready(checker, false));
        self.network.send(messages.flatten().unwrap_or_default());
    }

    /// Proposes an entry once a current member is the leader; returns the index that all must
    /// apply.
    fn propose_to_settled_leader(&mut self) -> Option<u64> {
        let members = self.current_members();
        let is_leader = |id: &&u64| {
            let raw = self.members[id].raw.as_ref();
            raw.is_some_and(|raw| raw.soft_state().role == Role::Leader)
        };
        let leader = *members
            .iter()
            .filter(is_leader)
            .max_by_key(|id| self.members[id].raw.as_ref().map_or(0, |raw| raw.term().0))?;
        let data = Bytes::from_static(b"is anybody there");
        let taken = self.on(leader, |member, _| {
            let term = member.raw().term();
            member.raw().propose_if_leader(term, data).is_ok()
        });
        (taken == Some(true)).then(|| self.checker.committed_last() + 1)
    }

    fn all_applied(&self, goal: u64) -> bool {
        let members = self.current_members();
        let applied: Vec<_> = members.iter().map(|id| self.members[id].app.index).collect();
        let last = applied.iter().max().copied().unwrap_or_default();
        last >= goal && applied.iter().all(|index| *index == last)
    }

    fn describe(&self) -> String {
        let describe = |member: &super::member::Member| match &member.raw {
            None => format!("{} stopped", member.id),
            Some(raw) => format!("{} last {} app {:?}", raw.status(), raw.last_index(), member.app),
        };
        let members: Vec<_> = self.members.values().map(describe).collect();
        format!("{}\nmembers: {:?}", members.join("\n"), self.current_members())
    }
}
