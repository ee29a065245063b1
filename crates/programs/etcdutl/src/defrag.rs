//! `defrag`: runs the server's defragmentation on the database of a stopped member.

use backend::{Committer, DefragProgress};
use cli::{Arguments, Spec, flags, human_size};
use data_dir::MemberDir;
use env::RealDisk;
use offline::error::{Result, failure};
use offline::lock;
use offline::member_dir::OfflineMember as _;
use offline::progress::{Progress, catch_interrupts, check_interrupt};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::flags::{DATA_DIR, TIMEOUT, member_dir};

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "defrag",
        summary: "Defragments the database of a stopped member",
        flags: flags![DATA_DIR],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    catch_interrupts()?;
    defragment(&member_dir(arguments)?, arguments.get(TIMEOUT)).map_err(|cause| {
        if let Err(interrupted) = check_interrupt() {
            return interrupted;
        }
        let dir = arguments.display(DATA_DIR);
        failure(format!("Failed to defragment etcd data[{dir}] ({})", cause.message()))
    })
}

fn defragment(member: &MemberDir, timeout: Duration) -> Result<()> {
    let path = member.database();
    let checksums = member.prepare_for_writing(timeout)?;
    let options = backend::Options { checksums, ..backend::Options::new(&path) };
    member.keeping_access(|| {
        let (_, mut committer) = lock::open_when_free(&path, timeout, || {
            backend::open(Arc::new(RealDisk), options.clone())
        })?;
        rewrite(member, &mut committer)
    })
}

fn rewrite(member: &MemberDir, committer: &mut Committer) -> Result<()> {
    let path = member.database();
    let start = Instant::now();
    committer.find_free_pages()?;
    let (old_size, old_in_use) = sizes(committer);
    tracing::info!(
        path = %path.display(),
        "current-db-size-bytes" = old_size,
        "current-db-size" = human_size(old_size),
        "current-db-size-in-use-bytes" = old_in_use,
        "current-db-size-in-use" = human_size(old_in_use),
        "defragmenting"
    );

    let mut progress = Progress::new(old_in_use.cast_unsigned());
    let clock = std::sync::Arc::new(env::RealClock::new());
    let mut copy = committer.start_defrag()?.timed_by(clock);
    while copy.step()? == DefragProgress::More {
        progress.advance_to(copy.copied_bytes())?;
    }
    committer.finish_defrag(copy)?;
    // This erases the bar before the next log line.
    drop(progress);

    let (size, in_use) = sizes(committer);
    member.trim_database(size.cast_unsigned())?;
    tracing::info!(
        path = %path.display(),
        "current-db-size-bytes-diff" = size - old_size,
        "current-db-size-bytes" = size,
        "current-db-size" = human_size(size),
        "current-db-size-in-use-bytes-diff" = in_use - old_in_use,
        "current-db-size-in-use-bytes" = in_use,
        "current-db-size-in-use" = human_size(in_use),
        took = ?start.elapsed(),
        "finished defragmenting directory"
    );
    Ok(())
}

/// The size of the database and the part of it that is in use, in bytes.
fn sizes(committer: &Committer) -> (i64, i64) {
    let state = committer.state();
    (state.size().cast_signed(), state.size_in_use().cast_signed())
}
