//! The requesting side of a comparison: picks an index and collects the peers' votes on it.

use std::ops::Range;
use std::time::Duration;

use apply::{Digest, DigestLog, Digests};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use membership::Member;
use peer_api::{DigestRequest, DigestResponse, PeerError, ValueChunk, routes};
use proto::outage::Outage;
use types::Index;

use super::AgreementService;
use super::round::{Ballot, Contents, Round, Vote};

/// The most bytes of records that a member puts into one chunk of values.
pub(super) const CHUNK_BYTES_MAX: usize = 32 << 20;

/// What to compare, and how long to wait.
pub(super) struct Query {
    /// The mod revisions of the values to compare too, and the bytes after which the chunk ends.
    pub(super) values: Option<(Range<i64>, usize)>,
    /// An earlier index could show a state from before a known difference.
    pub(super) index_min: Index,
    pub(super) timeout: Duration,
    /// How long to wait for each further peer once a quorum agrees.
    pub(super) linger: Duration,
}

impl AgreementService {
    /// Compares at the applied index or, if more peers have that, at the last checkpoint. `None` if
    /// a snapshot or a compaction intervenes.
    pub(super) async fn compare(&self, query: &Query) -> Option<Round> {
        let index = self.state.view().index;
        let newest = self.compare_at(index, query).await;

        // A peer that lags, or is far ahead, may have only the checkpoint's digest.
        let checkpoint = DigestLog::checkpoint(index);
        let is_complete = |round: &Round| round.peers().all(|it| it.vote != Vote::OtherIndex);
        if newest.as_ref().is_some_and(is_complete) || checkpoint < query.index_min {
            return newest;
        }

        let earlier = self.compare_at(checkpoint, query).await;
        let peers_with_digest =
            |round: &Round| round.peers().filter(|it| matches!(it.vote, Vote::Holds(_))).count();
        [earlier, newest].into_iter().flatten().max_by_key(peers_with_digest)
    }

    async fn compare_at(&self, index: Index, query: &Query) -> Option<Round> {
        let Digests { data: digest, members } = self.digests.get(index)?;
        let chunk = match query.values.clone() {
            Some((written, bytes)) => {
                Some(self.hash_values(digest.revision, written, bytes).await?)
            }
            None => None,
        };
        let own = Contents { digest, values: chunk.map(|chunk| chunk.hash) };

        // This member's ballot comes first. A peer counts as unreachable until it is queried.
        let cluster = self.state.view().cluster.clone();
        let me = cluster.member(self.context.member_id())?;
        let peers: Vec<&Member> = cluster.members().filter(|peer| peer.id != me.id).collect();
        let mut ballots = vec![Ballot { vote: Vote::Holds(own), ..blank(me) }];
        ballots.extend(peers.iter().copied().map(blank));
        let mut round = Round { index, chunk, votes: fitness::Votes { own, ballots } };

        let request = &round.request();
        let mut pending = FuturesUnordered::new();
        for (at, peer) in (1..).zip(peers) {
            // An index means something else in another history.
            if self.context.fence().is_apart(peer.id) {
                continue;
            }

            // A connected peer counts as failed until its response arrives.
            let is_connected = self.peers.transport().active_since(peer.id).is_some();
            if is_connected {
                round.votes.ballots[at].vote = Vote::Failed;
            }
            // An empty member must not miss a restored one that raft has yet to connect to.
            if is_connected || (digest.is_empty() && self.has_outage(Outage::Unconfirmed)) {
                pending.push(async move { (at, self.request(peer, request, query.timeout).await) });
            }
        }

        // Once a quorum agrees, each remaining peer gets only `linger` to respond.
        while !pending.is_empty() {
            // For an empty member, a connected peer that is slow to respond may be a restored one.
            let must_wait = digest.is_empty() && round.peers().any(|it| it.vote == Vote::Failed);
            let is_decided = round.is_confirmed(&[]) && !must_wait;
            // A peer's first URL may use up a whole timeout.
            let limit = if is_decided { query.linger } else { 2 * query.timeout };
            let Ok(Some((at, response))) = self.context.timeout(limit, pending.next()).await else {
                break;
            };
            fill(&mut round.votes.ballots[at], response, members, chunk.is_some());
        }
        Some(round)
    }

