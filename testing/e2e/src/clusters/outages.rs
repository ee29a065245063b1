//! Records member downtime and elections, to decide which client errors are expected.

use checker::{Call, History, Member, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use workload::Failure;

/// Clients may still be reconnecting for this long after a member is ready again.
const AFTER_START: Duration = Duration::from_secs(1);

/// The assumed duration of an election that no response reveals, with the default timeouts.
const ELECTION: Duration = Duration::from_secs(5);

/// An interval in which a member, or the whole cluster, could not serve.
#[derive(Clone, Copy, Debug)]
struct Outage {
    /// `None` means all members.
    member: Option<Member>,
    from: Time,
    until: Time,
}

/// An interval in which the test deposed a leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Cause {
    from: Time,
    until: Time,
}

/// The outages of a run.
#[derive(Clone, Debug, Default)]
pub struct Outages {
    outages: Vec<Outage>,
    causes: Vec<Cause>,
    /// Elections that the responses reveal but the test did not cause.
    pub spontaneous_elections: usize,
}

impl Outages {
    /// Records that a member was down from `from` to `until`.
    pub fn down(&mut self, member: Member, from: Time, until: Time) {
        let until = until.after(AFTER_START);
        self.outages.push(Outage { member: Some(member), from, until });
    }

    /// Closes the outage that began at `from`: the member has been serving again since `since`.
    pub fn up(&mut self, member: Member, from: Time, since: Time) {
        self.outages.retain(|outage| outage.member != Some(member) || outage.from != from);
        self.down(member, from, since);
    }

    /// Records that the test deposed the leader at this time.
    pub fn election(&mut self, from: Time) {
        self.election_between(from, from);
    }

    /// Records that the test deposed the leader at some time in this interval. After SIGTERM,
    /// Go etcd waits for its clients for up to 7 s before it transfers leadership.
    pub fn election_between(&mut self, from: Time, until: Time) {
        self.causes.push(Cause { from, until });
    }

    /// Infers elections from the terms in `history`. An election's outage starts at the last
    /// response of the old term, or when the test deposed its leader if that was earlier. For each
    /// member it lasts until that member's first response in the new term. Calls that start later
    /// are not excused.
    pub fn infer_elections(&mut self, history: &History) {
        let responses = responses(history);
        let members: BTreeSet<Member> = responses.iter().map(|response| response.member).collect();
        let (mut last, mut newest) = (Time::ZERO, 0);
        let mut matched = BTreeSet::new();
        for (position, response) in responses.iter().enumerate() {
            if response.term > newest {
                if newest > 0 {
                    let cause = self.cause(last, response.at);
                    self.spontaneous_elections += usize::from(cause.is_none());
                    matched.extend(cause);
                    let from = cause.map_or(last, |cause| cause.from.min(last));
                    let later = &responses[position..];
                    for member in &members {
                        let until = first_response_in_term(later, *member, response.term);
                        let until = until.unwrap_or(response.at.after(ELECTION));
                        self.outages.push(Outage { member: Some(*member), from, until });
                    }
                }
                newest = response.term;
            }
            if response.term == newest {
                last = response.at;
            }
        }
        // Causes without a visible election: the same leader returned, or no request was made
        // meanwhile.
        let unmatched = self.causes.iter().filter(|cause| !matched.contains(cause));
        self.outages.extend(unmatched.map(|cause| Outage {
            member: None,
            from: cause.from,
            until: cause.until.after(ELECTION),
        }));
    }

    /// The test's action against the leader whose term ended between these two responses.
    fn cause(&self, from: Time, until: Time) -> Option<Cause> {
        let near = |cause: &&Cause| from < cause.until.after(ELECTION) && cause.from < until;
        self.causes.iter().filter(near).max().copied()
    }

    /// Whether the call overlapped an outage of its member or of the cluster.
    pub fn excuses(&self, failure: &Failure) -> bool {
        self.outages.iter().any(|outage| {
            let concerned = outage.member.is_none_or(|member| member == failure.member);
            concerned && failure.begin < outage.until && outage.from < failure.end
        })
    }

    /// The failures that overlap no outage.
    pub fn unexcused(&self, failures: &[Failure]) -> Vec<Failure> {
        failures.iter().filter(|failure| !self.excuses(failure)).cloned().collect()
    }
}

/// A response that required a leader.
struct LeaderResponse {
    at: Time,
    term: u64,
    member: Member,
}

fn responses(history: &History) -> Vec<LeaderResponse> {
    let needs_leader = |call: &Call| !matches!(call, Call::Range(range) if range.serializable);
    let operations = history.operations.iter().filter(|operation| needs_leader(&operation.call));
    let mut responses: Vec<LeaderResponse> = operations
        .filter_map(|operation| {
            let term = operation.header()?.raft_term;
            Some(LeaderResponse { at: operation.end(), term, member: operation.member })
        })
        .collect();
    responses.sort_by_key(|response| (response.at, response.term));
    responses
}

/// The time of a member's first response in `term` or a later term.
fn first_response_in_term(responses: &[LeaderResponse], member: Member, term: u64) -> Option<Time> {
    let mut own =
        responses.iter().filter(|response| response.member == member && response.term >= term);
    own.next().map(|response| response.at)
}

/// Counts failures by code and message.
pub fn kinds(failures: &[Failure]) -> BTreeMap<String, usize> {
    let mut kinds = BTreeMap::new();
    for failure in failures {
        let text: String = failure.message.chars().take(80).collect();
        *kinds.entry(format!("{:?}: {text}", failure.code)).or_default() += 1;
    }
    kinds
}
