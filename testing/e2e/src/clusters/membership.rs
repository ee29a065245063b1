//! Membership changes through one member, retried until the cluster accepts them.

use client::Channel;
use client::grpc::etcdserverpb::cluster_client::ClusterClient;
use harness::poll::{self, DEADLINE};
use proto::etcdserverpb::{
    MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, MoveLeaderRequest,
};
use tonic::{Response, Status};
use workload::Api;

/// Sends membership and status requests to one endpoint.
pub struct Membership {
    endpoint: String,
}

/// An entry of the member list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listed {
    /// The raft id.
    pub id: u64,
    /// Empty until the member has started.
    pub name: String,
    /// The advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// True until the member is promoted.
    pub is_learner: bool,
}

impl Membership {
    /// Does not connect: each request opens its own connection to `endpoint`.
    pub fn through(endpoint: &str) -> Self {
        Self { endpoint: endpoint.to_owned() }
    }

    /// Retries `call` until it succeeds. A change is rejected while peer connections are new, or
    /// while a learner lags.
    async fn retry<T>(&self, what: &str, call: impl AsyncFn(Api) -> Result<T, Status>) -> T {
        let attempt =
            async || anyhow::Ok(call(Api::connect(&self.endpoint, DEADLINE).await?).await?);
        poll::until_async(&format!("{what} through {}", self.endpoint), attempt).await
    }

    /// The member's own id.
    pub async fn id(&self) -> u64 {
        let status = self.retry("status", async |api| api.status().await).await;
        status.header.map_or(0, |header| header.member_id)
    }

    /// The member's applied index.
    pub async fn applied(&self) -> u64 {
        self.retry("status", async |api| api.status().await).await.raft_applied_index
    }

    /// The member list from this member's local state.
    pub async fn list(&self) -> Vec<Listed> {
        let request = MemberListRequest { linearizable: false };
        let members = self.retry("member list", async |api| {
            cluster(api).member_list(request).await.map(Response::into_inner)
        });
        let listed = |member: proto::etcdserverpb::Member| Listed {
            id: member.id,
            name: member.name,
            peer_urls: member.peer_urls,
            is_learner: member.is_learner,
        };
        members.await.members.into_iter().map(listed).collect()
    }

    /// Transfers leadership, without retrying. The endpoint must be the leader's.
    pub async fn move_leader(&self, target_id: u64) -> Result<(), Status> {
        let api = Api::connect(&self.endpoint, DEADLINE).await;
        let api = api.map_err(|error| Status::unavailable(error.to_string()))?;
        api.maintenance.clone().move_leader(MoveLeaderRequest { target_id }).await.map(drop)
    }

    /// Adds a learner with this peer URL, retrying until it succeeds.
    pub async fn add_learner(&self, url: &str) {
        self.retry("member add", async |api| {
            let (peer_urls, is_learner) = (vec![url.to_owned()], true);
            let added = cluster(api).member_add(MemberAddRequest { peer_urls, is_learner }).await;
            ok_if_already_applied(added, "Peer URLs already exists")
        })
        .await;
    }

    /// Promotes a learner, retrying until it has caught up.
    pub async fn promote(&self, id: u64) {
        self.retry("member promote", async |api| {
            let promoted = cluster(api).member_promote(MemberPromoteRequest { id }).await;
            ok_if_already_applied(promoted, "can only promote a learner member")
        })
        .await;
    }

    /// Replaces a member's peer URLs, retrying until it succeeds.
    pub async fn update(&self, id: u64, urls: &[String]) {
        self.retry("member update", async |api| {
            let request = MemberUpdateRequest { id, peer_urls: urls.to_vec() };
            cluster(api).member_update(request).await.map(drop)
        })
        .await;
    }

    /// Removes a member, retrying until it succeeds.
    pub async fn remove(&self, id: u64) {
        self.retry("member remove", async |api| {
            let removed = cluster(api).member_remove(MemberRemoveRequest { id }).await;
            ok_if_already_applied(removed, "member not found")
        })
        .await;
    }
}

fn cluster(api: Api) -> ClusterClient<Channel> {
    api.cluster
}

/// Treats `refusal` as success: if a response was lost, the retry fails because the change is
/// already applied.
fn ok_if_already_applied<T>(
    result: Result<Response<T>, Status>,
    refusal: &str,
) -> Result<(), Status> {
    match result {
        Err(status) if status.message().ends_with(refusal) => Ok(()),
        result => result.map(drop),
    }
}
