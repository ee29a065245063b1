//! The messages of oxetcd's repair endpoints, which Go etcd does not have.

use bytes::{Buf, Bytes};
use proto::raftpb::{Entry, Snapshot};
use types::{Index, MemberId};

use super::refusal::Refusal;
use super::transport::{PeerRequest, PeerResponse, TEXT};
use super::wire::{Malformed, Request, Response, body, ok};

/// Which state a database copy must have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopyKind {
    /// Any committed state.
    Any,
    /// A state that includes everything acknowledged before the request: it follows an entry that a
    /// majority stored after the request arrived.
    Settled,
    /// Any committed state, even one that differs from the majority's: an operator chose this peer.
    Chosen,
}

impl CopyKind {
    const fn name(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::Settled => "settled",
            Self::Chosen => "chosen",
        }
    }
}

/// Starts the transfer of a database copy.
#[derive(PartialEq, Eq, Debug)]
pub struct CopyRequest {
    /// What the copy is for.
    pub kind: CopyKind,
    /// The member that will install the copy.
    pub requester: MemberId,
}

impl Request for CopyRequest {
    fn write(&self, request: &mut PeerRequest) {
        request.body = Some((TEXT, format!("{} {}", self.kind.name(), self.requester).into()));
    }

    fn read(_: &str, request: &PeerRequest) -> Result<Self, Refusal> {
        let parse = |body: &[u8]| {
            let (name, requester) = str::from_utf8(body).ok()?.split_once(' ')?;
            let kinds = [CopyKind::Any, CopyKind::Settled, CopyKind::Chosen];
            let kind = kinds.into_iter().find(|kind| kind.name() == name)?;
            Some(Self { kind, requester: MemberId(u64::from_str_radix(requester, 16).ok()?) })
        };
        parse(&body(request)).ok_or_else(|| Refusal::new(400, "invalid body"))
    }
}

/// Describes a database copy that a peer offers.
#[derive(Clone, PartialEq, Debug)]
pub struct DbCopy {
    /// The copy's ID on that peer.
    pub id: u64,
    /// The size in bytes.
    pub size: u64,
    /// The raft snapshot that the copy corresponds to.
    pub snapshot: Snapshot,
}

impl Response for DbCopy {
    fn write(self) -> PeerResponse {
        let mut bytes = Vec::with_capacity(16 + self.snapshot.encoded_len());
        bytes.extend_from_slice(&self.id.to_le_bytes());
        bytes.extend_from_slice(&self.size.to_le_bytes());
        self.snapshot.encode(&mut bytes);
        ok(None, bytes)
    }

    fn read(PeerResponse { mut body, .. }: PeerResponse) -> Result<Self, Malformed> {
        let id = body.try_get_u64_le()?;
        let size = body.try_get_u64_le()?;
        Ok(Self { id, size, snapshot: Snapshot::decode(body)? })
    }
}

/// Requests a part of a copy. The peer chooses its size.
pub struct ChunkRequest {
    /// The ID that the peer gave the copy.
    pub copy: u64,
    /// The position in the copy, in bytes.
    pub offset: u64,
}

impl Request for ChunkRequest {
    fn write(&self, request: &mut PeerRequest) {
        request.path += &format!("{:x}/{}", self.copy, self.offset);
    }

    fn read(argument: &str, _: &PeerRequest) -> Result<Self, Refusal> {
        let parsed = argument.split_once('/').and_then(|(copy, offset)| {
            Some(Self { copy: u64::from_str_radix(copy, 16).ok()?, offset: offset.parse().ok()? })
        });
        parsed.ok_or_else(|| Refusal::new(400, "invalid path"))
    }
}

/// The bytes of a copy from the requested offset on.
pub struct Chunk(pub Bytes);

impl Response for Chunk {
    fn write(self) -> PeerResponse {
        ok(None, self.0)
    }

    fn read(response: PeerResponse) -> Result<Self, Malformed> {
        Ok(Self(response.body))
    }
}

/// Requests a committed entry that the peer still has in memory.
pub struct EntryRequest(pub Index);

impl Request for EntryRequest {
    fn write(&self, request: &mut PeerRequest) {
        request.path += &self.0.to_string();
    }

    fn read(index: &str, _: &PeerRequest) -> Result<Self, Refusal> {
        index.parse().map(Index).map(Self).map_err(|_| Refusal::new(400, "invalid path"))
    }
}

/// The requested entry, which the peer knows to be committed.
pub struct CommittedEntry(pub Entry);

impl Response for CommittedEntry {
    fn write(self) -> PeerResponse {
        let mut bytes = Vec::with_capacity(self.0.encoded_len());
        self.0.encode(&mut bytes);
        ok(None, bytes)
    }

    fn read(response: PeerResponse) -> Result<Self, Malformed> {
        Ok(Self(Entry::decode(response.body)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_request_round_trips() {
        let mut request = PeerRequest {
            url: String::new(),
            method: crate::Method::Post,
            path: String::new(),
            cluster: None,
            token: None,
            body: Some((TEXT, "any".into())),
            timeout: std::time::Duration::ZERO,
        };
        assert!(CopyRequest::read("", &request).is_err());
        for kind in [CopyKind::Any, CopyKind::Settled, CopyKind::Chosen] {
            let sent = CopyRequest { kind, requester: MemberId(0xfe01) };
            sent.write(&mut request);
            assert_eq!(CopyRequest::read("", &request).unwrap(), sent);
        }
    }

    #[test]
    fn copy_response_round_trips() {
        let mut copy = DbCopy { id: 7, size: 1 << 40, snapshot: Snapshot::default() };
        copy.snapshot.metadata.index = 9;
        let response = copy.clone().write();
        assert_eq!(DbCopy::read(response.clone()).unwrap(), copy);
        for len in 0..16 {
            assert!(DbCopy::read(ok(None, response.body.slice(..len))).is_err(), "{len} bytes");
        }
    }
}
