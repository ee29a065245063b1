//! The background scrub: reads the whole database and WAL from disk to find corruption in data that
//! no request touches.
//!
//! Invariant: it pauses between chunks, so that other I/O reaches the disk.

use std::sync::Arc;
use std::time::Duration;

use backend::PageId;

use crate::pipeline::wal::WalScrub;
use crate::pipeline::{Lifecycle, Owners};
use crate::runtime::blocking;
use crate::state::{Context, PublishedState};

/// The pause between two chunks of the database, which limits the scrub to 10 MiB/s.
const CHUNK_PAUSE: Duration = Duration::from_millis(25);

/// The background task that scrubs.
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
    pub(crate) async fn run(self, interval: Duration) {
        loop {
            self.context.sleep(interval).await;
            self.wal_scrub.request();
            let mut next = Some(PageId::default());
            while let Some(from) = next {
                let view = self.state.view();
                let checked =
                    blocking(self.context.tasks(), move || view.read.committed().scrub(from)).await;
                next = match checked {
                    Some(Ok(next)) => next,
                    Some(Err(error)) => {
                        return self.lifecycle.fail(format!("read the database: {error}"));
                    }
                    None => return,
                };
                self.context.sleep(CHUNK_PAUSE).await;
            }
        }
    }
}
