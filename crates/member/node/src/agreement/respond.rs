//! The responding side of a comparison. It never sends a request of its own.

use apply::Digest;
use peer_api::{DigestRequest, DigestResponse, ValueChunk};
use proto::outage::Outage;
use types::Index;

use super::AgreementService;
use super::compare::CHUNK_BYTES_MAX;
use super::sample::Subject;

/// How many heartbeat intervals a member waits to apply the requested index.
const APPLY_TICKS: u32 = 2;
/// The most bytes to read for a peer's chunk. It is larger here while a compaction is unfinished.
const READ_BYTES_MAX: usize = 8 * CHUNK_BYTES_MAX;

impl AgreementService {
    /// Serves `POST /members/digest`.
    pub(crate) async fn respond(&self, request: DigestRequest) -> DigestResponse {
        let version = if self.findings().is_digest_faulty { 0 } else { Digest::VERSION };
        let member = self.context.member_id().get();
        let mut response = DigestResponse { version, member, ..DigestResponse::default() };
        if request.version != version {
            return response;
        }

        let index = Index(request.index);
        let wait = APPLY_TICKS * self.context.settings().tick;
        // Without a leader, the wait would only delay the start of the others.
        if self.state.has_leader() {
            let _ = self.context.timeout(wait, self.state.wait_applied(index)).await;
        }

        response.is_restored =
            !self.state.view().digest().is_empty() && self.admission().is_restored();
        response.is_unconfirmed = self.has_outage(Outage::Unconfirmed);
        response.is_diverged = self.has_outage(Outage::Diverged);

        let Some(digests) = self.digests.get(index) else { return response };
        response.digests = Some(digests.into());

        let revision = digests.data.revision;
        if !request.buckets.is_empty() {
            let subject = Subject { revision, values: request.values };
            response.sample = self.read(move |view| subject.sample(view, &request.buckets)).await;
        } else if let Some(chunk) = request.values {
            response.values = self.hash_chunk(revision, chunk).await;
        }
        response
    }

    /// Hashes a peer's chunk. If it differs, this member's next round compares it with all peers.
    async fn hash_chunk(&self, revision: i64, its: ValueChunk) -> Option<u64> {
        let own = self.hash_values(revision, its.from..its.to, READ_BYTES_MAX).await;
        let own = own.filter(|own| own.to == its.to)?;
        if own != its {
            let mut findings = self.findings();
            findings.suspect = Some(its.from..its.to);
            findings.is_suspect_new = true;
        }
        Some(own.hash)
    }
}
