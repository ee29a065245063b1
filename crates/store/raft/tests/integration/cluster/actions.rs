//! The actions that a simulation step can take.

use std::collections::BTreeSet;

use bytes::Bytes;
use env::Rng;
use proto::raftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, Message,
    MessageType,
};
use raft::confchange::ConfChangeEntry;
use raft::{Binding, Role, SnapshotStatus};
use types::MemberId;

use super::Cluster;
use super::member::Member;
use super::options::MEMBERS_MAX;
use super::promises::check_vote;

impl Cluster {
    pub fn step(&mut self) {
        self.checker.counts.increment("steps");
        self.rare_events();
        let id = self.any_member();
        match self.rng.below(100) {
            0..=5 => (1..=MEMBERS_MAX).for_each(|id| self.tick(id)),
            // Members' clocks run at different rates.
            6..=14 => self.tick(id),
            15..=44 => (0..self.rng.below(12)).for_each(|_| self.deliver_one()),
            45..=79 => {
                let id = self.any_of(|member| member.raw.as_ref().is_some_and(|r| r.has_ready()));
                self.ready(id);
            }
            80..=94 => {
                let id = self.any_of(|member| member.has_jobs());
                self.jobs(id);
            }
            95..=97 => self.propose(id),
            _ => self.read(id),
        }
    }

    /// A random member that satisfies the predicate, or any member if none does.
    fn any_of(&mut self, is: impl Fn(&Member) -> bool) -> u64 {
        let found: Vec<_> = self.members.values().filter(|m| is(m)).map(|m| m.id).collect();
        match found.len() as u64 {
            0 => self.any_member(),
            count => found[self.rng.below(count) as usize],
        }
    }

    fn any_member(&mut self) -> u64 {
        1 + self.rng.below(MEMBERS_MAX)
    }

    fn permille(&mut self, rate: u64) -> bool {
        self.rng.below(1000) < rate
    }

    fn rare_events(&mut self) {
        let id = self.any_member();
        if self.permille(self.options.crashes) {
            self.crash(id);
        }
        if self.permille(self.options.crashes) {
            self.crash_and_restart();
        }
        if self.permille(40) {
            self.start(id);
        }
        if self.permille(self.options.disruptions) {
            self.on(id, |member, _| member.raw().campaign());
        }
        if self.permille(self.options.disruptions) {
            self.isolate();
        }
        if self.permille(self.options.conf_changes) {
            self.change_configuration(id);
        }
        match self.rng.below(1000) {
            0..=1 => self.partition(),
            5..=9 => self.network.reconnect(),
            15..=29 => self.compact(id),
            30..=31 => self.transfer(id),
            32 => self.forget_leader(id),
            33..=35 if self.options.step_down_on_stalled_append => self.hang_leader(id),
            41..=45 => self.toggle_snapshots(id),
            _ => {}
        }
    }

    fn tick(&mut self, id: u64) {
        let before = self.role(id);
        let stalled = self.members[&id].appends.len();
        self.on(id, |member, _| member.raw().tick());
        let stepped_down = before == Some(Role::Leader) && self.role(id) == Some(Role::Follower);
        if stepped_down && stalled > 0 && !self.options.check_quorum {
            self.checker.counts.increment("stalled");
        }
    }

    /// If this member leads, its storage hangs for a while, and the others work without delay.
    fn hang_leader(&mut self, id: u64) {
        for _ in 0..40 {
            if self.role(id) != Some(Role::Leader) {
                return;
            }
            if self.members[&id].appends.is_empty() {
                self.propose(id);
            }
            self.tick(id);
            for member in 1..=MEMBERS_MAX {
                self.ready(member);
                while member != id && self.do_job(member) {}
                (0..self.network.len()).for_each(|_| self.deliver_one());
            }
        }
    }

    fn role(&self, id: u64) -> Option<Role> {
        Some(self.members[&id].raw.as_ref()?.soft_state().role)
    }

    pub fn ready(&mut self, id: u64) {
        let crash = self.options.crashes > 0 && self.permille(self.options.crashes * 2);
        let messages = self.on(id, |member, checker| member.ready(checker, crash));
        self.network.send(messages.flatten().unwrap_or_default());
        if crash && self.members[&id].raw.is_none() {
            self.checker.counts.increment("crashes during a Ready");
        }
    }

