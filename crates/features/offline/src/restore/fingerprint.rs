//! The digest of a database's logical state, from which a restore derives the new IDs.
//!
//! Invariant: it ignores whatever may differ between members that have applied the same writes, such
//! as the page layout and the progress of a compaction. Hosts with different releases must get equal
//! IDs, so what is hashed cannot change.

use backend::{Bucket, Committed, Fingerprint};
use data_dir::MemberDir;
use std::time::Duration;
use types::RecordKey;

use crate::database::Database;
use crate::error::Result;
use crate::live_keys::{FINGERPRINTS_MAX, LiveKeys};
use crate::progress::check_interrupt;

/// The buckets whose rows count, besides the keys and the leases.
const BUCKETS: [Bucket; 5] =
    [Bucket::Alarm, Bucket::Auth, Bucket::AuthRoles, Bucket::AuthUsers, Bucket::Cluster];

/// The digest of a staged and verified database, once its revision is raised by `bump` and its history
/// is compacted.
pub fn fingerprint(member: &MemberDir, bump: u64) -> Result<u64> {
    let database = Database::open(&member.database(), Duration::ZERO)?;
    let state = &database.state;

    let revision = mvcc::Store::revision_of(state)?.cast_unsigned().wrapping_add(bump);
    let mut digest = Fingerprint::EMPTY.number(revision).number(live_keys(state)?);

    for bucket in BUCKETS {
        digest = digest.number(rows(state, bucket, |id, row| id.bytes(row))?);
    }
    // A lease's row has its last checkpoint, which members store by their own settings.
    Ok(digest.number(rows(state, Bucket::Lease, |id, _| id)?).finish())
}

/// The digest of a bucket. `hash` gets the hash of each key, and its value.
fn rows(
    state: &Committed,
    bucket: Bucket,
    hash: fn(Fingerprint, &[u8]) -> Fingerprint,
) -> Result<u64> {
    if !state.pages().has_bucket(bucket.as_bytes()) {
        return Ok(0);
    }
    let rows = state.rows(bucket)?;
    Ok(Fingerprint::sum(rows.iter().map(|(key, row)| hash(Fingerprint::EMPTY.bytes(key), row))))
}

/// The digest of the newest record of each live key, with its value, revisions and lease.
fn live_keys(state: &Committed) -> Result<u64> {
    let replay = |keys: &mut LiveKeys<u64>| -> Result<()> {
        state.pages().scan(Bucket::Key.as_bytes(), |revision, record| {
            let key = mvcc::user_key(record).unwrap_or_default();
            let is_put = RecordKey::parse(revision).is_some_and(|it| !it.tombstone);
            keys.apply(key, is_put.then(|| Fingerprint::EMPTY.bytes(record).finish()));
            check_interrupt()
        })?;
        Ok(())
    };

    let mut keys = LiveKeys::new(FINGERPRINTS_MAX);
    replay(&mut keys)?;
    keys.fold(0, |sum: u64, hash| sum.wrapping_add(*hash), replay)
}
