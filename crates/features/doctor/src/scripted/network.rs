//! A model of a cluster with stopped voters and broken links: what raft can do in it, and what its
//! members report. Voters are numbered from 1.

use proto::oxetcd::v1::Peer;

use super::Scripted;

#[derive(Clone, Debug)]
pub struct Network {
    pub size: u64,
    pub running: Vec<u64>,
    /// The pairs of running voters that cannot connect, with the lower ID first.
    pub broken: Vec<(u64, u64)>,
    /// The running voter that was elected last. It has stepped down if it reaches no quorum.
    pub elected: u64,
    /// The voters that run Go etcd.
    pub go: Vec<u64>,
}

pub fn subsets<T: Copy>(items: &[T]) -> Vec<Vec<T>> {
    let Some((first, others)) = items.split_first() else { return vec![Vec::new()] };
    let without = subsets(others);
    let with = without.iter().map(|subset| [&[*first], &subset[..]].concat());
    with.chain(without.clone()).collect()
}

impl Network {
    pub fn healthy(size: u64) -> Self {
        Self { size, running: (1..=size).collect(), broken: Vec::new(), elected: 1, go: Vec::new() }
    }

    /// Every combination of running voters and broken links. The leader and the Go members vary.
    pub fn all(size: u64) -> Vec<Self> {
        let voters = Vec::from_iter(1..=size);
        let go_choices = subsets(&voters);
        let mut networks = Vec::new();
        for running in subsets(&voters).into_iter().filter(|running| !running.is_empty()) {
            let mut pairs = Vec::new();
            for (index, one) in running.iter().enumerate() {
                pairs.extend(running[index + 1..].iter().map(|other| (*one, *other)));
            }

            for broken in subsets(&pairs) {
                // The divisors keep these two from repeating in step with the links.
                let number = networks.len();
                let elected = running[number / 3 % running.len()];
                let go = go_choices[number * 5 / 7 % go_choices.len()].clone();
                networks.push(Self { size, running: running.clone(), broken, elected, go });
            }
        }
        networks
    }

    pub fn without(&self, stopped: &[u64]) -> Self {
        let mut network = self.clone();
        network.running.retain(|id| !stopped.contains(id));
        network
    }

    /// The running voters that `id` exchanges messages with, and itself.
    pub fn reached_by(&self, id: u64) -> Vec<u64> {
        if !self.running.contains(&id) {
            return Vec::new();
        }
        let is_linked = |other: &u64| !self.broken.contains(&(id.min(*other), id.max(*other)));
        self.running.iter().copied().filter(is_linked).collect()
    }

    const fn is_majority(&self, count: usize) -> bool {
        2 * count as u64 > self.size
    }

    pub fn can_lead(&self, id: u64) -> bool {
        self.is_majority(self.reached_by(id).len())
    }

    pub fn has_leader(&self) -> bool {
        self.can_lead(self.elected)
    }

    /// The voters that serve linearizable reads.
    pub fn serving(&self) -> Vec<u64> {
        if self.has_leader() { self.reached_by(self.elected) } else { Vec::new() }
    }

    /// Whether some voter wins an election, however the voters' logs are ordered.
    pub fn elects_a_leader(&self) -> bool {
        self.elects_one_of(&self.running)
    }

    /// A voter grants its vote only to a candidate whose log is at least as long as its own. So
    /// whichever candidate has the longest log either wins, or is of no use to the others.
    fn elects_one_of(&self, candidates: &[u64]) -> bool {
        let has_winner = |longest: &u64| {
            let mut votes = self.reached_by(*longest);
            votes.retain(|id| candidates.contains(id));
            let others = Vec::from_iter(candidates.iter().copied().filter(|id| id != longest));
            self.is_majority(votes.len()) || self.elects_one_of(&others)
        };
        !candidates.is_empty() && candidates.iter().all(has_winner)
    }

    /// The members, with the responses that they give in this network.
    pub fn members(&self) -> Vec<Scripted> {
        let mut members = super::members(self.size);
        for member in &mut members {
            member.info.client_urls = vec![format!("http://127.0.0.{}:2379", member.info.id)];
        }

        let list = Vec::from_iter(members.iter().map(|member| member.info.clone()));
        for member in &mut members {
            member.members.clone_from(&list);
            self.script(member);
        }
        members
    }

    fn script(&self, member: &mut Scripted) {
        let own = member.info.id;
        if !self.running.contains(&own) {
            member.error = Some("connection refused".to_owned().into());
            return;
        }

        member.status.leader = if self.serving().contains(&own) { self.elected } else { 0 };
        let reached = self.reached_by(own);
        for id in (1..=self.size).filter(|id| *id != own) {
            let connected = reached.contains(&id);
            let round_trip_us = connected.then_some(500);
            member.peers.push(Peer { id, connected, round_trip_us, ..Peer::default() });
            if !connected {
                member.cannot_dial(id);
            }
        }

        if self.go.contains(&own) {
            member.run_go(if own.is_multiple_of(2) { "3.5.16" } else { "3.7.5" });
        }
    }
}
