//! Names a restore as the cause of a compaction. No operator has requested that compaction, so
//! Go's error alone suggests that data is lost.

use cli::failure::Failure;
use client::{Client, EtcdError, Safety};
use proto::oxetcd::v1::RevisionTimesRequest;

use crate::context::Context;

/// Whether a member has refused a request because its revision is compacted.
pub fn is_compacted(failure: &Failure) -> bool {
    failure.cause::<client::Error>().and_then(client::Error::known) == Some(EtcdError::Compacted)
}

/// The revision of the last compaction, if a restore or a forced start has made it. `None` also if
/// the member cannot tell, as Go's cannot.
pub async fn compact_revision(context: &Context, client: &Client) -> Option<i64> {
    let query = client.send(Safety::Read, &RevisionTimesRequest {});
    let response = Box::pin(context.timed(query)).await.ok()?;
    Some(response.bumped_compact_revision).filter(|revision| *revision > 0)
}

/// Prints a note if there is a [`compact_revision`].
pub async fn note_compaction(context: &Context, client: &Client) {
    if let Some(revision) = compact_revision(context, client).await {
        kv_cli::restored::print_note(revision);
    }
}
