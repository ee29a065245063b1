//! Reports a cluster that started empty beside a backup, without `--restore-from-backup`.
//!
//! A member does not bootstrap beside a backup, but it joins initial members that did, such as Go
//! etcd's. So it records its first start, and looks at the store afterwards. The report lasts until
//! the older timelines are gone or set aside, or a start has `--restore-from-backup=never`.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use backup::layout::Timeline;
use backup::newest;
use backup::store::{Location, Remote};
use config::{ClusterState, Config, RestoreFromBackup};
use env::{Clock as _, Disk, RealClock};
use node::{JobSpec, Node, OnPanic};
use offline::origin::Origin;
use startup::empty_start::Joiner;
use types::locked;
use uploader::Monitor;

use crate::backup::continuous_backup::guard_until_dropped;

/// The bounds of the interval between listings of the store. It doubles each time.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The watch over the store of a cluster that started empty.
pub struct Unrestored {
    disk: Arc<dyn Disk>,
    member_dir: PathBuf,
    location: Location,
    monitor: Monitor,
    /// The time of the empty start, in milliseconds since 1970.
    start_ms: u64,
    timelines: Mutex<Vec<String>>,
}

impl Unrestored {
    /// For a member that has just started. `None` if there is nothing to watch.
    pub fn new(
        config: &Config,
        disk: &Arc<dyn Disk>,
        backup: Option<&uploader::Service>,
        is_first_start: bool,
        joiner: Option<&Joiner>,
    ) -> Option<Arc<Self>> {
        let monitor = backup?.monitor();
        let location = Location::parse(&config.backup_url).ok()?;
        let disk = Arc::clone(disk);
        let member_dir = config.member_dir();

        // Record the empty start, so that the report survives a restart.
        let is_new = match joiner {
            Some(joiner) => joiner.has_bootstrapped(),
            None => config.cluster_state == ClusterState::New,
        };
        let is_unset = config.restore_from_backup == RestoreFromBackup::Unset;
        // The operator may have restored the directory while the member waited.
        let has_origin = || matches!(Origin::load(&*disk, &member_dir), Ok(Some(_)));
        if is_first_start && is_new && is_unset && !has_origin() {
            let origin = Origin::Empty(RealClock::new().wall().0 / 1_000_000);
            if let Err(error) = origin.store(&*disk, &member_dir) {
                tracing::warn!(%error, "failed to record that the cluster started empty");
            }
        }

        let Ok(Some(Origin::Empty(start_ms))) = Origin::load(&*disk, &member_dir) else {
            return None;
        };
        let watch =
            Self { disk, member_dir, location, monitor, start_ms, timelines: Mutex::default() };
        if config.restore_from_backup == RestoreFromBackup::Never {
            watch.finish();
            return None;
        }
        Some(Arc::new(watch))
    }

    /// The older timelines in the last listing.
    pub fn timelines(&self) -> MutexGuard<'_, Vec<String>> {
        locked(&self.timelines)
    }

    /// Looks at the store in the background, until it has no older backup.
    pub fn spawn(self: Arc<Self>, node: &Node) {
        node.spawn_job(
            JobSpec::on_demand("unrestored-backup"),
            OnPanic::Restart,
            move |node, _| Arc::clone(&self).run(node.clone()),
        );
    }

    async fn run(self: Arc<Self>, node: Node) {
        let mut interval = INTERVAL_MIN;
        loop {
            tokio::time::sleep(interval).await;
            // The cluster's own timeline is older than an initial member that starts late.
            let Some(own) = Timeline::parse(&self.monitor.status().timeline) else { continue };
            interval = INTERVAL_MAX.min(2 * interval);

            let location = self.location.clone();
            let start_ms = self.start_ms;
            let (_awaited, guard) = guard_until_dropped();
            let look = move || newest::unrestored(&Remote::new(location, guard)?, own, start_ms);
            // The uploader reports a store that fails.
            let Some(Ok(found)) = node.blocking(look).await else { continue };

            let before = std::mem::replace(&mut *self.timelines(), found.clone());
            if found.is_empty() {
                return self.finish();
            }
            if before.is_empty() {
                tracing::error!(url = %self.location, timelines = found.join(","),
                    "this cluster started empty, although the store holds a backup; run `etcdctl \
                     doctor`, and set --restore-from-backup");
            }
        }
    }

    fn finish(&self) {
        // After a failure, the next start comes to the same result.
        let _ = Origin::remove(&*self.disk, &self.member_dir);
    }
}
