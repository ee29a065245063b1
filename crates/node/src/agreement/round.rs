//! The result of one comparison, and the counting of its votes. No I/O.

use apply::Digest;
use types::{Index, MemberId};

use crate::peer_api::{DigestRequest, ValueChunk};

/// What a member holds at the round's index.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Contents {
    pub(super) digest: Digest,
    /// The hash of the round's chunk of values, if it has one.
    pub(super) values: Option<u64>,
}

impl Contents {
    /// The names of the parts that differ.
    pub(super) fn differences(&self, other: &Self) -> Vec<&'static str> {
        let (own, its) = (self.digest, other.digest);
        let has_same_keys = (own.keys, own.key_count) == (its.keys, its.key_count);
        let parts = [
            ("revision", own.revision != its.revision),
            ("keys", !has_same_keys),
            ("values", has_same_keys && self.values != other.values),
            ("leases", own.leases != its.leases),
            ("auth", own.auth != its.auth),
        ];
        parts.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect()
    }
}

/// How a member responded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Vote {
    Holds(Contents),
    /// It has no comparable digest: Go etcd, or another release.
    Unsupported,
    /// It does not recognize this member's certificate or address.
    Refused,
    /// It has not applied the index, or is too far beyond it.
    OtherIndex,
    /// It is connected to raft, but the request failed.
    Failed,
    #[default]
    Unreachable,
}

/// One member's part in a round. The flags are those of its response.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ballot {
    pub(super) id: MemberId,
    pub(super) is_voter: bool,
    pub(super) vote: Vote,
    pub(super) has_other_members: bool,
    pub(super) is_restored: bool,
    pub(super) is_unconfirmed: bool,
    pub(super) is_diverged: bool,
}

/// The members that hold the same contents.
pub(super) struct Group {
    pub(super) contents: Contents,
    pub(super) members: Vec<Ballot>,
}

impl Group {
    fn voters(&self) -> usize {
        self.members.iter().filter(|member| member.is_voter).count()
    }
}

/// A comparison of all members at one applied index.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) index: Index,
    pub(super) own: Contents,
    pub(super) chunk: Option<ValueChunk>,
    /// One for each member, this member's first.
    pub(super) ballots: Vec<Ballot>,
}

impl Round {
    pub(super) const fn request(&self) -> DigestRequest {
        let (index, values) = (self.index.0, self.chunk);
        DigestRequest { version: Digest::VERSION, index, values, buckets: Vec::new() }
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = &Ballot> {
        self.ballots.iter().skip(1)
    }

    /// The peers that hold other contents.
    pub(super) fn differing(&self) -> impl Iterator<Item = &Ballot> {
        self.peers().filter(|peer| matches!(peer.vote, Vote::Holds(its) if its != self.own))
    }

    /// The groups, this member's first.
    pub(super) fn groups(&self) -> Vec<Group> {
        let mut groups: Vec<Group> = Vec::new();
        for ballot in &self.ballots {
            let Vote::Holds(contents) = ballot.vote else { continue };
            match groups.iter_mut().find(|group| group.contents == contents) {
                Some(group) => group.members.push(*ballot),
                None => groups.push(Group { contents, members: vec![*ballot] }),
            }
        }
        groups
    }

    /// The group that has a majority of the voters.
    pub(super) fn majority(&self) -> Option<Group> {
        self.groups().into_iter().find(|group| group.voters() >= self.quorum())
    }

    /// The majority, if it takes this member out of service. One whose members are all diverged does
    /// not: if each member has another wrong value, the last one keeps serving.
    pub(super) fn outvoted_by(&self) -> Option<Group> {
        self.majority().filter(|group| {
            group.contents != self.own && group.members.iter().any(|member| !member.is_diverged)
        })
    }

    /// Whether a quorum holds this member's contents, has no digest, or has voted one of `excused`.
    pub(super) fn is_confirmed(&self, excused: &[Vote]) -> bool {
        let agreeing = [Vote::Holds(self.own), Vote::Unsupported];
        self.voters(|vote| agreeing.contains(&vote) || excused.contains(&vote)) >= self.quorum()
    }

    /// Whether no majority differs, whatever the voters with unknown contents hold.
    pub(super) fn rules_out_majority(&self) -> bool {
        let unknown = self.voters(|vote| !matches!(vote, Vote::Holds(_) | Vote::Unsupported));
        let largest = self.groups().iter().skip(1).map(Group::voters).max();
        largest.unwrap_or(0) + unknown < self.quorum()
    }

    fn voters(&self, counts: impl Fn(Vote) -> bool) -> usize {
        self.ballots.iter().filter(|ballot| ballot.is_voter && counts(ballot.vote)).count()
    }

    fn quorum(&self) -> usize {
        self.voters(|_| true) / 2 + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter stands for a voter's contents, and a capital for a learner's. `?` is a Go member,
    /// `!` refuses, and `-` is down.
    fn round(members: &str) -> Round {
        let contents = |letter: u8| Contents {
            values: Some(letter.to_ascii_lowercase().into()),
            ..Contents::default()
        };
        let ballot = |letter: u8| Ballot {
            is_voter: !letter.is_ascii_uppercase(),
            vote: match letter {
                b'?' => Vote::Unsupported,
                b'!' => Vote::Refused,
                b'-' => Vote::Unreachable,
                letter => Vote::Holds(contents(letter)),
            },
            ..Ballot::default()
        };
        let (own, ballots) = (contents(b'a'), members.bytes().map(ballot).collect());
        Round { index: Index(1), own, chunk: None, ballots }
    }

    fn check(rule: impl Fn(&Round) -> bool, holds: &str, fails: &str) {
        holds.split(' ').for_each(|members| assert!(rule(&round(members)), "{members}"));
        fails.split(' ').for_each(|members| assert!(!rule(&round(members)), "{members}"));
    }

    #[test]
    fn only_an_equal_majority_of_voters_excludes() {
        let fails = "a ab aab abc ab- ab? a?? ab! abB aabb abb-- abbcc";
        check(|round| round.outvoted_by().is_some(), "abb Ab abbb aabbb abbb?", fails);
    }

    #[test]
    fn members_without_a_digest_count_for_admission() {
        let fails = "ab a-- abc a!! aA-- Aa-- aabb";
        check(|round| round.is_confirmed(&[]), "a aa aa- aab a?- ab? Aa", fails);
    }

    #[test]
    fn silence_does_not_end_an_exclusion() {
        check(Round::rules_out_majority, "a ab aa- abc ab? aabb", "abb ab- a-- ab! A-");
    }

    #[test]
    fn the_last_member_in_service_stays() {
        let mut round = round("abb");
        round.ballots[1].is_diverged = true;
        assert!(round.outvoted_by().is_some());
        round.ballots[2].is_diverged = true;
        assert!(round.outvoted_by().is_none());
    }
}
