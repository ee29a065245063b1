//! Starts a member's background tasks, each as its own task on the runtime.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use crate::handle::Node;
use crate::options::Options;
use crate::pipeline::Owners;
use crate::pipeline::watch::{notify_progress, tick_hub};
use crate::repair::Scrubber;

/// Spawns all background tasks. They stop with the member.
pub(crate) fn start_background_tasks(node: &Node, owners: &Owners, options: &Options) {
    let (cluster, maintenance) = (|| node.cluster().clone(), || node.maintenance().clone());
    let (context, queues) = (|| Arc::clone(&owners.context), || Arc::clone(&owners.queues));
    spawn(owners, Arc::clone(&owners.pending).expire_proposals(context()));
    spawn(owners, cluster().publish(options.name.clone(), options.client_urls.clone()));
    spawn(owners, cluster().exit_among_foreign_peers());
    spawn(owners, cluster().monitor_versions());
    spawn(owners, node.decisions().start());
    if let Some(interval) = options.downgrade_check {
        spawn(owners, cluster().monitor_downgrade(interval));
    }
    if let Some(period) = options.checks.period {
        spawn(owners, maintenance().check_periodically(period));
    }
    if let Some(interval) = options.checks.compaction {
        spawn(owners, maintenance().check_compactions(interval));
        spawn(owners, maintenance().hash_compactions());
    }
    if node.maintenance().guards_disk() {
        spawn(owners, maintenance().watch_disk());
        spawn(owners, maintenance().trim_wal_when_due());
    }
    if owners.index_saver.is_enabled() {
        spawn(owners, maintenance().save_index(Arc::clone(&owners.index_saver)));
    }
    if options.auto_defrag {
        spawn(owners, maintenance().auto_defrag());
    }
    if options.skip_first_ticks {
        spawn(owners, cluster().skip_ticks(options.election_ticks.saturating_sub(2)));
    }
    spawn(owners, node.leases().clone().revoke_expired_leases());
    spawn(owners, node.leases().clone().drive_clock());
    spawn(owners, node.leases().clone().inherit_deadlines());
    spawn(owners, maintenance().auto_compact(options.retention));
    spawn(owners, maintenance().purge());
    spawn(owners, Scrubber::new(owners).run(options.scrub_interval));
    spawn(owners, node.agreement().clone().monitor());
    spawn(owners, node.agreement().clone().check_histories());
    spawn(owners, node.agreement().clone().monitor_hash_kv());
    spawn(owners, node.tokens().clone().expire_tokens());
    spawn(owners, notify_progress(context(), queues(), options.watch_progress_interval));
    spawn(owners, tick_hub(context(), queues()));
    spawn(owners, node.v2().clone().expire_keys());
}

/// Spawns a task that stops with the member. A panic fails the member, which would otherwise look
/// healthy while, for example, no lease expires.
pub(super) fn spawn(owners: &Owners, task: impl Future<Output = ()> + Send + 'static) {
    let lifecycle = Arc::clone(&owners.lifecycle);
    let mut task: env::Task = Box::pin(task);
    owners.context.tasks().spawn(Box::pin(async move {
        let task = poll_fn(|context| {
            catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context))).unwrap_or_else(|panic| {
                lifecycle.fail("a background task panicked".to_owned());
                resume_unwind(panic)
            })
        });
        tokio::select! {
            biased;
            () = lifecycle.stopped() => {}
            () = task => {}
        }
    }));
}
