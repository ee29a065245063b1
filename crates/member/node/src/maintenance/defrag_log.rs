//! The log lines of a defragmentation, with Go etcd's messages and field names.

use env::Monotonic;
use go_format::GoDuration;

use super::MaintenanceService;

/// The state at the start of a defragmentation. Sizes are in bytes.
pub(super) struct DefragStart {
    time: Monotonic,
    size: u64,
    in_use: u64,
}

impl MaintenanceService {
    pub(super) fn log_defrag_start(&self) -> DefragStart {
        let size = self.sizes().reported();
        let in_use = self.sizes().reported_in_use();
        tracing::info!(
            path = %self.disk.database_path().display(),
            "current-db-size-bytes" = size,
            "current-db-size" = display::size(size),
            "current-db-size-in-use-bytes" = in_use,
            "current-db-size-in-use" = display::size(in_use),
            "defragmenting"
        );
        DefragStart { time: self.context.now(), size, in_use }
    }

    pub(super) fn log_defrag_success(&self, start: &DefragStart) {
        let size = self.sizes().reported();
        let in_use = self.sizes().reported_in_use();
        tracing::info!(
            path = %self.disk.database_path().display(),
            "current-db-size-bytes-diff" = size.cast_signed() - start.size.cast_signed(),
            "current-db-size-bytes" = size,
            "current-db-size" = display::size(size),
            "current-db-size-in-use-bytes-diff" = in_use.cast_signed() - start.in_use.cast_signed(),
            "current-db-size-in-use-bytes" = in_use,
            "current-db-size-in-use" = display::size(in_use),
            took = %GoDuration::from(self.context.now().since(start.time)),
            "finished defragmenting directory"
        );
    }

    /// Sets whether the gRPC health service reports a defragmentation, and logs a change.
    pub(super) fn report_defrag(&self, is_active: bool) {
        let was_active = self.reported_defrag.send_replace(is_active);
        if is_active {
            tracing::warn!(
                service = "",
                status = "NOT_SERVING",
                reason = "defrag is active",
                "grpc service status changed"
            );
        } else if was_active {
            tracing::info!(service = "", status = "SERVING", "grpc service status changed");
        }
    }
}
