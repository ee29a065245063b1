//! The background scrub: reads the whole database and WAL from disk to find corruption in data that
//! no request touches.
//!
//! Invariant: it pauses between chunks, so that other I/O reaches the disk.

use std::sync::Arc;
use std::time::Duration;

use backend::PageId;
use jobs::Job;

use crate::pipeline::wal::WalScrub;
use crate::pipeline::{Lifecycle, Owners};
use crate::state::{Context, PublishedState};

/// The pause between two chunks of the database, which limits the scrub to 10 MiB/s.
const CHUNK_PAUSE: Duration = Duration::from_millis(25);
/// The interval divided by the wait for the first pass over an unchecked database: 30 s by default.
const EARLY_DIVISOR: u32 = 20;

/// The background task that scrubs.
#[derive(Clone)]
pub(crate) struct Scrubber {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    lifecycle: Arc<Lifecycle>,
    wal_scrub: Arc<WalScrub>,
}

impl Scrubber {
    pub(crate) fn new(owners: &Owners) -> Self {
        Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            lifecycle: Arc::clone(&owners.lifecycle),
            wal_scrub: Arc::clone(&owners.wal_scrub),
        }
    }

    /// Scrubs the database and the WAL periodically. Corruption fails the member.
    pub(crate) async fn run(self, interval: Duration, job: Job) {
        // The start has checked a small database. A large one may have loaded its index file
        // instead.
        let size = self.state.view().read.committed().size();
        let is_checked = size < self.context.limits().index_file_bytes_min;
        self.context.sleep(if is_checked { interval } else { interval / EARLY_DIVISOR }).await;
        self.context.sleep(self.offset(interval)).await;

        loop {
            self.wal_scrub.request();
            let mut next = Some(PageId::default());
            while let Some(from) = next {
                // Each chunk takes a new view, so that the pass pins no old pages.
                let view = self.state.view();
                let checked =
                    self.context.blocking(move || view.read.committed().scrub(from)).await;
                next = match checked {
                    Some(Ok(next)) => next,
                    Some(Err(error)) => {
                        return self.lifecycle.fail(format!("read the database: {error}"));
                    }
                    None => return,
                };
                self.context.sleep(CHUNK_PAUSE).await;
            }

            job.succeeded();
            self.context.sleep(interval).await;
        }
    }

    /// This member's offset in the interval. Members that start together must not scrub together,
    /// or a brief read error of shared storage would stop them all, and leave none to repair from.
    fn offset(&self, interval: Duration) -> Duration {
        env::planted!("scrubs-coincide", { return Duration::ZERO });
        let others = self.state.other_members();
        let me = self.context.member_id();
        let before = others.iter().filter(|member| member.id < me).count();
        interval / (others.len() as u32 + 1) * before as u32
    }
}
