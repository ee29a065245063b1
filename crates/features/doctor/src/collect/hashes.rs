//! Gets comparable hashes from members that keep applying writes and compactions.

use futures_util::future::join_all;
use proto::etcdserverpb::HashKvResponse;

use super::{Probe, Refusal, RefusalKind};
use crate::{Facts, Hash, label};

/// A compaction during a round spoils it. Each round reads all databases.
const ROUNDS_MAX: usize = 3;

/// Adds the members' hashes at the newest revision that all voters have. Call it last, because it
/// loads the members.
pub async fn compare_hashes<P: Probe>(probes: &[P], facts: &mut Facts) {
    let probes = Vec::from_iter(probes.iter().filter(|probe| probe.found().is_ok()));
    if probes.len() < 2 {
        facts.hashes = Err("fewer than two members responded".to_owned());
        return;
    }

    let mut previous_revision = None;
    for _ in 0..ROUNDS_MAX {
        let revisions = join_all(Vec::from_iter(probes.iter().map(|it| voter_revision(*it)))).await;
        let revision = revisions.into_iter().flatten().min().unwrap_or(0);
        // The revision of a spoiled round comes up again only if nothing was written since.
        let is_idle = previous_revision == Some(revision);
        previous_revision = Some(revision);

        let results =
            join_all(Vec::from_iter(probes.iter().map(|it| hash(*it, revision, is_idle)))).await;
        let is_final = !is_spoiled(&results);

        // Each round stores its results, so that those of the last one remain if all are spoiled.
        let mut refusals = results.iter().filter_map(|result| result.as_ref().err());
        facts.hashes_need_root = refusals.any(|refusal| refusal.kind == RefusalKind::NeedsRoot);
        let hashes = probes.iter().zip(results).map(|(probe, result)| {
            let response = result.map_err(|refusal| refusal.reason);
            Hash { member: label(probe.info()), revision, response }
        });
        facts.hashes = Ok(hashes.collect());
        if is_final {
            return;
        }
    }
}

/// For the revision of a compaction, members return the hash of that compaction until they restart.
/// An idle cluster has no later revision, but a request for the newest one avoids this.
async fn hash(probe: &impl Probe, revision: i64, is_idle: bool) -> Result<HashKvResponse, Refusal> {
    if is_idle {
        let newest = probe.hash(0).await?;
        if newest.header.is_some_and(|header| header.revision == revision) {
            return Ok(newest);
        }
    }
    probe.hash(revision).await
}

/// `None` for a learner, which may lag by any amount.
async fn voter_revision(probe: &impl Probe) -> Option<i64> {
    let status = probe.status().await.ok().filter(|status| !status.is_learner)?;
    Some(status.header?.revision)
}

/// Whether a member had compacted more than another, or did not have the revision.
fn is_spoiled(results: &[Result<HashKvResponse, Refusal>]) -> bool {
    let compacted = || results.iter().flatten().map(|response| response.compact_revision);
    let lacks_revision = |it: &Refusal| it.kind == RefusalKind::NoRevision;
    compacted().min() != compacted().max()
        || results.iter().any(|result| result.as_ref().is_err_and(lacks_revision))
}
