//! Removes WAL segments and snapshot files beyond `--max-wals` and `--max-snapshots`, except for
//! the segments that the backup has yet to upload.

use std::time::Duration;

use jobs::Job;
use types::locked;

use super::MaintenanceService;
use crate::pipeline::wal::WalTask;

/// How often old files are removed.
const PURGE_INTERVAL: Duration = Duration::from_secs(30);

impl MaintenanceService {
    /// Has the WAL thread purge old files periodically.
    pub(crate) async fn purge(self, job: Job) {
        loop {
            let keep_from = self.disk.backlog_to_keep().await;
            self.queues.wal().push(WalTask::Purge { applied: self.state.view().index, keep_from });
            if locked(self.context.purge_errors()).is_empty() {
                job.succeeded();
            }
            self.context.sleep(PURGE_INTERVAL).await;
        }
    }
}
