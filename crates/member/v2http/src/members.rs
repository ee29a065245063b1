//! `/v2/members` and `/v2/machines`.
//!
//! Changes go through the v3 API without credentials, so they fail while v3 auth is enabled.

use std::sync::Arc;

use http::request::Parts;
use http::{Method, StatusCode};
use membership::{Member, Url};
use node::Node;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb as pb;
use serde::{Deserialize, Serialize};
use service::{Caller, ClientApi, Remote, Service};
use types::MemberId;

use crate::body::{self, RequestBody};
use crate::reply::{self, Failure, Reply};

/// The handler of the member routes.
pub(crate) struct Members<S> {
    node: Node,
    v3: Arc<S>,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    id: String,
    name: &'a str,
    #[serde(rename = "peerURLs")]
    peer_urls: &'a [String],
    #[serde(rename = "clientURLs")]
    client_urls: &'a [String],
}

#[derive(Serialize)]
struct MemberList<'a> {
    members: Vec<MemberJson<'a>>,
}

#[derive(Deserialize)]
struct MemberRequest {
    #[serde(default, rename = "peerurls")]
    peer_urls: Vec<String>,
}

impl<'a> From<&'a Member> for MemberJson<'a> {
    fn from(member: &'a Member) -> Self {
        Self {
            id: member.id.to_string(),
            name: &member.attributes.name,
            peer_urls: &member.peer_urls,
            client_urls: &member.attributes.client_urls,
        }
    }
}

impl<S: Service> Members<S> {
    pub(crate) const fn new(node: Node, v3: Arc<S>) -> Self {
        Self { node, v3 }
    }

    /// The client URLs of all members.
    pub(crate) fn machines(&self) -> Reply {
        let urls = self.node.view().cluster.client_urls().join(", ");
        reply::with_type(StatusCode::OK, reply::PLAIN, urls)
    }

    /// Serves `/v2/members/REST`.
    pub(crate) async fn serve(
        &self,
        head: &Parts,
        rest: &str,
        body: impl RequestBody,
        remote: &Remote,
    ) -> Result<Reply, Failure> {
        let anonymous = Caller { client_api: ClientApi::V2, ..Caller::within(remote) };
        match head.method {
            Method::GET => return self.get(rest),
            Method::POST => return self.add(&anonymous, peer_urls(head, body).await?).await,
            _ if rest.is_empty() => {
                return Ok(reply::text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed"));
            }
            _ => {}
        }

        // PUT and DELETE remain, which name a member.
        let Some(id) = membership::ids::parse(rest).map(MemberId) else {
            return Err(no_such_member(rest));
        };
        let changed = if head.method == Method::PUT {
            let peer_urls = peer_urls(head, body).await?;
            let request = pb::MemberUpdateRequest { id: id.get(), peer_urls };
            self.v3.member_update(&anonymous, request).await.map(drop)
        } else {
            let request = pb::MemberRemoveRequest { id: id.get() };
            self.v3.member_remove(&anonymous, request).await.map(drop)
        };

        match changed {
            Ok(()) => Ok(reply::bare(StatusCode::NO_CONTENT, String::new())),
            Err(status) if status != EtcdError::MemberNotFound.into() => Err(failure(&status)),
            // The v3 API has one error for an unknown and a removed member, and v2 has two.
            Err(_) if self.node.view().cluster.is_removed(id) => {
                Err(Failure::Http(StatusCode::GONE, format!("Member permanently removed: {id}")))
            }
            Err(_) => Err(no_such_member(&id.to_string())),
        }
    }

    fn get(&self, rest: &str) -> Result<Reply, Failure> {
        let view = self.node.view();
        match rest {
            "" => {
                let members = view.cluster.members().map(MemberJson::from).collect();
                Ok(reply::json(StatusCode::OK, &MemberList { members }))
            }
            "leader" => match view.cluster.member(self.node.raft().leader) {
                Some(leader) => Ok(reply::json(StatusCode::OK, &MemberJson::from(leader))),
                None => {
                    Err(Failure::Http(StatusCode::SERVICE_UNAVAILABLE, "During election".into()))
                }
            },
            _ => Err(Failure::Http(StatusCode::NOT_FOUND, "Not found".to_owned())),
        }
    }

    async fn add(&self, caller: &Caller, peer_urls: Vec<String>) -> Result<Reply, Failure> {
        let request = pb::MemberAddRequest { peer_urls, is_learner: false };
        let response = self.v3.member_add(caller, request).await;
        let added = response.map_err(|status| failure(&status))?.member.unwrap_or_default();
        let member = MemberJson {
            id: MemberId(added.id).to_string(),
            name: &added.name,
            peer_urls: &added.peer_urls,
            client_urls: &added.client_urls,
        };
        Ok(reply::json(StatusCode::CREATED, &member))
    }
}

/// The valid, sorted URLs of a request to add or update a member.
async fn peer_urls(head: &Parts, body: impl RequestBody) -> Result<Vec<String>, Failure> {
    let media_type = body::media_type(head);
    if media_type != reply::JSON {
        let message = format!("Bad Content-Type {media_type}, accept application/json");
        return Err(Failure::Http(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
    }

    let request: MemberRequest = body::read_json(body).await?;
    match Url::parse_all(&request.peer_urls) {
        Ok(urls) => Ok(urls.iter().map(Url::to_string).collect()),
        Err(error) => Err(Failure::bad_request(error.to_string())),
    }
}

fn no_such_member(id: &str) -> Failure {
    Failure::Http(StatusCode::NOT_FOUND, format!("No such member: {id}"))
}

fn failure(status: &Status) -> Failure {
    let conflict = |text: &str| Failure::Http(StatusCode::CONFLICT, text.to_owned());
    if *status == EtcdError::MemberExist.into() {
        conflict("membership: ID exists")
    } else if *status == EtcdError::PeerUrlExist.into() {
        conflict("membership: peerURL exists")
    } else {
        Failure::internal(&status.message)
    }
}
