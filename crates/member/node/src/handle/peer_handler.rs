//! Serves each row of the table of peer routes with the member's services.

use apply::View;
use auth::Identity;
use membership::Member;
use mvcc::KvHash;
use peer_api::*;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::ResponseHeader;
use proto::leasepb::LeaseInternalResponse;
use proto::outage::Outage;
use proto::oxetcd::v1::History;
use types::{LeaseId, MemberId, Term};

use super::Node;
use crate::leases::Requester;

impl Node {
    /// Replaces the error with "not primary" while this member is out of service with disputed
    /// data. It may lack a lease that the follower has, so the follower must retry with the next
    /// leader.
    fn unless_diverged(&self, error: LeaseError) -> LeaseError {
        let hands_over = self.agreement().is_disputed() && self.outages().current().is_some();
        if hands_over { LeaseError::NotPrimary } else { error }
    }

    /// Disputed data reaches a peer only by an operator's choice.
    fn check_undisputed(&self) -> Result<(), Refusal> {
        if self.agreement().is_disputed() {
            return Err(Refusal::new(503, "its data differs from its peers'"));
        }
        Ok(())
    }

    async fn promote_for_peer(&self, request: &Promotion) -> Result<Vec<Member>, Status> {
        if self.view().auth.is_enabled() {
            let identity = match &request.token {
                Some(token) => self.tokens().identify(token).await.map_err(EtcdError::from)?,
                None => Identity::default(),
            };
            self.view().auth.check_admin(&identity).map_err(EtcdError::from)?;
        }
        self.cluster().promote_as_leader(request.id).await
    }
}

impl Handler for Node {
    async fn members(&self, _: NoBody) -> Result<MemberList, Refusal> {
        let members = self.view().cluster.members().cloned().collect();
        Ok(MemberList { cluster: self.0.context.cluster_id(), members })
    }

    async fn promote(&self, request: Promotion) -> Result<MemberList, Refusal> {
        let members = self.promote_for_peer(&request).await.map_err(|error| {
            tracing::warn!("member-id" = %request.id, %error, "failed to promote a member");
            Refusal::of_promotion(&error)
        })?;
        Ok(MemberList { cluster: self.0.context.cluster_id(), members })
    }

    async fn hash_kv(&self, request: HashRequest) -> Result<PeerHash, Refusal> {
        let refuse = |error: Status| Refusal::new(400, &error.message);
        // A member of the majority would fail its initial corruption check, and exit.
        if self.outages().all().any(|it| it.is_other_history() || it == Outage::Diverged) {
            return Err(refuse(Outage::Diverged.into()));
        }

        let revision = self.view().read.revision();
        let KvHash { hash, compact_revision, revision: hash_revision } =
            self.hash_checks().hash_at(request.0).await.map_err(refuse)?;
        Ok(PeerHash { revision, hash, compact_revision, hash_revision })
    }

    async fn versions(&self, _: NoBody) -> Result<PeerVersions, Refusal> {
        let cluster = self.view().cluster.version();
        Ok(PeerVersions {
            server: self.cluster().advertised_version().to_string(),
            cluster: cluster.map_or_else(|| "not_decided".to_owned(), |known| known.to_string()),
            storage: self.cluster().storage_version(),
        })
    }

    async fn downgrade(&self, _: NoBody) -> Result<Downgrade, Refusal> {
        self.linearize().await.map_err(|error| {
            Refusal::new(500, format!("failed linearized read: {}", error.message))
        })?;
        Ok(Downgrade { is_enabled: self.view().cluster.downgrade().is_enabled })
    }

    async fn renew_lease(
        &self,
        RenewalRequest { id, .. }: RenewalRequest,
    ) -> Result<RenewalResponse, Refusal> {
        // The follower has checked its client's permissions.
        let check = |_: &View| Ok(());
        let renewed = self.leases().renew_as_leader(LeaseId(id), Requester::Member, &check);

        let context = &self.0.context;
        let error = match context.timeout(context.settings().request_timeout, renewed).await {
            Ok(Ok(ttl)) => return Ok(RenewalResponse { id, ttl, is_confirmed_by_follower: false }),
            Ok(Err(error)) => self.unless_diverged(error),
            Err(_) => LeaseError::Status(EtcdError::Timeout.into()),
        };
        Err(Refusal::of_lease(error, 400))
    }

    async fn lease_time_to_live(
        &self,
        TimeToLiveRequest { request, follower, term }: TimeToLiveRequest,
    ) -> Result<LeaseInternalResponse, Refusal> {
        let request = request.ok_or_else(Refusal::malformed)?;
        let found =
            self.leases().time_to_live_for_follower(&request, MemberId(follower), Term(term)).await;
        let mut found = found.map_err(|it| Refusal::of_lease(self.unless_diverged(it), 500))?;
        found.header = Some(ResponseHeader::default());
        Ok(LeaseInternalResponse { lease_time_to_live_response: Some(found) })
    }

    async fn begin_copy(&self, request: CopyRequest) -> Result<DbCopy, Refusal> {
        if request.kind != CopyKind::Chosen {
            self.check_undisputed()?;
        }
        let copy = self.0.repair.begin_copy(request.kind, request.requester).await;
        copy.map_err(|error| Refusal::of_repair(error, "copy"))
    }

    async fn read_chunk(&self, request: ChunkRequest) -> Result<Chunk, Refusal> {
        let chunk = self.0.repair.read_chunk(request.copy, request.offset).await;
        chunk.map(Chunk).map_err(|error| Refusal::of_repair(error, "copy"))
    }

    async fn committed_entry(&self, request: EntryRequest) -> Result<CommittedEntry, Refusal> {
        self.check_undisputed()?;
        let entry = self.0.repair.committed_entry(request.0).await;
        entry.map(CommittedEntry).map_err(|error| Refusal::of_repair(error, "entry"))
    }

    async fn deadlines(&self, request: DeadlinesRequest) -> Result<DeadlinesResponse, Refusal> {
        Ok(self.leases().hand_over_deadlines(request).await)
    }

    async fn history(&self, request: History) -> Result<History, Refusal> {
        Ok(self.agreement().exchange_history(request))
    }

    async fn digest(&self, request: DigestRequest) -> Result<DigestResponse, Refusal> {
        Ok(self.agreement().respond(request).await)
    }

    async fn status(&self, request: fitness::StatusRequest) -> Result<fitness::Status, Refusal> {
        if request.prompts_poll {
            self.0.context.signals().request(|it| it.is_prompted = true);
        }
        let learners_max = Some(self.0.context.settings().learners_max as u64);
        Ok(fitness::Status { learners_max, ..self.0.decisions.status() })
    }

    async fn join_report(&self, _: NoBody) -> Result<(), Refusal> {
        Err(Refusal::no_route())
    }
}
