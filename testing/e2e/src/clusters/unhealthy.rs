//! A cluster of three in its own network, of which one member, the *subject*, is put into an
//! unhealthy state that lasts while a test observes it.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use harness::poll::{self, DEADLINE};
use harness::{Cluster, ClusterOptions, Member, Namespaces, Network, Proxies};
use proto::etcdserverpb::{AlarmType, ResponseHeader, StatusResponse};
use serde_json::json;
use tokio::runtime::Runtime;
use workload::Api;

use super::{Membership, wait_for_leader};
use crate::gateway_client::call;

const FOLLOWER: usize = 0;
/// Leads unless a state says otherwise, and is never the subject.
const PEER: usize = 1;
const OTHER_PEER: usize = 2;

/// The missed writes take 80 s on the slow link. At a lower rate, one message would exceed the
/// transport's timeout.
const MISSED_WRITES: usize = 160;
const MISSED_VALUE_BYTES: usize = 250_000;
const SLOW_BITS_PER_SECOND: u64 = 4_000_000;

/// What a lagging member receives from the leader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CatchUp {
    /// Entries.
    Log,
    /// A database. The cluster needs [`Unhealthy::SHORT_LOG`].
    Snapshot,
}

/// The cluster. It moves the calling thread into its network.
pub struct Unhealthy {
    cluster: Cluster,
    subject: usize,
    proxies: Proxies,
    network: Arc<Namespaces>,
    runtime: Runtime,
}

impl Unhealthy {
    /// Flags with which a leader discards the entries that the subject has missed.
    pub const SHORT_LOG: [&str; 2] = ["--snapshot-count=20", "--snapshot-catchup-entries=10"];

    /// Starts a healthy cluster, in which the subject follows.
    pub fn start(program: PathBuf, flags: &[&str]) -> Self {
        let network = Arc::new(Namespaces::proxied(4).unwrap());
        network.enter().unwrap();
        let proxies = network.start_proxies(0).unwrap();
        let options = ClusterOptions {
            programs: vec![program; 3],
            arguments: [&crate::STABLE_LEADER]
                .into_iter()
                .chain(flags)
                .map(ToString::to_string)
                .collect(),
            network: Network::Namespaces(Arc::clone(&network)),
        };
        let cluster = Cluster::started(&options).unwrap();

        let site = Self { cluster, subject: FOLLOWER, proxies, network, runtime: crate::runtime() };
        site.move_leader(PEER);
        site
    }

    /// The member to observe.
    pub fn subject(&self) -> &Member {
        &self.cluster.members()[self.subject]
    }

    /// The endpoint of a member that has all writes, unless the whole cluster is down.
    pub fn peer(&self) -> String {
        self.cluster.members()[PEER].endpoint()
    }

    /// Writes a key through the peer, and returns the header.
    pub fn write(&self) -> ResponseHeader {
        self.write_values(1, b"value")
    }

    /// Waits until the subject has applied all entries that the peer has.
    pub fn wait_until_current(&self) {
        let index = self.wait_for_status(PEER, "responds", |_| true).raft_applied_index;
        self.wait_for_status(self.subject, "is current", |it| it.raft_applied_index >= index);
    }

    /// Cuts the subject off while it leads. The others elect a leader.
    pub fn cut_off(&mut self) {
        self.move_leader(FOLLOWER);
        self.separate();
        self.wait_for_status(FOLLOWER, "steps down", |status| status.leader == 0);
    }

    /// Lets the subject miss many writes and an election. It then follows the new leader over a slow
    /// link.
    pub fn fall_behind(&mut self, catch_up: CatchUp) {
        self.move_leader(OTHER_PEER);
        self.separate();
        for peer in [PEER, OTHER_PEER] {
            self.proxies.link_delay(peer, FOLLOWER).throttle(SLOW_BITS_PER_SECOND);
        }
        self.write_values(MISSED_WRITES, &vec![b'v'; MISSED_VALUE_BYTES]);
        self.wait_for_status(FOLLOWER, "loses its leader", |status| status.leader == 0);
        self.move_leader(PEER);
        if catch_up == CatchUp::Snapshot {
            poll::until("the leader has taken a snapshot", || {
                let log = self.cluster.members()[PEER].log();
                log.iter().any(|line| line.message.starts_with("saved snapshot"))
            });
        }

        self.network.cuts().clear().unwrap();
        self.wait_for_status(FOLLOWER, "has a leader", |status| status.leader != 0);
        if catch_up == CatchUp::Snapshot {
            poll::until("the snapshot is on its way", || {
                self.subject().log().iter().any(|it| it.message == "receiving database snapshot")
            });
        }
    }

