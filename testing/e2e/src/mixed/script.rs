//! The steps that each mixed cluster goes through.

use super::snapshots;
use crate::clusters::{Scenario, StopMode, kinds};
use checker::{Call, Outcome, Reply};
use env::{Rng as _, SeededRng};
use harness::{ClusterOptions, GoRelease, LogLine, Network, poll};
use proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RangeRequest};
use std::path::PathBuf;
use std::time::Duration;
use types::LeaseId;
use workload::{CompactionPoint, Plan};

/// The number of attempts to let a lease expire under the intended leader.
const LEASES_MAX: usize = 4;

const CALL_MAX: Duration = Duration::from_secs(8);

/// The implementation that a member runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The server under test.
    Tested,
    /// Go etcd.
    Go,
}

impl Side {
    const fn other(self) -> Self {
        match self {
            Self::Tested => Self::Go,
            Self::Go => Self::Tested,
        }
    }
}

/// A mixed cluster.
#[derive(Clone, Copy, Debug)]
pub struct Mixture {
    /// The number of members that run the server under test.
    pub tested: usize,
    /// The number of members that run Go etcd.
    pub go: usize,
    /// The side that the script tries to keep as leader.
    pub leader: Side,
    /// The release of the Go members.
    pub release: GoRelease,
    /// Skips some steps.
    pub short: bool,
    /// Whether the client history is checked, or only the logs are collected.
    pub checks_history: bool,
}

impl Mixture {
    /// Whether the script must avoid the faults that later patch releases of 3.5 fixed.
    fn is_older(&self) -> bool {
        self.release == GoRelease::V3_5_1
    }
}

struct Script<'a> {
    scenario: Scenario,
    sides: Vec<Side>,
    mixture: &'a Mixture,
    tested: PathBuf,
    go: PathBuf,
    rng: SeededRng,
    /// The logs of Go members that were removed.
    logged: Vec<LogLine>,
    leases: i64,
}

/// Runs the script and returns Go etcd's logs.
pub fn run_script(mixture: &Mixture, tested: &PathBuf) -> Vec<LogLine> {
    let go = mixture.release.etcd().unwrap();
    let sides: Vec<Side> =
        [vec![Side::Tested; mixture.tested], vec![Side::Go; mixture.go]].concat();
    let programs = sides.iter().map(|side| program(*side, tested, &go).clone()).collect();
    let arguments = snapshots::flags(mixture.release).iter().map(ToString::to_string).collect();
    let options = ClusterOptions { programs, arguments, network: Network::Loopback };
    let seed = (mixture.tested * 100 + mixture.go * 10) as u64 + mixture.leader as u64;
    crate::runtime().block_on(async {
        let plan = |endpoints| Plan {
            compaction: Some(Duration::from_secs(1)),
            compacted: if mixture.is_older() {
                CompactionPoint::AtPuts
            } else {
                CompactionPoint::Anywhere
            },
            pause: Duration::from_millis(crate::count("OXETCD_MIXED_PAUSE_MS", 5)),
            ..Plan::new(seed, endpoints)
        };
        let scenario = Scenario::start(&options, plan);
        let (tested, rng) = (tested.clone(), SeededRng::new(seed));
        let mut script =
            Script { scenario, sides, mixture, tested, go, rng, logged: Vec::new(), leases: 0 };
        (0..script.sides.len()).for_each(|position| script.note_if_early_notifier(position));
        script.run_steps().await;
        script.finish().await
    })
}

const fn program<'a>(side: Side, tested: &'a PathBuf, go: &'a PathBuf) -> &'a PathBuf {
    match side {
        Side::Tested => tested,
        Side::Go => go,
    }
}