    /// Sends a request to the first of a peer's URLs that responds.
    pub(super) async fn request(
        &self,
        peer: &Member,
        request: &DigestRequest,
        timeout: Duration,
    ) -> Option<Result<DigestResponse, PeerError>> {
        for url in &peer.peer_urls {
            match self.context.peer_client(timeout).query_url(routes::DIGEST, url, request).await {
                Err(PeerError::NoAnswer(_)) => {}
                // Another member may have taken over the URL.
                Ok(response) if response.member != peer.id.get() => {}
                response => return Some(response),
            }
        }
        None
    }

    /// Hashes the values that were live at `revision`, from the start of `written`.
    pub(super) async fn hash_values(
        &self,
        revision: i64,
        written: Range<i64>,
        bytes_max: usize,
    ) -> Option<ValueChunk> {
        let hashed = self.read(move |view| {
            let from = written.start;
            let mut hash = 0_u64;
            let add = &mut |_: &[u8], value| hash = hash.wrapping_add(value);
            let to = view.visit_value_hashes(revision, written, bytes_max, add)?;
            Ok(ValueChunk { from, to, hash })
        });
        hashed.await
    }
}

fn blank(member: &Member) -> Ballot {
    Ballot { id: member.id, is_voter: !member.is_learner, ..Ballot::default() }
}

/// Enters a peer's response. `members` is this member's digest of the membership, and `has_chunk`
/// is whether values were requested. Without a response, the ballot stays as it is.
fn fill(
    ballot: &mut Ballot,
    response: Option<Result<DigestResponse, PeerError>>,
    members: u64,
    has_chunk: bool,
) {
    ballot.vote = match response {
        Some(Ok(response)) if response.version == Digest::VERSION => {
            let DigestResponse { values, is_restored, is_unconfirmed, is_diverged, .. } = response;
            let digests = response.digests.map(Digests::from);
            let has_other_members = digests.is_some_and(|its| its.members != members);
            *ballot =
                Ballot { has_other_members, is_restored, is_unconfirmed, is_diverged, ..*ballot };

            // Without the requested values, the peer's contents cannot be compared with this
            // member's.
            match digests {
                Some(digests) if values.is_some() == has_chunk => {
                    Vote::Holds(Contents { digest: digests.data, values })
                }
                _ => Vote::OtherIndex,
            }
        }
        Some(Ok(_) | Err(PeerError::Refused { status: 404, .. })) => Vote::Unsupported,
        Some(Err(error)) if error.is_forbidden() => Vote::Refused,
        _ => return,
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_response_of_the_same_version_states_the_peers_contents() {
        let digest = Digest { revision: 7, ..Digest::default() };
        let response = |version, has_digests: bool, values| {
            let digests = has_digests.then(|| Digests { data: digest, members: 1 }.into());
            Some(Ok(DigestResponse { version, digests, values, ..DigestResponse::default() }))
        };
        let refusal = |status| Some(Err(PeerError::Refused { status, text: String::new() }));
        let holds = |values| Vote::Holds(Contents { digest, values });

        for (response, has_chunk, expected) in [
            (response(Digest::VERSION, true, None), false, holds(None)),
            (response(Digest::VERSION, true, Some(9)), true, holds(Some(9))),
            // The peer has compacted the values, or has not applied the index.
            (response(Digest::VERSION, true, None), true, Vote::OtherIndex),
            (response(Digest::VERSION, false, None), false, Vote::OtherIndex),
            // A later release, a faulty digest, and Go etcd.
            (response(Digest::VERSION + 1, true, None), false, Vote::Unsupported),
            (response(0, true, None), false, Vote::Unsupported),
            (refusal(404), false, Vote::Unsupported),
            (refusal(403), false, Vote::Refused),
            (refusal(500), false, Vote::Failed),
            (None, false, Vote::Failed),
        ] {
            let mut ballot = Ballot { vote: Vote::Failed, ..Ballot::default() };
            fill(&mut ballot, response.clone(), 1, has_chunk);
            assert_eq!(ballot.vote, expected, "{response:?}");
            assert!(!ballot.has_other_members);
        }
    }

    #[test]
    fn ballot_has_the_peers_outages_and_notes_another_member_list() {
        let digests = Some(Digests { data: Digest::default(), members: 2 }.into());
        let response = DigestResponse {
            version: Digest::VERSION,
            digests,
            is_restored: true,
            is_unconfirmed: true,
            is_diverged: true,
            ..DigestResponse::default()
        };

        let mut ballot = Ballot::default();
        fill(&mut ballot, Some(Ok(response)), 1, false);
        assert!(ballot.is_restored && ballot.is_unconfirmed && ballot.is_diverged);
        assert!(ballot.has_other_members);
    }
}
