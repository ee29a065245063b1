//! A cluster under load that records the test's actions: member downtime and leadership changes.

use super::leader::wait_for_leader;
use super::membership::Membership;
use super::outages::{Outages, kinds};
use checker::{Member, Report};
use harness::poll::{self, DEADLINE};
use harness::{Cluster, ClusterOptions, LogLine};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use workload::{Failure, Load, Plan};

/// How a member is stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StopMode {
    /// SIGTERM.
    Terminate,
    /// SIGKILL.
    Kill,
}

/// A cluster, its load and its recorded outages. Members are identified by their position in the
/// cluster.
pub struct Scenario {
    /// The members' processes.
    pub cluster: Cluster,
    /// The running clients.
    pub load: Load,
    /// The periods in which client errors are expected.
    pub outages: Outages,
    /// Each member's number in the recorded history.
    numbers: Vec<Member>,
    /// The longest time from stopping a member until it was ready again.
    pub slowest: Duration,
    /// Members whose progress notifications are ignored: before 3.5.8, etcd may notify of a
    /// revision whose events it has not sent yet.
    pub early_notifiers: Vec<Member>,
}

/// The result of a scenario.
pub struct RunResult {
    /// The members' processes.
    pub cluster: Cluster,
    /// The checker's verdict on the recorded history.
    pub report: Report,
    /// All calls that failed.
    pub failures: Vec<Failure>,
    /// The failures that no outage explains.
    pub unexcused: Vec<Failure>,
    /// Leases that expired although they were being kept alive.
    pub kept_lost: u64,
    /// Compactions after which all members' hashes were compared.
    pub compared: u64,
    /// Elections that the test did not cause: due to a busy machine or to a bug.
    pub spontaneous_elections: usize,
    /// The longest time from stopping a member until it was ready again.
    pub slowest: Duration,
}

impl Scenario {
    /// Starts a cluster and a load on it.
    pub fn start(options: &ClusterOptions, plan: impl FnOnce(Vec<String>) -> Plan) -> Self {
        Self::start_with(options, plan, |_| {})
    }

    /// Like [`start`](Self::start), but applies `change` to each member first.
    pub fn start_with(
        options: &ClusterOptions,
        plan: impl FnOnce(Vec<String>) -> Plan,
        change: impl Fn(&mut harness::Member),
    ) -> Self {
        let mut cluster = Cluster::new(options).unwrap();
        (0..cluster.members().len()).for_each(|position| change(cluster.member(position)));
        cluster.start().unwrap();
        let load = Load::start(plan(cluster.endpoints()));
        let numbers = (0..cluster.members().len()).map(|number| Member(number as u32)).collect();
        let (outages, slowest, early_notifiers) = (Outages::default(), Duration::ZERO, Vec::new());
        Self { cluster, load, outages, numbers, slowest, early_notifiers }
    }

    /// A member's number in the recorded history.
    pub fn number(&self, position: usize) -> Member {
        self.numbers[position]
    }

    /// Waits for a leader and returns its position.
    pub async fn leader(&self) -> usize {
        wait_for_leader(&self.cluster).await
    }

    /// A membership client for the member at position `through`.
    pub fn membership(&self, through: usize) -> Membership {
        Membership::through(&self.cluster.members()[through].endpoint())
    }

    /// Stops a member, and records an election if it was the leader.
    pub async fn stop(&mut self, position: usize, mode: StopMode) -> Stopped {
        let was_leader = self.leader().await == position;
        let stopped = self.stop_without_leader_check(position, mode);
        if was_leader {
            self.outages.election_between(stopped.from, stopped.exited);
        }
        Stopped { was_leader, ..stopped }
    }

    /// Stops a member without checking whether it is the leader.
    pub fn stop_without_leader_check(&mut self, position: usize, mode: StopMode) -> Stopped {
        let (from, since) = (self.load.now(), Instant::now());
        let member = self.cluster.member(position);
        match mode {
            StopMode::Terminate => drop(member.terminate().unwrap()),
            StopMode::Kill => member.kill().unwrap(),
        }
        self.load.restarted(self.numbers[position]);
        // Its clients fail until it is restarted.
        self.outages.down(self.numbers[position], from, checker::Time::NEVER);
        Stopped { position, from, exited: self.load.now(), since, was_leader: false }
    }

    /// Restarts a stopped member and waits until it is ready.
    pub async fn start_stopped(&mut self, stopped: &Stopped) {
        self.load.restarted(self.numbers[stopped.position]);
        let member = self.cluster.member(stopped.position);
        member.spawn().unwrap();
        tokio::task::block_in_place(|| member.wait_ready_within(DEADLINE)).unwrap();
        self.slowest = self.slowest.max(stopped.since.elapsed());
        self.outages.up(self.numbers[stopped.position], stopped.from, self.load.now());
        // Let clients reconnect before the next step.
        tokio::time::sleep(Duration::from_millis(500)).await;
    }

    /// Starts the stopped members in reverse order and waits until all are ready. The whole cluster
    /// counts as down meanwhile.
    pub async fn start_all(&mut self, stopped: &[Stopped]) {
        for one in stopped.iter().rev() {
            self.load.restarted(self.numbers[one.position]);
            self.cluster.member(one.position).spawn().unwrap();
        }
        for one in stopped {
            let member = self.cluster.member(one.position);
            tokio::task::block_in_place(|| member.wait_ready_within(DEADLINE)).unwrap();
        }
        for one in stopped {
            self.outages.up(self.numbers[one.position], one.from, self.load.now());
            self.outages.election_between(one.from, one.exited);
        }
        self.outages.election(self.load.now());
    }

