//! Opens the database file and loads the replicated state from it.

use std::sync::Arc;
use std::time::Duration;

use apply::{Applier, Parts, V2};
use backend::{Backend, Committed, Committer};
use env::{Disk, Lock, OpenMode};
use member_base::{Env, Error, Options};
use membership::Store as Members;
use mvcc::ScheduledCompaction;
use proto::raftpb::ConfState;
use types::{MemberId, Term};

use crate::store_loader::StoreLoader;

/// How long to wait for the database's lock before logging that.
const LOCK_WARNING: Duration = Duration::from_secs(10);
/// The interval between two attempts to take that lock.
const LOCK_RETRY: Duration = Duration::from_millis(50);

/// The state loaded from a database file.
pub struct Loaded {
    /// The applier over that state.
    pub applier: Applier,
    /// A compaction that was scheduled but not finished.
    pub compaction: Option<ScheduledCompaction>,
}

/// Discards the page checksums if Go etcd has run on this directory. The meta pages alone may not
/// reveal that, since Go etcd may have replaced the database file.
pub(crate) fn discard_outdated_checksums(disk: &dyn Disk, options: &Options) -> Result<(), Error> {
    if wal::is_written_by_another(disk, &options.paths.wal)? {
        tracing::info!("another program has written the WAL; rebuilding the page checksums");
        backend::discard_checksums(disk, &options.paths.checksums())?;
    }
    Ok(())
}

/// Whether another process holds the database's lock, and so owns the files next to it. False if
/// the lock cannot be tested.
pub(crate) fn is_in_use(disk: &dyn Disk, options: &Options) -> bool {
    let file = disk.open(&options.paths.database(), OpenMode::Read);
    matches!(file.and_then(|file| file.try_lock(Lock::FlockShared)), Ok(false))
}

/// Opens the database like Go's `openBackend`, waiting while another process holds its lock.
pub(crate) async fn open(env: &Env, options: &Options) -> Result<(Backend, Committer), Error> {
    let config = backend_options(options);
    let open = || backend::open(Arc::clone(&env.disk), config.clone());
    let (backend, committer) = retry_while_locked(env, options, open).await?;
    if backend.last_committed().had_lost_checksums() {
        tracing::warn!(path = %options.paths.checksums().display(),
            "page checksums were corrupt or stale; pages without one are trusted");
    }
    Ok((backend, committer))
}

/// Like [`open`], but creates and changes no file.
pub(crate) async fn open_read_only(env: &Env, options: &Options) -> Result<Committed, Error> {
    let open = || backend::open_read_only(&*env.disk, &options.paths.database());
    retry_while_locked(env, options, open).await
}

async fn retry_while_locked<T>(
    env: &Env,
    options: &Options,
    open: impl Fn() -> backend::Result<T>,
) -> Result<T, Error> {
    let start = env.clock.now();
    let mut warned = false;
    loop {
        match open() {
            Err(backend::Error::Locked { .. }) => {}
            opened => return Ok(opened?),
        }

        if !warned && env.clock.now().since(start) >= LOCK_WARNING {
            warned = true;
            tracing::info!(path = %options.paths.database().display(),
                "db file is flocked by another process, or taking too long");
        }
        env.tasks.sleep(LOCK_RETRY).await;
    }
}

/// The settings with which this member opens its database.
pub fn backend_options(options: &Options) -> backend::Options {
    let mut config = backend::Options::new(options.paths.database());
    config.cache_bytes = flow::Budget::PageCache.of(options.settings.memory_bytes);
    config.locations = options.limits.locations;
    config.batch_operations = options.batch_limit;
    config.buffer_bytes_max = options.limits.buffer_bytes;
    config.checksums = Some(options.paths.checksums());
    if options.unsafe_no_fsync {
        config.sync = backend::Sync::Off;
    }
    config
}

/// Loads the state from the database: leases first, then keys.
pub fn load(
    options: &Options,
    member: MemberId,
    (mut backend, store_loader): (Backend, StoreLoader),
    (members, v2): (Members, V2),
    (term, conf_state): (Term, ConfState),
) -> Result<Loaded, apply::Error> {
    let mut leases = lease::Leases::open(&backend, lease_ttl_min(options))?;
    let restored = store_loader.finish(&backend)?;
    for (key, id) in &restored.leases {
        if leases.attach(*id, key).is_err() {
            tracing::warn!("lease-id" = %id, "a key is attached to a missing lease");
        }
    }

    let auth = auth::Store::open(&mut backend)?;
    let settings = apply::Settings {
        member,
        quota: options.settings.quota,
        persist_checkpoints: options.persist_checkpoints,
        learners_max: options.settings.learners_max,
    };
    let store = restored.store;
    let parts = Parts { backend, store, leases, auth, members, term, conf_state };
    let applier = Applier::new(parts, settings)?.with_v2(v2);
    Ok(Loaded { applier, compaction: restored.compaction })
}

/// 1.5 election timeouts, rounded up to whole seconds (`docs/dev/formats/schema.md`).
fn lease_ttl_min(options: &Options) -> i64 {
    let timeout = options.settings.tick * (3 * options.election_ticks) / 2;
    timeout.as_millis().div_ceil(1000) as i64
}