    /// Lets the subject finish catching up.
    pub fn speed_up(&mut self) {
        for peer in [PEER, OTHER_PEER] {
            self.proxies.link_delay(peer, FOLLOWER).throttle(0);
        }
    }

    /// Stops all members, and starts only the subject.
    pub fn restart_alone(&mut self) {
        self.wait_until_current();
        self.cluster.member(FOLLOWER).terminate().unwrap();
        self.cluster.member(PEER).kill().unwrap();
        self.cluster.member(OTHER_PEER).kill().unwrap();

        let earlier_lines = self.subject().log().len();
        self.cluster.member(FOLLOWER).spawn().unwrap();
        poll::until("the subject campaigns", || {
            let log = self.subject().log();
            log[earlier_lines..].iter().any(|line| line.message.contains("became pre-candidate"))
        });
    }

    /// Kills a follower, while the subject leads.
    pub fn kill_other_peer(&mut self) {
        self.move_leader(FOLLOWER);
        self.cluster.member(OTHER_PEER).kill().unwrap();
    }

    /// Adds a learner, which becomes the subject.
    pub fn add_learner(&mut self) {
        self.subject = self.cluster.add(self.subject().options.program.clone()).unwrap();
        let membership = Membership::through(&self.peer());
        self.runtime.block_on(membership.add_learner(&self.subject().peer_url()));
        // A new member compares its flags with the list of any other member.
        let index = self.runtime.block_on(membership.applied());
        for voter in [FOLLOWER, OTHER_PEER] {
            self.wait_for_status(voter, "lists the learner", |it| it.raft_applied_index >= index);
        }
        self.cluster.member(self.subject).start().unwrap();
    }

    /// Raises the subject's NOSPACE alarm.
    pub fn raise_no_space(&mut self) {
        let alarm = json!({
            "action": "ACTIVATE",
            "memberID": self.id(self.subject).to_string(),
            "alarm": AlarmType::Nospace.as_str_name(),
        });
        call(&self.subject().endpoint(), "/v3/maintenance/alarm", &alarm);
    }

    /// Restores all members from a snapshot, with the programs in `tools`.
    pub fn restore(&mut self, tools: &std::path::Path) {
        let snapshot = self.cluster.folder().join("snapshot.db");
        let mut save = Command::new(tools.join("etcdctl"));
        save.args(crate::ETCDCTL_TIMEOUTS).args(["--endpoints", &self.peer()]);
        harness::succeed(save.args(["snapshot", "save"]).arg(&snapshot));

        let initial_cluster = self.cluster.initial_cluster();
        for position in [FOLLOWER, PEER, OTHER_PEER] {
            let member = self.cluster.member(position);
            member.kill().unwrap();
            member.wipe().unwrap();

            let mut restore = Command::new(tools.join("etcdutl"));
            restore.args(["snapshot", "restore"]).arg(&snapshot);
            restore.arg("--data-dir").arg(&member.options.data_dir);
            restore.args(["--name", member.name(), "--initial-cluster", &initial_cluster]);
            restore.args(["--initial-advertise-peer-urls", &member.peer_url()]);
            harness::succeed(restore.arg("--initial-cluster-token=restored"));
        }
        self.cluster.start().unwrap();
        self.move_leader(PEER);
    }

    fn separate(&self) {
        self.write();
        self.wait_until_current();
        self.network.cuts().separate(&[FOLLOWER], &[PEER, OTHER_PEER]).unwrap();
    }

    fn write_values(&self, count: usize, value: &[u8]) -> ResponseHeader {
        self.runtime.block_on(async {
            let client = crate::connect(vec![self.peer()]).await;
            let mut header = None;
            for _ in 0..count {
                let put = async || client.put("written", value).await;
                header = poll::until_async("a put succeeds", put).await.header;
            }
            header.unwrap()
        })
    }

    fn id(&self, position: usize) -> u64 {
        self.wait_for_status(position, "responds", |_| true).header.unwrap().member_id
    }

    fn move_leader(&self, target: usize) {
        let target_id = self.id(target);
        self.runtime.block_on(poll::until_async("the leader moves", async || {
            let leader = wait_for_leader(&self.cluster).await;
            Membership::through(&self.cluster.endpoints()[leader]).move_leader(target_id).await
        }));
    }

    fn wait_for_status(
        &self,
        position: usize,
        what: &str,
        is_reached: impl Fn(&StatusResponse) -> bool,
    ) -> StatusResponse {
        let member = &self.cluster.members()[position];
        let what = format!("{} {what}", member.name());
        self.runtime.block_on(poll::until_async(&what, async || {
            let api = Api::connect(&member.endpoint(), DEADLINE).await.ok()?;
            api.status().await.ok().filter(&is_reached)
        }))
    }
}
