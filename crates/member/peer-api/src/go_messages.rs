//! The messages of Go etcd's peer routes that are JSON or text.

use membership::Member;
use serde_json::Value;
use types::{ClusterId, MemberId};

use super::refusal::Refusal;
use super::transport::{JSON, PeerRequest, PeerResponse};
use super::wire::{Malformed, Request, Response, body, ok};

/// The cluster ID and the members, as a peer sees them.
#[derive(Clone, Debug)]
pub struct MemberList {
    /// From the response's header.
    pub cluster: ClusterId,
    /// Voters and learners.
    pub members: Vec<Member>,
}

impl Response for MemberList {
    fn write(self) -> PeerResponse {
        ok(Some(JSON), format!("{}\n", Member::list_to_json(&self.members)))
    }

    fn read(response: PeerResponse) -> Result<Self, Malformed> {
        let members = Member::list_from_json(&response.body)?;
        Ok(Self { cluster: response.cluster.ok_or("no cluster ID")?, members })
    }
}

/// Has the leader promote a learner, on behalf of the client that owns `token`.
pub struct Promotion {
    /// The learner.
    pub id: MemberId,
    /// `None` if the client sent no token.
    pub token: Option<String>,
}

impl Request for Promotion {
    fn write(&self, request: &mut PeerRequest) {
        request.path += &self.id.get().to_string();
        request.token.clone_from(&self.token);
    }

    fn read(id: &str, request: &PeerRequest) -> Result<Self, Refusal> {
        let unknown = |_| Refusal::new(404, format!("member {id} not found in cluster"));
        Ok(Self { id: MemberId(id.parse().map_err(unknown)?), token: request.token.clone() })
    }
}

/// Requests the KV hash up to this revision, or up to the peer's current one for 0.
pub struct HashRequest(pub i64);

impl Request for HashRequest {
    fn write(&self, request: &mut PeerRequest) {
        let text = match self.0 {
            0 => "{}".to_owned(),
            revision => format!(r#"{{"revision":{revision}}}"#),
        };
        request.body = Some((JSON, text.into()));
    }

    fn read(_: &str, request: &PeerRequest) -> Result<Self, Refusal> {
        let revision = match serde_json::from_slice(&body(request)) {
            Ok(Value::Object(fields)) => fields.get("revision").map_or(Some(0), Value::as_i64),
            _ => None,
        };
        revision.map(Self).ok_or_else(Refusal::malformed)
    }
}

/// A KV hash reported by a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PeerHash {
    /// The peer's current revision.
    pub revision: i64,
    /// Go's `HashKV` up to the requested revision.
    pub hash: u32,
    /// Hashes are comparable only if this is equal.
    pub compact_revision: i64,
    /// The last revision that the hash covers. Go 3.5 omits it.
    pub hash_revision: i64,
}

impl Response for PeerHash {
    fn write(self) -> PeerResponse {
        let text = format!(
            r#"{{"header":{{"revision":{}}},"hash":{},"compact_revision":{},"hash_revision":{}}}"#,
            self.revision, self.hash, self.compact_revision, self.hash_revision
        );
        ok(Some(JSON), text)
    }

    fn read(response: PeerResponse) -> Result<Self, Malformed> {
        let json: Value = serde_json::from_slice(&response.body)?;
        let number = |path| json.pointer(path).and_then(Value::as_i64).unwrap_or_default();
        Ok(Self {
            revision: number("/header/revision"),
            hash: number("/hash").try_into()?,
            compact_revision: number("/compact_revision"),
            hash_revision: number("/hash_revision"),
        })
    }
}

/// The versions that a peer reports. One that it omits is empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PeerVersions {
    /// The version that the peer's program reports.
    pub server: String,
    /// The cluster version, or `not_decided`.
    pub cluster: String,
    /// The database's schema version. Go 3.5 omits it.
    pub storage: String,
}

impl Response for PeerVersions {
    fn write(self) -> PeerResponse {
        let Self { server, cluster, storage } = self;
        let text = format!(
            r#"{{"etcdserver":"{server}","etcdcluster":"{cluster}","storage":"{storage}"}}"#
        );
        ok(Some(JSON), text)
    }

    fn read(response: PeerResponse) -> Result<Self, Malformed> {
        let json: Value = serde_json::from_slice(&response.body)?;
        let [server, cluster, storage] = ["etcdserver", "etcdcluster", "storage"]
            .map(|field| json[field].as_str().unwrap_or_default().to_owned());
        Ok(Self { server, cluster, storage })
    }
}

/// Whether a downgrade is in progress, read linearizably.
pub struct Downgrade {
    /// True from `downgrade enable` until it is finished or canceled.
    pub is_enabled: bool,
}

impl Response for Downgrade {
    fn write(self) -> PeerResponse {
        ok(Some("text/plain"), self.is_enabled.to_string())
    }

    fn read(response: PeerResponse) -> Result<Self, Malformed> {
        Ok(Self { is_enabled: str::from_utf8(&response.body)?.parse()? })
    }
}
