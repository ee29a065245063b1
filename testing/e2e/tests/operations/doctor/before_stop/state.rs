//! The state of a cluster before a stop, and the verdict that it must get.

use std::path::PathBuf;

use env::{Rng, SeededRng};
use harness::{Cluster, ClusterOptions, Network, poll};

use super::super::{etcdctl, go, oxetcd};
use super::retry;

/// A value of this size exceeds the quota, and still fits into one argument.
const QUOTA_BYTES: usize = 120_000;

/// Members are given by their positions.
#[derive(Clone, Copy, Debug, Default)]
pub struct State {
    /// The number of voters that have started.
    pub voters: usize,
    /// A bit for each voter that runs Go etcd.
    pub go: u64,
    /// The number of voters, from the last, that are killed.
    pub down: usize,
    /// The running voter to stop.
    pub target: usize,
    /// An oxetcd voter whose log directory is gone.
    pub cannot_start: Option<usize>,
    pub unequal_settings: bool,
    pub learner: bool,
    pub unstarted_voter: bool,
    pub no_space: bool,
}

impl State {
    pub fn seeded(seed: u64) -> Self {
        let mut rng = SeededRng::new(seed);
        let mut below = |limit: usize| rng.below(limit as u64) as usize;

        let voters = [2, 3, 3, 3, 3, 4, 5, 5][below(8)];
        let go = if below(2) == 0 { below(1 << voters) as u64 } else { 0 };
        let down = [0, 0, 0, 0, 0, 1, 1, 2][below(8)].min(voters - 1);
        let broken = below(4 * voters);
        Self {
            voters,
            go,
            down,
            target: below(voters - down),
            cannot_start: (broken < voters && go & (1 << broken) == 0).then_some(broken),
            unequal_settings: below(3) == 0,
            learner: below(4) == 0,
            unstarted_voter: below(8) == 0,
            no_space: below(4) == 0,
        }
    }

    pub const fn is_go(&self, position: usize) -> bool {
        self.go & (1 << position) != 0
    }

    /// A part of the reason for which the stop is not safe.
    pub fn obstacle(&self) -> Option<&'static str> {
        let listed = self.voters + usize::from(self.unstarted_voter);
        let remaining = self.voters - self.down - 1;
        if 2 * remaining <= listed {
            return Some("voters would serve");
        }
        (self.cannot_start == Some(self.target)).then_some("would not return: --log-outputs")
    }

    /// Starts a cluster that holds `key`, and brings it into this state.
    pub fn create(&self) -> Cluster {
        let mut cluster = self.configure();
        cluster.start().unwrap();
        let endpoint = cluster.member(0).endpoint();
        retry(&endpoint, "put key old");

        if self.learner {
            let position = add(&mut cluster, "member add learner --learner");
            let learner = cluster.member(position);
            learner.spawn().unwrap();
            retry(&learner.endpoint(), "get key --consistency=s");
        }
        if self.unstarted_voter {
            add(&mut cluster, "member add unstarted");
        }
        if self.no_space {
            poll::until("NOSPACE is raised", || {
                etcdctl(&endpoint, &format!("put large {}", "x".repeat(QUOTA_BYTES)));
                retry(&endpoint, "alarm list").contains("NOSPACE")
            });
        }
        if self.cannot_start.is_some() {
            std::fs::remove_dir_all(log_dir(&cluster)).unwrap();
        }
        for position in self.voters - self.down..self.voters {
            cluster.member(position).kill().unwrap();
        }
        cluster
    }

    fn configure(&self) -> Cluster {
        let program = |position| if self.is_go(position) { go() } else { oxetcd() };
        let programs = (0..self.voters).map(program).collect();
        // The strict check would delay each addition by five seconds.
        let mut arguments = vec!["--strict-reconfig-check=false".to_owned()];
        if self.no_space {
            arguments.push(format!("--quota-backend-bytes={QUOTA_BYTES}"));
        }
        let options = ClusterOptions { programs, arguments, network: Network::Loopback };
        let mut cluster = Cluster::new(&options).unwrap();

        if self.unequal_settings {
            cluster.member(1).options.arguments.push("--max-txn-ops=256".to_owned());
        }
        if let Some(position) = self.cannot_start {
            let dir = log_dir(&cluster);
            std::fs::create_dir(&dir).unwrap();
            let flag = format!("--log-outputs=stderr,{}/log", dir.display());
            cluster.member(position).options.arguments.push(flag);
        }
        cluster
    }
}

fn log_dir(cluster: &Cluster) -> PathBuf {
    cluster.folder().join("logs")
}

/// Adds an oxetcd member without starting it, and returns its position.
fn add(cluster: &mut Cluster, command: &str) -> usize {
    let endpoints = cluster.endpoints();
    let position = cluster.add(oxetcd()).unwrap();
    let url = cluster.member(position).peer_url();
    poll::until(command, || {
        let finished = etcdctl(&endpoints[0], &format!("{command} --peer-urls={url}"));
        finished.code == 0 || finished.err().contains("Peer URLs already exists")
    });

    // A joining member fetches the list from any peer.
    for peer in &cluster.members()[..position] {
        poll::until("the peer lists the new member", || {
            let reply = harness::http_get_at(peer.address.peer, "/members");
            reply.is_ok_and(|it| it.body.contains(&url))
        });
    }
    position
}
