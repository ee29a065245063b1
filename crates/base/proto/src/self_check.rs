//! The definitions that both sides of `Inspect.SelfCheck` share: its time limits, and the typed
//! forms of the texts in its response that a caller must distinguish.
//!
//! Invariant: a text never changes, because members and tools of different releases exchange it.

use std::fmt;
use std::time::Duration;

use crate::oxetcd::v1::Quotas;

const SECOND: Duration = Duration::from_secs(1);

impl Quotas {
    /// Raises each prefix's rate to its highest on any member. The limit applies to each member
    /// alone, so an idle member's rate would hide that a prefix is being delayed.
    pub fn take_highest_rates<'a>(&mut self, members: impl IntoIterator<Item = &'a Self>) {
        for other in members.into_iter().flat_map(|member| &member.prefixes) {
            for row in self.prefixes.iter_mut().filter(|row| row.prefix == other.prefix) {
                let rate = &mut row.recent_writes_per_second;
                *rate = other.recent_writes_per_second.max(*rate);
            }
        }
    }
}

/// The time limits of an examination. They tolerate any stall that raft tolerates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timeouts {
    /// A member's wait for one response of a peer.
    pub query: Duration,
    /// A member's wait for the comparison of its data with its peers'.
    pub comparison: Duration,
    /// A member's wait for a lookup, the handshakes and one request on a new connection.
    pub dial: Duration,
    /// The caller's wait for the self-check, in which the waits above overlap.
    pub self_check: Duration,
    /// The caller's wait for a linearizable read, which may span an election.
    pub read: Duration,
}

impl Timeouts {
    /// The limits for an election timeout, which may be untrusted, or zero if it is unknown.
    #[must_use]
    pub fn new(election: Duration) -> Self {
        // etcd's default and its maximum.
        let query = election.clamp(SECOND, 50 * SECOND);
        Self {
            query,
            comparison: query + SECOND,
            dial: query + 2 * SECOND,
            self_check: query + 4 * SECOND,
            read: 2 * query + 3 * SECOND,
        }
    }
}

/// `Reason.subject`: what an automatic decision is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subject {
    /// The member is out of service.
    Outage,
    /// NOSPACE is raised for lack of disk space.
    Alarm,
    /// The member holds an action back.
    Waiting,
    /// A background job has panicked, and the member has restarted it.
    Job,
}

impl Subject {
    /// The value of the field.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Outage => "outage",
            Self::Alarm => "alarm",
            Self::Waiting => "waiting",
            Self::Job => "job",
        }
    }

    /// `None` for a subject of a later release.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Outage, Self::Alarm, Self::Waiting, Self::Job]
            .into_iter()
            .find(|it| it.name() == name)
    }
}

/// The `Dial.error` of a URL at which the cluster with this ID responds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OtherCluster(pub u64);

impl OtherCluster {
    const PREFIX: &str = "another cluster responds, ";

    /// `None` for any other error.
    #[must_use]
    pub fn parse(error: &str) -> Option<Self> {
        u64::from_str_radix(error.strip_prefix(Self::PREFIX)?, 16).ok().map(Self)
    }
}

impl fmt::Display for OtherCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:x}", Self::PREFIX, self.0)
    }
}

/// The setting `auth-token` in the `Trial` of a member that uses JWTs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JwtSetting<'a> {
    /// The algorithm's name in RFC 7518, such as `ES256`.
    pub method: &'a str,
    /// False if the member has only the public key.
    pub can_sign: bool,
    /// Identifies the key without revealing it.
    pub fingerprint: &'a str,
    /// The tokens' lifetime, in Go's format.
    pub ttl: &'a str,
}

impl<'a> JwtSetting<'a> {
    /// `None` for another kind of token.
    #[must_use]
    pub fn parse(setting: &'a str) -> Option<Self> {
        let (method, rest) = setting.strip_prefix("jwt, ")?.split_once(" with ")?;
        let (restriction, rest) = rest.split_once("key ")?;
        let (fingerprint, ttl) = rest.split_once(", ttl ")?;
        Some(Self { method, can_sign: restriction.is_empty(), fingerprint, ttl })
    }
}

impl fmt::Display for JwtSetting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { method, can_sign, fingerprint, ttl } = *self;
        let restriction = if can_sign { "" } else { "verify-only " };
        write!(f, "jwt, {method} with {restriction}key {fingerprint}, ttl {ttl}")
    }
}

/// The common name of a CA that `etcdutl` makes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CaName<'a> {
    /// `client` or `peer`.
    pub side: &'a str,
    /// Grows with each rotation.
    pub generation: u32,
    /// Tells the CAs of different clusters apart.
    pub id: &'a str,
}

impl<'a> CaName<'a> {
    /// Parses a distinguished name in `Authorities`; `None` for any other CA.
    #[must_use]
    pub fn of_subject(subject: &'a str) -> Option<Self> {
        let (side, rest) = subject.strip_prefix("CN=oxetcd ")?.split_once(" CA ")?;
        let (generation, id) = rest.split_once(' ').unwrap_or((rest, ""));
        Some(Self { side, generation: generation.parse().ok()?, id })
    }
}

impl fmt::Display for CaName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "oxetcd {} CA {} {}", self.side, self.generation, self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_texts_round_trip() {
        use Subject::{Alarm, Job, Outage, Waiting};
        for (subject, name) in
            [(Outage, "outage"), (Alarm, "alarm"), (Waiting, "waiting"), (Job, "job")]
        {
            assert_eq!((subject.name(), Subject::parse(name)), (name, Some(subject)));
        }
        let cluster = OtherCluster(0xab);
        let text = "another cluster responds, ab";
        assert_eq!((&*cluster.to_string(), OtherCluster::parse(text)), (text, Some(cluster)));
        assert_eq!(OtherCluster::parse("another member responds, ab"), None);
        for (can_sign, text) in [
            (true, "jwt, ES256 with key 0a1b2c3d, ttl 5m0s"),
            (false, "jwt, ES256 with verify-only key 0a1b2c3d, ttl 5m0s"),
        ] {
            let jwt =
                JwtSetting { method: "ES256", can_sign, fingerprint: "0a1b2c3d", ttl: "5m0s" };
            assert_eq!((&*jwt.to_string(), JwtSetting::parse(text)), (text, Some(jwt)));
        }
        assert_eq!(JwtSetting::parse("simple with --auth-token-ttl=300"), None);
        let ca = CaName { side: "peer", generation: 2, id: "ab" };
        let text = "CN=oxetcd peer CA 2 ab";
        assert_eq!((&*format!("CN={ca}"), CaName::of_subject(text)), (text, Some(ca)));
    }
}
