//! A fresh comparison for `etcdctl doctor`.

use std::time::Duration;

use bytes::Bytes;
use peer_api::DigestRequest;
use proto::oxetcd::v1::{Agreement, DataGroup};
use proto::self_check::Timeouts;
use types::Index;

use super::AgreementService;
use super::compare::{CHUNK_BYTES_MAX, Query};
use super::round::{Ballot, Group, Round, Vote};
use super::sample::Subject;

impl AgreementService {
    /// Compares with the peers now. What is not known within two seconds is left out.
    pub async fn report(&self) -> Agreement {
        let mut report = Agreement {
            started_unix_ns: self.started.0,
            histories: self.context.fence().sides(self.context.now()),
            foreign_requests: self.foreign_requests(),
            ..Default::default()
        };
        match self.findings().resynced.clone() {
            Some(Ok(kept)) => report.kept_database = kept.display().to_string(),
            Some(Err(reason)) => report.resync_error = reason,
            None => {}
        }

        let filling = Box::pin(self.fill_report(&mut report));
        let _ = self.context.timeout(self.timeouts().comparison, filling).await;
        report
    }

    /// Compares the digests, and the values that differed last.
    pub(super) async fn compare_now(&self, timeout: Duration) -> Option<Round> {
        if self.findings().is_digest_faulty {
            return None;
        }
        let values = self.findings().suspect.clone().map(|written| (written, CHUNK_BYTES_MAX));
        // Before the first entry, all members are equal.
        self.compare(&Query { values, index_min: Index(1), timeout, linger: timeout }).await
    }

    fn timeouts(&self) -> Timeouts {
        Timeouts::new(self.context.settings().election)
    }

    async fn fill_report(&self, report: &mut Agreement) -> Option<()> {
        let round = self.compare_now(self.timeouts().query).await?;

        let peers = |is_listed: fn(&Ballot) -> bool| {
            round.peers().filter(|peer| is_listed(peer)).map(|peer| peer.id.get()).collect()
        };
        report.index = round.index.get();
        report.unsupported_peers = peers(|peer| peer.vote == Vote::Unsupported);
        report.refusing_peers = peers(|peer| peer.vote == Vote::Refused);
        report.other_membership = peers(|peer| peer.has_other_members);

        let groups = round.groups();
        for Group { contents, members } in &groups {
            let differences = round.own.differences(contents);
            report.groups.push(DataGroup {
                members: members.iter().map(|member| member.id.get()).collect(),
                revision: contents.digest.revision,
                keys: contents.digest.key_count,
                differences: differences.into_iter().map(String::from).collect(),
            });
        }

        // The first group is this member's. The sample compares it with the second.
        report.differing_keys = self.differing_keys(&round, groups.get(1)?).await?;
        Some(())
    }

    async fn differing_keys(&self, round: &Round, other: &Group) -> Option<Vec<Bytes>> {
        let has_same_keys = round.own.digest.keys == other.contents.digest.keys;
        let values = if has_same_keys { round.chunk } else { None };
        let subject = Subject { revision: round.own.digest.revision, values };
        let buckets = self.read(move |view| subject.sums(view)).await?;

        let peer = self.state.view().cluster.member(other.members[0].id)?.clone();
        let request = DigestRequest { values, buckets, ..round.request() };
        let response = self.request(&peer, &request, self.timeouts().comparison).await?;
        let sample = response.ok()?.sample?;
        self.read(move |view| subject.differing_keys(view, sample)).await
    }
}