    /// Runs some of a member's jobs; how many depends on the simulated disk speed.
    fn jobs(&mut self, id: u64) {
        let rate = self.options.job_rate;
        while self.chance(rate) {
            if !self.do_job(id) {
                return;
            }
        }
    }

    /// Runs one job; returns false if there is none.
    pub fn do_job(&mut self, id: u64) -> bool {
        let member = &self.members[&id];
        let (append, apply) = (!member.appends.is_empty(), !member.applies.is_empty());
        let read = !member.log_reads.is_empty();
        let choices: Vec<_> = [append, apply, read].into_iter().enumerate().collect();
        let present: Vec<_> = choices.into_iter().filter(|(_, there)| *there).collect();
        if present.is_empty() {
            return false;
        }
        let (kind, _) = present[self.rng.below(present.len() as u64) as usize];
        let messages = self.on(id, |member, checker| match kind {
            0 => member.do_append(checker),
            1 => {
                member.do_apply(checker);
                Vec::new()
            }
            _ => {
                member.do_log_read(checker);
                Vec::new()
            }
        });
        self.network.send(messages.unwrap_or_default());
        true
    }

    fn deliver_one(&mut self) {
        let reordering = self.options.reordering;
        let Some(message) = self.network.take(reordering, &mut self.rng) else {
            return;
        };
        if self.network.is_cut(&message) || self.chance(self.options.loss) {
            self.lose(&message);
            return;
        }
        if self.chance(self.options.duplication) {
            self.checker.counts.increment("duplicated");
            self.network.send(vec![message.clone()]);
        }
        self.deliver(message);
    }

    fn lose(&mut self, message: &Message) {
        self.checker.counts.increment("lost");
        let to = MemberId(message.to);
        let snapshot = message.message_type == MessageType::Snap;
        let noticed = self.chance(50);
        self.on(message.from, |member, _| {
            if snapshot {
                member.raw().report_snapshot(to, SnapshotStatus::Failure);
            } else if noticed {
                member.raw().report_unreachable(to);
            }
        });
    }

    /// Delivers a message, after checking that it survives encoding and decoding.
    pub fn deliver(&mut self, message: Message) {
        let (from, to) = (message.from, MemberId(message.to));
        let snapshot = message.message_type == MessageType::Snap;
        let copy = Message::decode(message.encode_to_vec()).unwrap();
        assert_eq!(copy, message, "the codec changed a message");
        self.check_heartbeat(&message);
        let arrived = self.on(to.0, |member, _| {
            use raft::Error::{Malformed, PeerNotFound, ProposalDropped};
            let before = member.raw().hard_state();
            match member.raw().step(message) {
                Ok(()) | Err(PeerNotFound | ProposalDropped) => {}
                Err(Malformed(reason)) => panic!("a correct member sent {copy:?}: {reason}"),
                Err(error) => panic!("{copy:?}: {error}"),
            }
            check_vote(member.raw(), (before.term, before.vote), &copy);
        });
        if snapshot {
            let status =
                if arrived.is_some() { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
            self.on(from, |member, _| member.raw().report_snapshot(to, status));
        }
    }

    fn propose(&mut self, id: u64) {
        self.proposed += 1;
        let mut data = self.proposed.to_le_bytes().to_vec();
        data.resize(8 + self.rng.below(20) as usize, 0);
        let batch = self.chance(20);
        self.on(id, |member, _| {
            let data = Bytes::from(data);
            let raw = member.raw();
            // The result does not matter: even an accepted proposal may be lost.
            let _ = if batch {
                raw.propose_batch(vec![data.clone(), Bytes::new(), data], Binding::ToTerm)
            } else {
                raw.propose(data)
            };
        });
    }

    /// Starts a read, or retries an earlier one.
    fn read(&mut self, id: u64) {
        let again = self.reads > 0 && self.chance(30);
        if !again {
            self.reads += 1;
        }
        // A retry reuses the context of the earlier read.
        let number = if again { self.rng.below(self.reads) + 1 } else { self.reads };
        let context = Bytes::from(format!("read {number}"));
        if self.members[&id].raw.is_some() {
            self.checker.read_started(context.clone());
            self.on(id, |member, _| member.raw().read_index(context));
        }
    }

    fn change_configuration(&mut self, id: u64) {
        let change = self.random_change();
        self.on(id, |member, _| {
            let _ = member.raw().propose_conf_change(&change);
        });
    }

    fn random_change(&mut self) -> ConfChangeEntry {
        let (change_type, node_id) = self.random_step();
        if self.chance(30) {
            let context = Bytes::from_static(b"about a member");
            return ConfChange { id: self.proposed, change_type, node_id, context }.into();
        }
        if self.chance(25) {
            return ConfChangeV2::default().into();
        }
        let mut changes = vec![ConfChangeSingle { change_type, node_id }];
        while self.chance(50) {
            let (change_type, node_id) = self.random_step();
            changes.push(ConfChangeSingle { change_type, node_id });
        }
        let transition = match self.rng.below(4) {
            0 | 3 => ConfChangeTransition::JointExplicit,
            1 => ConfChangeTransition::JointImplicit,
            _ => ConfChangeTransition::Auto,
        };
        ConfChangeV2 { transition, changes, context: Bytes::new() }.into()
    }

    fn random_step(&mut self) -> (ConfChangeType, u64) {
        use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode, UpdateNode};
        let kinds = [AddNode, AddNode, AddNode, RemoveNode, RemoveNode, AddLearnerNode, UpdateNode];
        (kinds[self.rng.below(7) as usize], self.any_member())
    }

