//! The messages of oxetcd's repair endpoints, which Go etcd does not have.

use bytes::Bytes;
use proto::raftpb::Snapshot;
use types::MemberId;

/// The HTTP status that means: another member is fetching a copy, retry later.
pub(super) const BUSY: u16 = 429;

/// Which state a database copy must have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CopyKind {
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

    /// Encodes the body of a copy request: the kind and the requesting member.
    pub(super) fn encode(self, requester: MemberId) -> Bytes {
        format!("{} {requester}", self.name()).into()
    }

    pub(super) fn decode(body: &[u8]) -> Option<(Self, MemberId)> {
        let (name, requester) = std::str::from_utf8(body).ok()?.split_once(' ')?;
        let kind = [Self::Any, Self::Settled, Self::Chosen]
            .into_iter()
            .find(|kind| kind.name() == name)?;
        Some((kind, MemberId(u64::from_str_radix(requester, 16).ok()?)))
    }
}

/// Describes a database copy that a peer offers.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct DbCopy {
    /// The copy's ID on that peer.
    pub(crate) id: u64,
    /// The size in bytes.
    pub(crate) size: u64,
    /// The raft snapshot that the copy corresponds to.
    pub(crate) snapshot: Snapshot,
}

impl DbCopy {
    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(16 + self.snapshot.encoded_len());
        bytes.extend_from_slice(&self.id.to_le_bytes());
        bytes.extend_from_slice(&self.size.to_le_bytes());
        self.snapshot.encode(&mut bytes);
        bytes.into()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        if bytes.len() < 16 {
            return None;
        }
        let head = bytes.split_to(16);
        let word = |at: usize| Some(u64::from_le_bytes(*head[at..].first_chunk()?));
        Some(Self { id: word(0)?, size: word(8)?, snapshot: Snapshot::decode(bytes).ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_request_round_trips() {
        for kind in [CopyKind::Any, CopyKind::Settled, CopyKind::Chosen] {
            let member = MemberId(0xfe01);
            assert_eq!(CopyKind::decode(&kind.encode(member)), Some((kind, member)));
        }
        assert_eq!(CopyKind::decode(b"any"), None);
    }

    #[test]
    fn copy_response_round_trips() {
        let mut copy = DbCopy { id: 7, size: 1 << 40, snapshot: Snapshot::default() };
        copy.snapshot.metadata.index = 9;
        assert_eq!(DbCopy::decode(copy.encode()), Some(copy.clone()));
        for len in 0..16 {
            assert_eq!(DbCopy::decode(copy.encode().slice(..len)), None, "{len} bytes");
        }
    }
}
