//! What a member needs of the network to the others. Traits, so that tests and the simulator can
//! put theirs in the place of sockets.
//!
//! [`Network`] asks single questions, also of members of a cluster that this one is not in yet;
//! [`Peers`] sends what raft wants sent. Sending never waits: what cannot be sent is lost, which
//! raft allows, and comes back as [`Incoming::Unreachable`].

use std::collections::BTreeMap;
use std::future::Future;
use std::io::Read;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use proto::raftpb::Message;
use proto::version::Version;
use types::{ClusterId, Index, MemberId, Term};

/// The way to the other members.
pub trait Network: Send + Sync {
    /// Asks whoever is at a URL.
    fn ask(&self, question: Question) -> Asking;

    /// Turns `host:port` into `address:port`.
    fn resolve(&self, host: &str) -> Resolving;

    /// Becomes a member: from now on others reach it.
    fn enter(&self, identity: &Identity) -> Arc<dyn Peers>;
}

/// An answer to come; the error is for people.
pub type Asking = Pin<Box<dyn Future<Output = Result<Answer, String>> + Send>>;

/// An address to come; the error is for people.
pub type Resolving = Pin<Box<dyn Future<Output = Result<String, String>> + Send>>;

/// A question to one of the endpoints that each member has for the others (spec/peer.md 5.7).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Question {
    /// The peer URL.
    pub url: String,
    /// How it is asked.
    pub method: Method,
    /// The endpoint.
    pub path: String,
    /// `X-Etcd-Cluster-ID`.
    pub cluster: Option<ClusterId>,
    /// `Authorization`.
    pub token: Option<String>,
    /// `Content-Type`, and what it is of.
    pub body: Option<(&'static str, Bytes)>,
    /// How long the answer may take.
    pub timeout: Duration,
}

/// Reading or acting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    /// Changes nothing.
    Get,
    /// May.
    Post,
}

/// What came back.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// `X-Etcd-Cluster-ID`.
    pub cluster: Option<ClusterId>,
    /// `X-Oxetcd-Probation`: whoever answers votes for nobody yet.
    pub is_on_probation: bool,
    /// `X-Oxetcd-Log`: how far whoever answers has come, while it has no leader.
    pub reach: Option<Reach>,
    /// `X-Oxetcd-Members`: how recent the members are that whoever answers names.
    pub recency: Option<Recency>,
    /// `Content-Type`.
    pub content_type: Option<&'static str>,
    /// The whole body.
    pub body: Bytes,
}

/// How far a member has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Reach {
    /// Its term.
    pub term: Term,
    /// The term and the index of the last entry of its log, in the order in which logs are compared.
    pub last: (Term, Index),
}

impl Reach {
    /// As far as the one in everything, and as far as the other.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self { term: self.term.max(other.term), last: self.last.max(other.last) }
    }

    /// Reads what [`Display`](std::fmt::Display) writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let numbers: Option<Vec<u64>> = text.split(' ').map(|part| part.parse().ok()).collect();
        let [term, last, index] = numbers?.try_into().ok()?;
        Some(Self { term: Term(term), last: (Term(last), Index(index)) })
    }
}

impl std::fmt::Display for Reach {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { term, last: (last, index) } = self;
        write!(f, "{} {} {}", term.0, last.0, index.0)
    }
}

/// How recent a member's list of members is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recency {
    /// The list is as of this entry.
    pub applied: Index,
    /// No later entry of its log than this one, or than the applied one, changes the members.
    pub changed: Index,
}

impl Recency {
    /// Reads what [`Display`](std::fmt::Display) writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (applied, changed) = text.split_once(' ')?;
        Some(Self { applied: Index(applied.parse().ok()?), changed: Index(changed.parse().ok()?) })
    }
}

impl std::fmt::Display for Recency {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.applied.0, self.changed.0)
    }
}