    /// Restarts a member, optionally with another executable. Returns whether it was the leader.
    pub async fn restart(
        &mut self,
        position: usize,
        mode: StopMode,
        program: Option<&PathBuf>,
    ) -> bool {
        let stopped = self.stop(position, mode).await;
        if let Some(program) = program {
            self.cluster.member(position).options.program.clone_from(program);
        }
        self.start_stopped(&stopped).await;
        stopped.was_leader
    }

    /// Transfers leadership to the member at position `to`.
    pub async fn move_leader(&mut self, to: usize) {
        poll::until_async(&format!("{to} is the leader"), async || {
            let leader = self.leader().await;
            if leader == to {
                return true;
            }
            self.outages.election(self.load.now());
            let target = self.membership(to).id().await;
            // The transfer fails while the target lags.
            let _ = self.membership(leader).move_leader(target).await;
            false
        })
        .await;
    }

    /// Adds a learner through the member `through`, starts it, and returns its position.
    pub async fn add_learner(&mut self, program: PathBuf, through: usize) -> usize {
        let position = self.cluster.add(program).unwrap();
        let url = self.cluster.members()[position].peer_url();
        self.membership(through).add_learner(&url).await;
        self.cluster.member(position).spawn().unwrap();
        // A learner serves only some calls, so it gets a number only when it is promoted.
        self.numbers.push(Member(u32::MAX));
        position
    }

    /// Promotes a learner through the member `through` as soon as it has caught up.
    pub async fn promote(&mut self, position: usize, through: usize) {
        let id = self.membership(position).id().await;
        self.membership(through).promote(id).await;
        let member = self.cluster.member(position);
        tokio::task::block_in_place(|| member.wait_ready_within(DEADLINE)).unwrap();
        let endpoint = member.endpoint();
        self.numbers[position] = self.load.add_member(endpoint);
    }

    /// Removes a member through another one, waits for it to exit, and returns its log.
    pub async fn remove(&mut self, position: usize, through: usize) -> Vec<LogLine> {
        if self.leader().await == position {
            self.outages.election(self.load.now());
        }
        let id = self.membership(position).id().await;
        let number = self.numbers.remove(position);
        self.load.remove_member(number);
        self.outages.down(number, self.load.now(), checker::Time::NEVER);
        self.membership(through).remove(id).await;
        let member = self.cluster.member(position);
        tokio::task::block_in_place(|| member.wait_exit(DEADLINE)).unwrap();
        assert_no_mismatch(member);
        let logged = member.log();
        self.cluster.remove(position).unwrap();
        logged
    }

    /// Waits until the revision has advanced by `count`.
    pub async fn wait_for_revisions(&self, count: i64) {
        let target = self.load.revision() + count;
        wait_for_count("the revision advances", target, || self.load.revision()).await;
    }

    /// Waits until all members' hashes were compared after `count` compactions. A member that
    /// restarts at the wrong moment misses a comparison.
    pub async fn wait_for_comparisons(&self, count: u64) {
        wait_for_count("hashes are compared", count, || self.load.compared()).await;
    }

    /// Stops the load and checks the recorded history.
    pub async fn finish(self) -> RunResult {
        let Self { cluster, load, mut outages, slowest, early_notifiers, .. } = self;
        let mut recording = load.finish().await.unwrap();
        cluster.members().iter().for_each(assert_no_mismatch);
        for watch in &mut recording.history.watches {
            if early_notifiers.contains(&watch.member) {
                watch.responses.retain(|response| !response.is_progress());
            }
        }
        outages.infer_elections(&recording.history);
        let report = checker::check(&recording.history);
        if !report.is_clean() {
            // The file is kept with the members' logs and data if the test fails.
            let folder = cluster.folder().to_owned();
            std::fs::write(folder.join("history"), format!("{:#?}", recording.history)).unwrap();
            println!("the history and the members' logs are in {}", folder.display());
        }
        RunResult {
            cluster,
            report,
            unexcused: outages.unexcused(&recording.failures),
            failures: recording.failures,
            kept_lost: recording.kept_lost,
            compared: recording.compared,
            spontaneous_elections: outages.spontaneous_elections,
            slowest,
        }
    }
}

/// Fails if the member has ever found other data or another member list on a peer.
pub fn assert_no_mismatch(member: &harness::Member) {
    let alarms = ["found a data mismatch with a peer", "a peer has another member list"];
    let alarm = member.log().into_iter().find(|line| alarms.contains(&&*line.message));
    assert!(alarm.is_none(), "{}: {alarm:?}", member.name());
}

/// Waits until the load has completed `count` calls since its start, at whatever rate.
pub async fn wait_for_calls(load: &Load, count: u64) {
    wait_for_count("calls succeed", count, || load.completed()).await;
}

/// Waits until a counter reaches `target`. Fails only if the counter stops growing.
async fn wait_for_count<T: Ord>(what: &str, target: T, counter: impl Fn() -> T) {
    while let before = counter()
        && before < target
    {
        poll::until_async(what, async || counter() > before).await;
    }
}

/// A stopped member.
pub struct Stopped {
    position: usize,
    from: checker::Time,
    exited: checker::Time,
    since: Instant,
    /// Whether the member was the leader when it was stopped.
    pub was_leader: bool,
}

impl RunResult {
    /// Prints a one-line summary that starts with `what`.
    pub fn print(&self, what: &str) {
        println!(
            "{what}: {} compactions with equal hashes; kept leases that expired: {}; the slowest \
             restart took {:.1?}; spontaneous elections: {}; errors: {:?}, of them not excused: {:?}; {}",
            self.compared,
            self.kept_lost,
            self.slowest,
            self.spontaneous_elections,
            kinds(&self.failures),
            kinds(&self.unexcused),
            self.report
        );
    }
}