impl Script<'_> {
    async fn run_steps(&mut self) {
        self.lead().await;
        for side in [Side::Tested, Side::Go] {
            self.expire_lease_under_leader(side).await;
        }
        // Do this before members join, since they get snapshots too: a Go leader does not compact
        // its raft log for 30 s after sending one, so followers would not need a snapshot.
        for side in [Side::Go, Side::Tested] {
            self.snapshot_to(side).await;
        }
        self.add_and_remove_member(Side::Go).await;
        if !self.mixture.short {
            self.add_and_remove_member(Side::Tested).await;
            self.restart_in_any_order().await;
            self.restart_all().await;
        }
        self.expire_lease_under_leader(Side::Tested).await;
        self.scenario.wait_for_revisions(100).await;
        self.scenario.wait_for_comparisons(3).await;
    }

    fn note_if_early_notifier(&mut self, position: usize) {
        if self.mixture.is_older() && self.sides[position] == Side::Go {
            self.scenario.early_notifiers.push(self.scenario.number(position));
        }
    }

    /// The harshest stop that a member survives intact. Before 3.5.3, etcd may skip an entry if it
    /// is killed under load (etcd issue 13766), and spreads the loss through its snapshots.
    fn harshest_stop(&self, position: usize) -> StopMode {
        match self.sides[position] {
            Side::Go if self.mixture.is_older() => StopMode::Terminate,
            Side::Go | Side::Tested => StopMode::Kill,
        }
    }

    /// A random member of `side`, other than `not`.
    fn pick(&mut self, side: Side, not: Option<usize>) -> usize {
        let fits = |position: &usize| self.sides[*position] == side && Some(*position) != not;
        let fitting: Vec<usize> = (0..self.sides.len()).filter(fits).collect();
        fitting[self.rng.below(fitting.len() as u64) as usize]
    }

    /// Transfers leadership to the side that should lead.
    async fn lead(&mut self) {
        self.lead_by(self.mixture.leader).await;
    }

    async fn lead_by(&mut self, side: Side) {
        if self.sides[self.scenario.leader().await] != side {
            let target = self.pick(side, None);
            self.scenario.move_leader(target).await;
        }
    }

    /// Retries a call on members of `side` until it succeeds.
    async fn call_until_done(&mut self, side: Side, call: Call) -> Reply {
        poll::until_async(&format!("{call:?}"), async || {
            let member = self.pick(side, None);
            let number = self.scenario.number(member);
            match self.scenario.load.call(number, call.clone(), CALL_MAX).await {
                Some(Outcome::Done { reply, .. }) => Ok(reply),
                outcome => Err(outcome),
            }
        })
        .await
    }

    /// Runs [`lease_across`](Self::lease_across), again if leadership moved before the lease
    /// expired.
    async fn expire_lease_under_leader(&mut self, side: Side) {
        for _ in 0..LEASES_MAX {
            self.lead().await;
            self.lease_across(side).await;
            if self.sides[self.scenario.leader().await] == self.mixture.leader {
                return;
            }
        }
        panic!("{:?} does not stay the leader for one of {LEASES_MAX} leases", self.mixture.leader);
    }

    /// Grants a lease on one side, keeps it alive through the other, and waits for the leader to
    /// expire it.
    async fn lease_across(&mut self, side: Side) {
        self.leases += 1;
        let (id, ttl) = (1_000 + self.leases, 10);
        let key = format!("across/{id}");
        self.call_until_done(side, Call::Grant(LeaseGrantRequest { ttl, id })).await;
        let value = format!("across {id}").into();
        let put = PutRequest { key: key.clone().into(), value, lease: id, ..Default::default() };
        self.call_until_done(side.other(), Call::Put(put)).await;
        // The renewals outlast the TTL.
        for _ in 0..=ttl {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let renewed = self.call_until_done(side.other(), Call::KeepAlive(LeaseId(id))).await;
            assert_eq!(renewed, Reply::KeepAlive { ttl });
        }
        let get = Call::Range(RangeRequest { key: key.into(), ..RangeRequest::default() });
        poll::until_async(&format!("lease {id} expires"), async || {
            let mut there = false;
            for side in [side, side.other()] {
                let reply = self.call_until_done(side, get.clone()).await;
                there |= matches!(reply, Reply::Range(range) if range.count > 0);
            }
            !there
        })
        .await;
    }

    /// Adds a learner of `side` through the other side, promotes it, changes its URL and changes it
    /// back, and removes it.
    async fn add_and_remove_member(&mut self, side: Side) {
        let through = self.pick(side.other(), None);
        let program = program(side, &self.tested, &self.go).clone();
        let position = self.scenario.add_learner(program, through).await;
        let learner = self.scenario.membership(position).id().await;
        let listed = self.scenario.membership(through).list().await;
        assert!(
            listed.iter().any(|member| member.id == learner && member.is_learner),
            "{listed:?}"
        );
        // The promotion goes to the same side, which forwards it to the leader.
        let promoter = self.pick(side, None);
        self.scenario.promote(position, promoter).await;
        self.sides.push(side);
        self.note_if_early_notifier(position);
        self.lead().await;
        let url = self.scenario.cluster.members()[position].peer_url();
        let alias = url.replace("127.0.0.1", "localhost");
        let updater = self.pick(side.other(), None);
        for urls in [vec![alias], vec![url]] {
            self.scenario.membership(updater).update(learner, &urls).await;
            self.wait_until_all_list(learner, &urls).await;
        }
        self.scenario.wait_for_revisions(50).await;
        let remover = self.pick(side, Some(position));
        self.sides.remove(position);
        let logged = self.scenario.remove(position, remover).await;
        if side == Side::Go {
            self.logged.extend(logged);
        }
        self.lead().await;
    }

    async fn wait_until_all_list(&self, id: u64, urls: &[String]) {
        for position in 0..self.sides.len() {
            poll::until_async(&format!("{urls:?} is listed"), async || {
                let members = self.scenario.membership(position).list().await;
                members.iter().any(|it| it.id == id && !it.is_learner && it.peer_urls == urls)
            })
            .await;
        }
    }

    /// Keeps a follower of `side` down until it needs a snapshot, which the other side then sends.
    async fn snapshot_to(&mut self, side: Side) {
        let mut senders = Vec::new();
        for position in (0..self.sides.len()).filter(|position| self.sides[*position] != side) {
            senders.push(self.scenario.membership(position).id().await);
        }

        let position = self.pick(side, None);
        let mode = self.harshest_stop(position);
        for _ in 0..snapshots::ATTEMPTS_MAX {
            self.lead_by(side.other()).await;
            let stopped = self.scenario.stop(position, mode).await;
            self.scenario.wait_for_revisions(snapshots::lag(self.mixture.release)).await;
            self.lead_by(side.other()).await;
            self.scenario.start_stopped(&stopped).await;

            let member = &self.scenario.cluster.members()[position];
            if snapshots::sender_to(member).is_some_and(|id| senders.contains(&id)) {
                return self.lead().await;
            }
        }
        panic!("{side:?} got no snapshot from the other side");
    }

    async fn restart_in_any_order(&mut self) {
        let mut order: Vec<usize> = (0..self.sides.len()).collect();
        for last in (1..order.len()).rev() {
            order.swap(last, self.rng.below(last as u64 + 1) as usize);
        }
        for position in order {
            let mode = if self.rng.below(2) == 0 {
                StopMode::Terminate
            } else {
                self.harshest_stop(position)
            };
            self.scenario.restart(position, mode, None).await;
        }
    }

    /// Stops all members and starts them in reverse order.
    async fn restart_all(&mut self) {
        let mut stopped = Vec::new();
        for position in 0..self.sides.len() {
            stopped.push(self.scenario.stop_without_leader_check(position, StopMode::Terminate));
        }
        self.scenario.start_all(&stopped).await;
    }

    async fn finish(mut self) -> Vec<LogLine> {
        let result = self.scenario.finish().await;
        result.print(&format!("{:?}", self.mixture));
        if self.mixture.checks_history {
            assert!(result.report.is_clean(), "{:?}: {}", self.mixture, result.report);
            let stray = kinds(&result.unexcused);
            assert!(stray.is_empty(), "{:?}: {:#?}", self.mixture, result.unexcused);
            assert_eq!(result.kept_lost, 0, "a lease that was kept alive expired");
            assert!(result.compared >= 3, "hashes were compared {} times", result.compared);
        }
        for (member, side) in result.cluster.members().iter().zip(&self.sides) {
            if *side == Side::Go {
                self.logged.extend(member.log());
            }
        }
        self.logged
    }
}
