//! The Cluster service.

use proto::etcdserverpb::{
    MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest,
};
use types::MemberId;

use crate::client::Client;
use crate::error::Error;
use crate::messages::{
    MemberAddResponse, MemberListResponse, MemberPromoteResponse, MemberRemoveResponse,
    MemberUpdateResponse,
};
use crate::retry::Safety;

/// # Members
impl Client {
    /// Lists the members. The read is linearizable, so it needs a quorum. Cancel safe.
    pub async fn member_list(&self) -> Result<MemberListResponse, Error> {
        let request = MemberListRequest { linearizable: true };
        self.send(Safety::Read, &request).await
    }

    /// Adds a voting member, which counts towards the quorum even before it has started.
    /// Not cancel safe: the request may still take effect.
    pub async fn member_add(
        &self,
        peer_urls: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<MemberAddResponse, Error> {
        let request = MemberAddRequest { peer_urls: strings(peer_urls), is_learner: false };
        self.send(Safety::Write, &request).await
    }

    /// Adds a member that replicates the log but does not vote.
    /// Not cancel safe: the request may still take effect.
    pub async fn member_add_learner(
        &self,
        peer_urls: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<MemberAddResponse, Error> {
        let request = MemberAddRequest { peer_urls: strings(peer_urls), is_learner: true };
        self.send(Safety::Write, &request).await
    }

    /// Makes a learner a voting member. Fails until the learner has caught up with the leader.
    /// Not cancel safe: the request may still take effect.
    pub async fn member_promote(
        &self,
        member: impl Into<MemberId>,
    ) -> Result<MemberPromoteResponse, Error> {
        let request = MemberPromoteRequest { id: member.into().0 };
        self.send(Safety::Write, &request).await
    }

    /// Replaces a member's peer URLs. Not cancel safe: the request may still take effect.
    pub async fn member_update(
        &self,
        member: impl Into<MemberId>,
        peer_urls: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<MemberUpdateResponse, Error> {
        let request = MemberUpdateRequest { id: member.into().0, peer_urls: strings(peer_urls) };
        self.send(Safety::Write, &request).await
    }

    /// Removes a member. Not cancel safe: the request may still take effect.
    pub async fn member_remove(
        &self,
        member: impl Into<MemberId>,
    ) -> Result<MemberRemoveResponse, Error> {
        let request = MemberRemoveRequest { id: member.into().0 };
        self.send(Safety::Write, &request).await
    }
}

fn strings(urls: impl IntoIterator<Item = impl Into<String>>) -> Vec<String> {
    urls.into_iter().map(Into::into).collect()
}
