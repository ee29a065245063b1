//! The note with which `etcdctl` and `etcdutl` explain the compaction of a restore.

use cli::errln;

/// Prints the note to standard error. It precedes any error, because scripts compare the last line.
pub fn print_note(revision: i64) {
    errln!(
        "Note: a restore or --force-new-cluster has raised the revision to {revision}, and compacted \
         the history before it. `etcdutl get --rev` reads older revisions from the restore's source, \
         or from the forced member's member/db.replaced-* file."
    );
}
