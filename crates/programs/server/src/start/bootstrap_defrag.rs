//! `--bootstrap-defrag-threshold-megabytes`: a defragmentation before clients are served.
//!
//! The backup and the peer listeners must already run. On a nearly full disk, a defragmentation trims
//! the WAL, and first waits until the backup and the followers have its entries.

use node::Node;

/// Defragments the database if that frees at least `threshold` bytes. A failed attempt leaves the
/// database unchanged, so the start continues. A corrupt database fails the member, as at any time.
pub async fn run(node: &Node, threshold: u64) {
    let Some(state) = node.maintenance().find_free_pages().await else { return };
    let size = state.size();
    let in_use = state.size_in_use();
    // The state would keep the old file open.
    drop(state);

    if size.saturating_sub(in_use) < threshold {
        tracing::info!(
            "current-db-size-bytes" = size,
            "current-db-size-in-use-bytes" = in_use,
            "bootstrap-defrag-threshold-bytes" = threshold,
            "Skipping defragmentation"
        );
        return;
    }

    tracing::info!(
        "bootstrap-defrag-threshold-bytes" = threshold,
        "clients are served after a defragmentation, which follows any unfinished compaction"
    );
    if let Err(error) = node.maintenance().defragment().await {
        tracing::warn!(%error, "failed to defragment the database at bootstrap");
    }
}
