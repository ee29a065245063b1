//! Counts the votes of a digest round. `C` is what a member holds, which is only compared.

use types::MemberId;

/// How a member responded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Vote<C> {
    /// It has these contents at the round's index.
    Holds(C),
    /// It has no comparable digest: Go etcd, or another release.
    Unsupported,
    /// It does not recognize this member's certificate or address.
    Refused,
    /// It has not applied the index, or is too far beyond it.
    OtherIndex,
    /// It is connected to raft, but the request failed.
    Failed,
    /// It is not connected.
    #[default]
    Unreachable,
}

/// One member's part in a round. The flags are those of its response.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ballot<C> {
    /// The member that voted.
    pub id: MemberId,
    /// False for a learner, whose vote does not count.
    pub is_voter: bool,
    /// Its response.
    pub vote: Vote<C>,
    /// Its member list differs.
    pub has_other_members: bool,
    /// It has restored data that no quorum has confirmed.
    pub is_restored: bool,
    /// It is out of service as `unconfirmed`.
    pub is_unconfirmed: bool,
    /// It is out of service as `diverged`.
    pub is_diverged: bool,
}

/// The members that hold the same contents.
pub struct Group<C> {
    /// What they hold.
    pub contents: C,
    /// Voters and learners.
    pub members: Vec<Ballot<C>>,
}

impl<C> Group<C> {
    fn voters(&self) -> usize {
        self.members.iter().filter(|member| member.is_voter).count()
    }
}

/// A comparison of all members at one applied index.
#[derive(Debug)]
pub struct Votes<C> {
    /// What this member holds.
    pub own: C,
    /// One for each member, this member's first.
    pub ballots: Vec<Ballot<C>>,
}

impl<C: Copy + Eq> Votes<C> {
    /// The ballots of the other members.
    pub fn peers(&self) -> impl Iterator<Item = &Ballot<C>> {
        self.ballots.iter().skip(1)
    }

    /// The peers that hold other contents.
    pub fn differing(&self) -> impl Iterator<Item = &Ballot<C>> {
        self.peers().filter(|peer| matches!(peer.vote, Vote::Holds(its) if its != self.own))
    }

    /// The groups, this member's first.
    pub fn groups(&self) -> Vec<Group<C>> {
        let mut groups: Vec<Group<C>> = Vec::new();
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
    pub fn majority(&self) -> Option<Group<C>> {
        self.groups().into_iter().find(|group| group.voters() >= self.quorum())
    }

    /// The majority, if it takes this member out of service. One whose members are all diverged does
    /// not: if each member has another wrong value, the last one keeps serving.
    pub fn outvoted_by(&self) -> Option<Group<C>> {
        self.majority().filter(|group| {
            group.contents != self.own && group.members.iter().any(|member| !member.is_diverged)
        })
    }

    /// Whether all voters were compared, and no majority holds the same contents. Not if a voter is
    /// out of service for its data: the doubt is about that one then.
    #[must_use]
    pub(crate) fn is_split(&self) -> bool {
        let is_compared = |it: &Ballot<C>| {
            matches!(it.vote, Vote::Holds(_)) && !it.is_diverged && !it.is_unconfirmed
        };
        self.ballots.iter().filter(|it| it.is_voter).all(is_compared)
            && self.differing().next().is_some()
            && self.majority().is_none()
    }

    /// Whether a quorum holds this member's contents, has no digest, or has voted one of `excused`.
    pub fn is_confirmed(&self, excused: &[Vote<C>]) -> bool {
        let agreeing = [Vote::Holds(self.own), Vote::Unsupported];
        self.voters(|vote| agreeing.contains(&vote) || excused.contains(&vote)) >= self.quorum()
    }

    /// Whether a majority of all voters reports this member's contents, and not this member alone.
    pub(crate) fn is_majority_proven(&self) -> bool {
        let agrees = |vote| vote == Vote::Holds(self.own);
        self.voters(agrees) >= self.quorum()
            && self.peers().any(|it| it.is_voter && agrees(it.vote))
    }

    /// Whether no majority differs, whatever the voters with unknown contents hold.
    pub fn rules_out_majority(&self) -> bool {
        let unknown = self.voters(|vote| !matches!(vote, Vote::Holds(_) | Vote::Unsupported));
        // The first group is this member's.
        let largest = self.groups().iter().skip(1).map(Group::voters).max();
        largest.unwrap_or(0) + unknown < self.quorum()
    }

    fn voters(&self, counts: impl Fn(Vote<C>) -> bool) -> usize {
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
    fn round(members: &str) -> Votes<u8> {
        let ballot = |letter: u8| Ballot {
            is_voter: !letter.is_ascii_uppercase(),
            vote: match letter {
                b'?' => Vote::Unsupported,
                b'!' => Vote::Refused,
                b'-' => Vote::Unreachable,
                letter => Vote::Holds(letter.to_ascii_lowercase()),
            },
            ..Ballot::default()
        };
        Votes { own: b'a', ballots: members.bytes().map(ballot).collect() }
    }

    fn check(rule: impl Fn(&Votes<u8>) -> bool, holds: &str, fails: &str) {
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
    fn only_a_majority_with_a_second_member_ends_an_exclusion() {
        check(Votes::is_majority_proven, "aa aab aa- Aa aaabb", "a aA ab abc a?? ab? a!! aabb Aab");
    }

    #[test]
    fn silence_does_not_rule_out_a_majority() {
        check(Votes::rules_out_majority, "a ab aa- abc ab? aabb", "abb ab- a-- ab! A-");
    }

    #[test]
    fn only_voters_that_were_all_compared_are_split() {
        let fails = "a aa aB aab abb ab- ab? ab! abc-- aabb- Aa Ab";
        check(Votes::is_split, "ab abc aabb aabbc Aab abA", fails);

        let mut round = round("ab");
        round.ballots[1].is_diverged = true;
        assert!(!round.is_split());
        round.ballots[1].is_diverged = false;
        round.ballots[1].is_unconfirmed = true;
        assert!(!round.is_split());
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
