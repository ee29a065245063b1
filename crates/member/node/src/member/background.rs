//! Starts a member's background jobs, each as its own task on the runtime.
//!
//! The simulator's runs depend on the order of the spawns, so add a new job at the end.

use std::sync::Arc;

use jobs::JobSpec;
use member_base::{Options, Retention};

use crate::cluster::ListedPeers;
use crate::disk::MEASUREMENT_JOB;
use crate::handle::Node;
use crate::handle::OnPanic::{Restart, StopMember};
use crate::pipeline::Owners;
use crate::pipeline::watch::{notify_progress, tick_hub};
use crate::repair::Scrubber;

/// Spawns all background jobs. They stop with the member.
pub(crate) fn start_background_tasks(node: &Node, owners: &Owners, options: &Options) {
    let pending = Arc::clone(&owners.pending);
    let context = Arc::clone(&owners.context);
    node.spawn_job(JobSpec::periodic("proposal-timeouts"), StopMember, move |_, job| {
        Arc::clone(&pending).expire_proposals(Arc::clone(&context), job)
    });

    start_cluster_jobs(node, options);
    start_storage_jobs(node, owners, options);

    if options.skip_first_ticks {
        let ticks = options.election_ticks.saturating_sub(2);
        node.spawn_job(JobSpec::on_demand("first-election"), StopMember, move |node, _| {
            node.cluster().clone().skip_ticks(ticks)
        });
    }

    start_lease_jobs(node);
    start_cleanup_jobs(node, options);

    let scrubber = Scrubber::new(owners);
    let interval = options.scrub_interval;
    node.spawn_job(JobSpec::periodic("database-scrub"), Restart, move |_, job| {
        scrubber.clone().run(interval, job)
    });

    start_agreement_jobs(node);
    node.spawn_job(JobSpec::periodic("token-expiry"), StopMember, |node, job| {
        node.tokens().clone().expire_tokens(job)
    });
    start_watch_jobs(node, owners, options);
    node.spawn_job(JobSpec::on_demand("v2-expiry"), StopMember, |node, _| {
        node.v2().clone().expire_keys()
    });
    node.spawn_job(JobSpec::on_demand("page-release"), StopMember, |node, _| {
        node.disk_guard().clone().release_held_pages_when_due()
    });
    node.spawn_job(JobSpec::on_demand("claims"), StopMember, |node, _| {
        node.cluster().clone().watch_claims()
    });

    let listed = ListedPeers::new(options);
    node.spawn_job(JobSpec::on_demand("duplicates"), StopMember, move |node, _| {
        node.cluster().clone().watch_for_duplicates(listed.clone())
    });
}

/// Only operators read the samples, so a stepped member takes none by default.
pub(crate) fn start_sampling(node: &Node) {
    node.spawn_job(JobSpec::periodic("samples"), StopMember, |node, job| {
        node.inspection().clone().take_samples(job)
    });
    node.spawn_job(JobSpec::periodic("revision-times"), Restart, |node, job| {
        node.inspection().clone().date_revisions(job)
    });
}

fn start_cluster_jobs(node: &Node, options: &Options) {
    let published = Arc::new(options.clone());
    node.spawn_job(JobSpec::on_demand("publish"), StopMember, move |node, _| {
        node.cluster().clone().publish(Arc::clone(&published))
    });
    node.spawn_job(JobSpec::periodic("cluster-version"), StopMember, |node, job| {
        node.cluster().clone().monitor_versions(job)
    });
    node.spawn_job(JobSpec::periodic("decisions"), StopMember, |node, job| {
        node.decisions().start(job)
    });

    if let Some(interval) = options.downgrade_check {
        node.spawn_job(JobSpec::periodic("downgrade-check"), StopMember, move |node, job| {
            node.cluster().clone().monitor_downgrade(interval, job)
        });
    }
}

fn start_storage_jobs(node: &Node, owners: &Owners, options: &Options) {
    if let Some(period) = options.checks.period {
        node.spawn_job(JobSpec::periodic("corruption-check"), Restart, move |node, job| {
            node.hash_checks().clone().check_periodically(period, job)
        });
    }
    if let Some(interval) = options.checks.compaction {
        node.spawn_job(JobSpec::periodic("compaction-check"), Restart, move |node, job| {
            node.hash_checks().clone().check_compactions(interval, job)
        });
        node.spawn_job(JobSpec::on_demand("compaction-hash"), Restart, |node, _| {
            node.hash_checks().clone().hash_compactions()
        });
    }

    if node.disk_guard().guards_disk() {
        node.spawn_job(MEASUREMENT_JOB, Restart, |node, job| {
            node.disk_guard().clone().watch_disk(job)
        });
        node.spawn_job(JobSpec::on_demand("wal-trim"), StopMember, |node, _| {
            node.disk_guard().clone().trim_wal_when_due()
        });
    }

    if owners.index_saver.is_enabled() {
        let saver = Arc::clone(&owners.index_saver);
        node.spawn_job(JobSpec::periodic("index-file"), Restart, move |node, job| {
            node.maintenance().clone().save_index(Arc::clone(&saver), job)
        });
    }
    if options.auto_defrag {
        node.spawn_job(JobSpec::periodic("auto-defrag"), StopMember, |node, job| {
            node.maintenance().clone().auto_defrag(job)
        });
    }
}

fn start_lease_jobs(node: &Node) {
    node.spawn_job(JobSpec::periodic("lease-expiry"), StopMember, |node, job| {
        node.leases().clone().revoke_expired_leases(job)
    });
    node.spawn_job(JobSpec::periodic("lease-clock"), StopMember, |node, job| {
        node.leases().clone().drive_clock(job)
    });
    node.spawn_job(JobSpec::on_demand("lease-handover"), StopMember, |node, _| {
        node.leases().clone().inherit_deadlines()
    });
}

fn start_cleanup_jobs(node: &Node, options: &Options) {
    let retention = options.retention;
    let compaction = JobSpec { name: "auto-compaction", is_periodic: retention != Retention::Off };
    node.spawn_job(compaction, StopMember, move |node, job| {
        node.maintenance().clone().auto_compact(retention, job)
    });
    node.spawn_job(JobSpec::periodic("purge"), StopMember, |node, job| {
        node.maintenance().clone().purge(job)
    });
}

fn start_agreement_jobs(node: &Node) {
    node.spawn_job(JobSpec::periodic("digest-comparison"), StopMember, |node, job| {
        node.agreement().clone().monitor(job)
    });
    node.spawn_job(JobSpec::periodic("history-check"), StopMember, |node, job| {
        node.agreement().clone().check_histories(job)
    });
    node.spawn_job(JobSpec::periodic("hash-comparison"), StopMember, |node, job| {
        let periodic = node.agreement().clone().monitor_hash_kv(job);
        let votes = node.agreement().clone().hold_hash_votes(node.hash_checks().clone());
        async move {
            futures_util::future::join(periodic, votes).await;
        }
    });
}

fn start_watch_jobs(node: &Node, owners: &Owners, options: &Options) {
    let context = Arc::clone(&owners.context);
    let queues = Arc::clone(&owners.queues);
    let interval = options.watch_progress_interval;
    node.spawn_job(JobSpec::periodic("watch-progress"), StopMember, move |_, job| {
        notify_progress(Arc::clone(&context), Arc::clone(&queues), interval, job)
    });

    let context = Arc::clone(&owners.context);
    let queues = Arc::clone(&owners.queues);
    node.spawn_job(JobSpec::periodic("watch-expiry"), StopMember, move |_, job| {
        tick_hub(Arc::clone(&context), Arc::clone(&queues), job)
    });
}
