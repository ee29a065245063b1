//! Looks for damage where nobody reads: the whole database and the log, piece by piece, from the disk.
//!
//! Knows nothing of checksums. Invariant: between two pieces others get to the disk.

use std::sync::atomic::Ordering;
use std::time::Duration;

use backend::PageId;
use wal::CheckJob;

use crate::handle::Node;
use crate::log;
use crate::runtime::blocking;

/// How long after one look through the whole database the next one begins, but in tests.
pub const SCRUB_INTERVAL: Duration = Duration::from_secs(600);
/// The rest between two pieces: with their size, 10 MiB in a second at most.
const REST: Duration = Duration::from_millis(25);

/// The rest between two segments of the log.
const REST_OF_LOG: Duration = Duration::from_secs(2);

/// Looks through database and log again and again; damage ends the member.
pub(crate) async fn run(node: Node, interval: Duration) {
    loop {
        node.sleep(interval).await;
        // With many segments the look before may still go on.
        if !node.0.is_checking_log.swap(true, Ordering::Relaxed) {
            node.0.log.complete(log::Task::Check);
        }
        let mut next = Some(PageId::default());
        while let Some(from) = next {
            let view = node.view();
            let looked = blocking(node.tasks(), move || view.read.committed().scrub(from)).await;
            next = match looked {
                Some(Ok(next)) => next,
                Some(Err(error)) => return node.fail(format!("read the database: {error}")),
                None => return,
            };
            node.sleep(REST).await;
        }
    }
}

/// Looks through the segments of the log.
pub(crate) async fn check_log(node: Node, jobs: Vec<CheckJob>) {
    for job in jobs {
        let segment = job.name();
        let looked = blocking(node.tasks(), move || job.run()).await;
        if let Some(Err(error)) = looked {
            node.0.log.complete(log::Task::Damaged(segment, error));
        }
        tokio::select! {
            biased;
            () = node.stopped() => return,
            () = node.sleep(REST_OF_LOG) => {}
        }
    }
    node.0.is_checking_log.store(false, Ordering::Relaxed);
}
