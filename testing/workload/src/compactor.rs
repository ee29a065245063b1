//! The client that compacts, and compares the members' hashes after each compaction.

use crate::api::Api;
use crate::session::Session;
use checker::{Call, Hash, Member, Outcome};
use env::Rng as _;
use proto::etcdserverpb::{CompactionRequest, PutRequest};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// A compaction stays at most this many revisions below the recorded revision.
const KEPT_MAX: u64 = 300;

/// How long to wait for a member to apply a compaction.
const COMPACT_TIMEOUT: Duration = Duration::from_secs(5);

const DIAL_TIMEOUT: Duration = Duration::from_millis(500);

/// The revisions at which the workload compacts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompactionPoint {
    /// At any revision.
    Anywhere,
    /// Only at revisions of puts. etcd before 3.5.16 loses a delete event at the compact revision,
    /// although watches may start there.
    AtPuts,
}

/// Compacts until the workload stops.
pub async fn run(mut session: Session, pause: Duration, point: CompactionPoint) {
    let (mut compacted, mut put) = (0, 0);
    for round in 0_u64.. {
        let shared = session.shared.clone();
        shared.pause(pause).await;
        // Recorded revisions never need to be read again, so they can be compacted.
        let recorded = shared.recorded.load(Ordering::Acquire);
        let revision = match point {
            CompactionPoint::Anywhere => recorded - session.rng.below(KEPT_MAX) as i64,
            CompactionPoint::AtPuts => put,
        };
        if point == CompactionPoint::AtPuts
            && let Some(made) = put_once(&mut session, round).await
        {
            put = made;
        }
        if revision <= compacted || revision > recorded {
            if shared.is_stopped() {
                return;
            }
            continue;
        }
        let physical = session.rng.below(2) == 0;
        let call = Call::Compact(CompactionRequest { revision, physical });
        let Some(outcome) = session.call(call).await else { return };
        if !matches!(outcome, Outcome::Done { .. }) {
            continue;
        }
        compacted = revision;
        collect_hashes(&mut session, compacted).await;
    }
}

/// Puts the compactor's own key. Returns the revision.
async fn put_once(session: &mut Session, round: u64) -> Option<i64> {
    let value = format!("compactor:{round}").into();
    let put = PutRequest { key: "compactor".into(), value, ..PutRequest::default() };
    match session.call(Call::Put(put)).await? {
        Outcome::Done { header, .. } => Some(header.revision),
        _ => None,
    }
}

/// Fetches each member's hash at the newest revision seen, once that member has compacted.
/// Unresponsive members are skipped.
async fn collect_hashes(session: &mut Session, compacted: i64) {
    let revision = session.shared.newest.load(Ordering::Relaxed);
    let members = session.shared.members();
    let mut hashes = Vec::new();
    for (member, endpoint) in &members {
        let Ok(api) = session.shared.connect(endpoint, DIAL_TIMEOUT).await else { continue };
        if let Some(hash) = hash(*member, &api, revision, compacted, COMPACT_TIMEOUT).await {
            hashes.push(hash);
        }
    }
    session.shared.record(|record| {
        record.compared += u64::from(hashes.len() == members.len());
        record.hashes.extend(hashes);
    });
}

/// A member's hash at `revision`, once it has compacted up to `compacted`. `None` after `timeout`.
pub async fn hash(
    member: Member,
    api: &Api,
    revision: i64,
    compacted: i64,
    timeout: Duration,
) -> Option<Hash> {
    let start = Instant::now();
    while start.elapsed() < timeout {
        let response = tokio::time::timeout(timeout, api.hash_kv(revision)).await.ok()?;
        if let Ok(response) = response
            && response.compact_revision >= compacted
        {
            let (hash, compact_revision) = (response.hash, response.compact_revision);
            return Some(Hash { member, revision, compact_revision, hash });
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    None
}