/// Who a member is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Itself.
    pub member: MemberId,
    /// Members that were removed for good.
    pub removed: Vec<MemberId>,
    /// The version that it speaks for.
    pub level: Version,
}

/// Members and their peer URLs.
pub type Contacts = BTreeMap<MemberId, Vec<String>>;

/// Other members as this one reaches them.
pub trait Peers: Send + Sync {
    /// Sends messages, each to whom it names; those to strangers are dropped.
    fn send(&self, messages: Vec<Message>);

    /// Sends a message with a database behind it. How that ended always comes back as
    /// [`Incoming::SnapshotSent`].
    fn send_snapshot(&self, message: Message, database: Database);

    /// There is a member at these URLs.
    fn add_peer(&self, id: MemberId, urls: &[String]);

    /// The member is at other URLs.
    fn update_peer(&self, id: MemberId, urls: &[String]);

    /// The member is none any more.
    fn remove_peer(&self, id: MemberId);

    /// Since when the member is connected; `None` while it is not.
    fn active_since(&self, id: MemberId) -> Option<Monotonic>;

    /// All who can be sent to: the peers, and strangers who have called and said where they are.
    fn contacts(&self) -> Contacts;

    /// The member speaks for another version now.
    fn set_level(&self, level: Version);

    /// Ends all connections.
    fn stop(&self);
}

/// A database to be sent.
pub struct Database {
    /// How many bytes there are.
    pub size: u64,
    /// The bytes.
    pub content: Box<dyn Read + Send>,
}

/// What comes from the network.
#[derive(Debug)]
pub enum Incoming {
    /// A message of another member.
    Message(Box<Message>),
    /// A message whose snapshot's database is on the disk, under its name.
    Snapshot(Box<Message>),
    /// The last messages to this member did not get through.
    Unreachable(MemberId),
    /// A snapshot was sent.
    SnapshotSent {
        /// To whom.
        to: MemberId,
        /// It got there.
        arrived: bool,
    },
    /// Another member says that this one was removed from the cluster.
    Removed,
}

/// The network of a member that is alone.
pub struct Alone;

impl Network for Alone {
    fn ask(&self, question: Question) -> Asking {
        Box::pin(async move { Err(format!("nobody is at {}", question.url)) })
    }

    fn resolve(&self, host: &str) -> Resolving {
        let host = host.to_owned();
        Box::pin(async move { Ok(host) })
    }

    fn enter(&self, _: &Identity) -> Arc<dyn Peers> {
        Arc::new(Self)
    }
}

impl Peers for Alone {
    fn send(&self, _: Vec<Message>) {}
    fn send_snapshot(&self, _: Message, _: Database) {}
    fn add_peer(&self, _: MemberId, _: &[String]) {}
    fn update_peer(&self, _: MemberId, _: &[String]) {}
    fn remove_peer(&self, _: MemberId) {}
    fn active_since(&self, _: MemberId) -> Option<Monotonic> {
        None
    }
    fn contacts(&self) -> Contacts {
        Contacts::new()
    }
    fn set_level(&self, _: Version) {}
    fn stop(&self) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn how_recent_members_are_is_read_as_it_is_written() {
        let recency = Recency { applied: Index(7), changed: Index(9) };
        assert_eq!(recency.to_string(), "7 9");
        assert_eq!(Recency::parse("7 9"), Some(recency));
        for wrong in ["", "7", "7 9 1", "7 x", "-7 9"] {
            assert_eq!(Recency::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn how_far_a_member_has_come_is_read_as_it_is_written() {
        let reach = Reach { term: Term(7), last: (Term(5), Index(900)) };
        assert_eq!(reach.to_string(), "7 5 900");
        assert_eq!(Reach::parse("7 5 900"), Some(reach));
        for wrong in ["", "7", "7 5", "7 5 900 1", "7 5 x", "7  5 900", "-7 5 900"] {
            assert_eq!(Reach::parse(wrong), None, "{wrong}");
        }
    }
}