    fn crash(&mut self, id: u64) {
        let torn = self.on(id, |member, _| member.crash());
        if let Some(torn) = torn {
            self.checker.stopped(id);
            self.checker.counts.increment(if torn { "torn writes" } else { "crashes" });
        }
        if self.chance(50) {
            for message in self.network.take_all_for(id) {
                self.lose(&message);
            }
        }
    }

    /// Crashes a candidate or leader that has writes in flight, and restarts it immediately.
    fn crash_and_restart(&mut self) {
        let id = self.any_of(|member| {
            let raw = member.raw.as_ref();
            let is_up = raw.is_some_and(|raw| raw.soft_state().role != Role::Follower);
            is_up && !member.appends.is_empty()
        });
        self.crash(id);
        self.start(id);
    }

    pub fn start(&mut self, id: u64) {
        if let Some(member) = self.members.get_mut(&id)
            && member.raw.is_none()
        {
            member.start();
            self.checker.counts.increment("restarts");
            self.checker.observe(member);
        }
    }

    fn partition(&mut self) {
        let all: Vec<_> = self.members.keys().copied().collect();
        let side: BTreeSet<_> = all.iter().copied().filter(|_| self.rng.below(2) == 0).collect();
        let both = self.rng.below(3) > 0;
        self.network.partition(&side, &all, both);
        self.checker.counts.increment("partitions");
    }

    /// Removes all partitions. Half of the time it then isolates one member, a leader if there is
    /// one.
    fn isolate(&mut self) {
        self.network.reconnect();
        if self.chance(50) {
            let is_leader = |member: &Member| {
                let raw = member.raw.as_ref();
                raw.is_some_and(|raw| raw.soft_state().role == Role::Leader)
            };
            let alone = BTreeSet::from([self.any_of(is_leader)]);
            let all: Vec<_> = self.members.keys().copied().collect();
            let both = self.chance(50);
            self.network.partition(&alone, &all, both);
        }
    }

    fn compact(&mut self, id: u64) {
        let keep = self.rng.below(10);
        if self.on(id, |member, _| member.compact(keep)) == Some(true) {
            self.checker.counts.increment("compactions");
        }
    }

    fn transfer(&mut self, id: u64) {
        let to = MemberId(self.any_member());
        self.checker.counts.increment("transfers");
        self.on(id, |member, _| member.raw().transfer_leader(to));
    }

    fn forget_leader(&mut self, id: u64) {
        self.on(id, |member, _| member.raw().forget_leader());
    }

    fn toggle_snapshots(&mut self, id: u64) {
        self.on(id, |member, _| {
            let busy = &member.raw().storage().busy;
            busy.set(!busy.get());
        });
    }
}
