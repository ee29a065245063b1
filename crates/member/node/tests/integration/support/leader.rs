//! A stepped member that leads its cluster. Its peers are played: each votes for it, and
//! acknowledges what it is sent.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use membership::reconfiguration::HEALTH_INTERVAL;
use node::Options;
use node::stepped::Worker;
use peer_api::Incoming;
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use proto::raftpb::{Message, MessageType};
use simenv::SimDisk;
use tokio::task::JoinHandle;
use types::MemberId;

use super::follower::Recorder;
use super::stepped::SteppedMember;

/// The rounds after which a task counts as stuck. They outlast the request timeout.
const ROUNDS_MAX: usize = 200;

/// How a played peer behaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Conduct {
    Healthy,
    /// It is connected, but stores no entries.
    Lagging,
    /// It responds to heartbeats, but confirms no read index.
    Unconfirming,
    Dead,
}

/// The leader and its peers.
pub struct Leader {
    pub member: SteppedMember,
    pub network: Recorder,
    peers: BTreeMap<MemberId, Conduct>,
}

impl Leader {
    /// Starts a cluster whose voters have all published their names and count as healthy.
    pub async fn start(voters: usize) -> Self {
        let members = (1..=voters).map(|number| format!("m{number}=http://127.0.0.{number}:2380"));
        let options = Options {
            initial_cluster: Vec::from_iter(members).join(","),
            enforce_agreement: false,
            snapshot_count: 10_000,
            ..super::options(Path::new("/data"))
        };
        let network = Recorder::default();
        let opening = SteppedMember::open(SimDisk::new(), Arc::new(network.clone()), &options);
        let mut member = opening.await.unwrap();
        network.respond_not_found();
        member.skip(HEALTH_INTERVAL);
        member.settle().await;

        let node = member.node();
        let ids = Vec::from_iter(node.view().cluster.members().map(|member| member.id));
        let mut leader = Self { member, network, peers: BTreeMap::new() };
        for id in ids.iter().filter(|id| **id != node.member_id()) {
            leader.set_conduct(*id, Conduct::Healthy);
        }

        for id in ids {
            let attributes = Attributes { name: id.to_string(), client_urls: Vec::new() };
            let cluster_member_attr_set = Some(ClusterMemberAttrSetRequest {
                member_id: id.get(),
                member_attributes: Some(attributes),
            });
            leader
                .apply(InternalRaftRequest { cluster_member_attr_set, ..Default::default() })
                .await;
        }
        leader
    }

    /// The IDs of the played peers.
    pub fn peers(&self) -> Vec<MemberId> {
        self.peers.keys().copied().collect()
    }

    pub fn set_conduct(&mut self, id: MemberId, conduct: Conduct) {
        self.peers.insert(id, conduct);
        self.network.set_connected(id, conduct != Conduct::Dead);
    }

    /// Lets one heartbeat interval pass, in which these workers step and the peers respond.
    pub async fn round(&mut self, workers: &[Worker]) {
        self.member.skip(Duration::from_millis(40));
        self.member.work(workers).await;

        let node = self.member.node();
        for message in self.network.take_all() {
            let conduct = self.peers.get(&MemberId(message.to)).copied().unwrap_or(Conduct::Dead);
            if let Some(response) = response_to(message, conduct) {
                node.receive(Incoming::Message(Box::new(response)));
            }
        }
    }

    /// Runs rounds until the task has finished.
    pub async fn done<T>(&mut self, task: JoinHandle<T>) -> T {
        for _ in 0..ROUNDS_MAX {
            if task.is_finished() {
                return task.await.unwrap();
            }
            self.round(&Worker::ALL).await;
        }
        panic!("the task is stuck");
    }

    /// Proposes a request, which must succeed.
    pub async fn apply(&mut self, request: InternalRaftRequest) {
        let proposal = self.member.propose(request);
        self.done(proposal).await.unwrap();
    }
}

fn response_to(message: Message, conduct: Conduct) -> Option<Message> {
    let Message { from, to, term, .. } = message;
    let mut response = Message { from: to, to: from, term, ..Message::default() };
    response.message_type = match (message.message_type, conduct) {
        (_, Conduct::Dead) | (MessageType::App, Conduct::Lagging) => return None,
        (MessageType::PreVote, _) => MessageType::PreVoteResp,
        (MessageType::Vote, _) => MessageType::VoteResp,
        (MessageType::App, _) => {
            response.index = message.index + message.entries.len() as u64;
            MessageType::AppResp
        }
        (MessageType::Heartbeat, Conduct::Unconfirming) => MessageType::HeartbeatResp,
        (MessageType::Heartbeat, _) => {
            response.context = message.context;
            MessageType::HeartbeatResp
        }
        _ => return None,
    };
    Some(response)
}
