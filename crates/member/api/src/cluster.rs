//! `etcdserverpb.Cluster`. Its response headers have no revision.

use env::{Clock, RealClock};
use membership::{Attributes, Change, Member, Url, ids};
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use types::MemberId;

use crate::Server;
use crate::authorize::Principal;
use service::{Error, Method};

pub(crate) async fn list(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::MemberListRequest,
) -> Result<pb::MemberListResponse, Error> {
    if request.linearizable {
        if server.is_starting() {
            server.wait_until_ready().await?;
            // The caller's rights may have changed in the meantime.
            server.authorize_call(principal.caller, Method::MemberList).await?;
        }
        server.node.linearize().await?;
    }

    let view = server.node.view();
    let members = view.cluster.members().map(to_wire).collect();
    Ok(pb::MemberListResponse { header: server.header_at(0, view.term), members })
}

pub(crate) async fn add(
    server: &Server,
    _: &Principal<'_>,
    request: pb::MemberAddRequest,
) -> Result<pb::MemberAddResponse, Error> {
    let urls = Url::parse_all(&request.peer_urls).map_err(|_| EtcdError::MemberBadUrls)?;
    let added = Member {
        id: ids::added_member_id(&urls, RealClock::new().wall()),
        peer_urls: urls.iter().map(Url::to_string).collect(),
        is_learner: request.is_learner,
        attributes: Attributes::default(),
    };

    let members = change(server, Change::Add(added.clone())).await?;
    let header = server.bare_header();
    Ok(pb::MemberAddResponse { header, member: Some(to_wire(&added)), members })
}

pub(crate) async fn remove(
    server: &Server,
    _: &Principal<'_>,
    request: pb::MemberRemoveRequest,
) -> Result<pb::MemberRemoveResponse, Error> {
    let members = change(server, Change::Remove(MemberId(request.id))).await?;
    Ok(pb::MemberRemoveResponse { header: server.bare_header(), members })
}

pub(crate) async fn update(
    server: &Server,
    _: &Principal<'_>,
    request: pb::MemberUpdateRequest,
) -> Result<pb::MemberUpdateResponse, Error> {
    // Go proposes the URLs unchecked, and an invalid one crashes every member.
    if Url::parse_all(&request.peer_urls).is_err() {
        let exists =
            server.node.view().cluster.members().any(|member| member.id.get() == request.id);
        let error = if exists { EtcdError::MemberBadUrls } else { EtcdError::MemberNotFound };
        return Err(error.into());
    }

    let update = Change::Update { id: MemberId(request.id), peer_urls: request.peer_urls };
    let members = change(server, update).await?;
    Ok(pb::MemberUpdateResponse { header: server.bare_header(), members })
}

pub(crate) async fn promote(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::MemberPromoteRequest,
) -> Result<pb::MemberPromoteResponse, Error> {
    let token = principal.caller.token.clone();
    let members = server.node.cluster().promote_member(MemberId(request.id), token).await?;
    let members = members.iter().map(to_wire).collect();
    Ok(pb::MemberPromoteResponse { header: server.bare_header(), members })
}

async fn change(server: &Server, change: Change) -> Result<Vec<pb::Member>, Error> {
    let members = server.node.cluster().change_members(change).await?;
    Ok(members.iter().map(to_wire).collect())
}

pub(crate) fn to_wire(member: &Member) -> pb::Member {
    pb::Member {
        id: member.id.get(),
        name: member.attributes.name.clone(),
        peer_urls: member.peer_urls.clone(),
        client_urls: member.attributes.client_urls.clone(),
        is_learner: member.is_learner,
    }
}
