//! `check v2store`: finds the v2 data that stops an upgrade to Go etcd 3.6. Other commands use the
//! same search for their warnings.

use cli::{Arguments, Spec, flags, write_out};
use data_dir::MemberDir;
use offline::error::{Result, failure};
use offline::raft_log::{RaftLog, Subject};

use crate::flags::{DATA_DIR, WAL_DIR, member_dir, path_flag};

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "v2store",
        summary: "Checks that a member has no v2 data",
        flags: flags![DATA_DIR, WAL_DIR],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let member = member_dir(arguments)?;
    let wal = path_flag(arguments, WAL_DIR).unwrap_or_else(|| member.wal());
    let log = RaftLog::read(&member.snap(), &wal)?;
    let is_in_wal = has_entry(&log, &[Subject::V2Write, Subject::V2Other])?;
    match (log.store.has_custom_content(), is_in_wal) {
        (true, true) => Err(failure("detected custom v2 content in both v2store and WAL records")),
        (true, false) => Err(failure("detected custom content in v2store")),
        (false, true) => Err(failure("detected custom v2 content in WAL records")),
        (false, false) => {
            if log.store.has_data() {
                tracing::warn!("the v2 store has hidden keys, which Go etcd 3.6 drops unnoticed");
            }
            write_out(b"No custom content found in both v2store and WAL records.\n")
        }
    }
}

/// Logs `warning` if the member has v2 data, or v2 writes in its WAL. The calling command does not
/// depend on those files, so a failure to read them is only logged too.
pub fn warn_of_data(member: &MemberDir, warning: &str) {
    let found = RaftLog::read(&member.snap(), &member.wal())
        .and_then(|log| Ok(log.store.has_data() || has_entry(&log, &[Subject::V2Write])?));
    let path = member.0.display();
    match found {
        Ok(false) => {}
        Ok(true) => tracing::warn!(%path, "{warning}"),
        Err(problem) => tracing::warn!(%path, error = problem.message(), "cannot look for v2 data"),
    }
}

fn has_entry(log: &RaftLog, subjects: &[Subject]) -> Result<bool> {
    for entry in &log.wal.entries {
        if subjects.contains(&Subject::of(entry)?) {
            return Ok(true);
        }
    }
    Ok(false)
}
