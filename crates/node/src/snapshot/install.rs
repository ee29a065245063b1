//! Opening a database and loading the state that is in it: at the start, and when another member's
//! takes the place of this one's.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use apply::{Applier, Parts};
use backend::{Backend, Committer, Generation, Sizes};
use env::{Disk, Lock, OpenMode};
use membership::Store as Members;
use proto::raftpb::{ConfState, Snapshot};
use snap::Snapshots;
use types::{Index, MemberId, Term};

use crate::commit::{Install, Loaded};
use crate::start::{Error, Options};
use crate::world::World;
use crate::{document, healing};

/// How long to wait for the database's lock before saying so, and how often to try.
const LOCK_WARNING: Duration = Duration::from_secs(10);
const LOCK_RETRY: Duration = Duration::from_millis(50);

/// Lets go of the checksums if Go's etcd has run since. The meta pages alone need not tell that: it
/// may have put another file in the database's place.
pub(crate) fn discard_outdated_checksums(disk: &dyn Disk, options: &Options) -> Result<(), Error> {
    if wal::is_written_by_another(disk, &options.paths.wal)? {
        tracing::info!("another program has written the log: checksums are made anew");
        backend::discard_checksums(disk, &options.paths.checksums())?;
    }
    Ok(())
}

/// Whether another process has the database, and with it the files beside it.
pub(crate) fn is_in_use(disk: &dyn Disk, options: &Options) -> bool {
    let file = disk.open(&options.paths.database(), OpenMode::Read);
    matches!(file.and_then(|file| file.try_lock(Lock::FlockShared)), Ok(false))
}

/// Opens the database, waiting for whoever has it.
pub(crate) async fn open(world: &World, options: &Options) -> Result<(Backend, Committer), Error> {
    let how = how(options);
    let start = world.clock.now();
    let mut warned = false;
    loop {
        match backend::open(Arc::clone(&world.disk), how.clone()) {
            Err(backend::Error::Locked { .. }) => {}
            Ok(opened) if opened.0.last_committed().had_lost_checksums() => {
                tracing::warn!(path = %options.paths.checksums().display(),
                    "checksums were damaged or outdated; pages that have lost theirs are taken as they are");
                return Ok(opened);
            }
            opened => return Ok(opened?),
        }
        if !warned && world.clock.now().since(start) >= LOCK_WARNING {
            warned = true;
            tracing::info!(path = %options.paths.database().display(),
                "db file is flocked by another process, or taking too long");
        }
        world.tasks.sleep(LOCK_RETRY).await;
    }
}

fn how(options: &Options) -> backend::Options {
    let mut how = backend::Options::new(options.paths.database());
    how.batch_operations = options.batch_limit;
    how.buffer_bytes_max = options.limits.buffer_bytes;
    how.checksums = Some(options.paths.checksums());
    if options.unsafe_no_fsync {
        how.sync = backend::Sync::Off;
    }
    how
}

/// Puts the database that was received with the snapshot at an index in the place of this member's.
///
/// Its checksums are made before it is compared with what was received: so they are of that.
pub(crate) fn replace(
    disk: &dyn Disk,
    snapshots: &Snapshots,
    checksums: &Path,
    index: Index,
) -> Result<(), Error> {
    backend::announce(disk, &snapshots.database(index)?, checksums)?;
    snapshots.install_database(index)?;
    Ok(())
}

/// Loads the state from the database, leases before keys.
pub(crate) fn load(
    options: &Options,
    member: MemberId,
    mut backend: Backend,
    members: Members,
    (term, conf_state): (Term, ConfState),
) -> Result<Loaded, apply::Error> {
    let mut leases = lease::Leases::open(&backend, lease_ttl_min(options))?;
    let restored = mvcc::Store::restore(backend.last_committed())?;
    for (key, id) in &restored.leases {
        if leases.attach(*id, key).is_err() {
            tracing::warn!("lease-id" = %id, "a key has a lease that is not there");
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
    Ok(Loaded { applier: Applier::new(parts, settings)?, compaction: restored.compaction })
}

/// One and a half election timeouts in whole seconds, rounded up (spec/schema.md 2.3).
fn lease_ttl_min(options: &Options) -> i64 {
    let timeout = options.tick * (3 * options.election_ticks) / 2;
    timeout.as_millis().div_ceil(1000) as i64
}

/// Puts databases that came with snapshots in the place of this member's.
#[derive(Clone)]
pub(crate) struct Installer {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) options: Options,
    pub(crate) snapshots: Snapshots,
    pub(crate) member: MemberId,
    pub(crate) sizes: Sizes,
    /// Set when what was received is damaged: the next start heals that.
    pub(crate) has_damaged_file: Arc<AtomicBool>,
}

impl Installer {
    /// The job that does it, once the snapshot's document is stored.
    pub(crate) fn job(&self, snapshot: &Snapshot) -> Install {
        let (installer, snapshot) = (self.clone(), snapshot.clone());
        Box::new(move |generation| installer.install(&snapshot, generation))
    }

    fn install(
        &self,
        snapshot: &Snapshot,
        generation: Generation,
    ) -> Result<(Loaded, Committer), apply::Error> {
        env::fail_point!("applyBeforeOpenSnapshot");
        let index = Index(snapshot.metadata.index);
        let wrong = |reason: String| apply::Error::Entry { index, reason };
        let installed =
            replace(&*self.disk, &self.snapshots, &self.options.paths.checksums(), index);
        if installed.as_ref().is_err_and(healing::is_damage) {
            self.has_damaged_file.store(true, Ordering::Relaxed);
        }
        installed.map_err(|error| wrong(format!("install the snapshot's database: {error}")))?;
        let how = backend::Options { generation, sizes: self.sizes.clone(), ..how(&self.options) };
        let (mut backend, committer) = backend::open(Arc::clone(&self.disk), how)?;
        let found = backend.last_committed().position().index;
        if found != index {
            return Err(wrong(format!("the snapshot's database has entries up to {found}")));
        }
        let released = self.snapshots.release_databases(index);
        released.map_err(|error| wrong(format!("remove databases of before: {error}")))?;
        env::fail_point!("applyAfterOpenSnapshot");
        let mut members = Members::open(&backend)?;
        if document::is_authority(&backend)? {
            let cluster = document::cluster(&snapshot.data, members.cluster());
            let cluster = cluster.map_err(|error| wrong(format!("the members: {error}")))?;
            members.reset(&mut backend, cluster);
        }
        let at = (Term(snapshot.metadata.term), snapshot.metadata.conf_state.clone());
        let loaded = load(&self.options, self.member, backend, members, at)?;
        tracing::info!(index = index.get(), "installed the database of a snapshot");
        Ok((loaded, committer))
    }
}

#[cfg(test)]
mod tests {
    use backend::{DefragProgress, Position};
    use bytes::Bytes;
    use env::{RealClock, SeededRng};
    use simenv::SimDisk;
    use types::{RecordKey, Revision};

    use super::*;

    const DATABASE: &str = "/member/snap/db";
    const CHECKSUMS: &str = "/member/db.sums";
    const VALUE: &[u8] = b"what the cluster has agreed on";
    /// As long, so that its file has the same meta pages.
    const OTHER: &[u8] = b"what the cluster has agreed to";

    fn open_on(disk: &SimDisk) -> Result<(Backend, Committer), backend::Error> {
        let mut how = backend::Options::new(DATABASE);
        how.checksums = Some(CHECKSUMS.into());
        backend::open(Arc::new(disk.clone()), how)
    }

    /// A disk with a database to which a value was written by so many commits.
    fn disk_with(value: &'static [u8], commits: u64) -> SimDisk {
        let disk = SimDisk::new();
        disk.put_dir(Path::new("/member/snap"));
        let (mut backend, mut committer) = open_on(&disk).unwrap();
        for index in 1..=commits {
            let revision = Revision::new(index as i64 + 1, 0);
            let key = RecordKey { revision, tombstone: false };
            backend.put_record(key, Bytes::from_static(value));
            let position = Position { index: Index(index), ..Position::default() };
            committer.prepare(backend.freeze(position)).unwrap();
            backend.committed(committer.finish().unwrap());
        }
        drop((backend, committer));
        disk.crash(disk.operations()).everything()
    }

    /// The value, unless damage is noticed.
    fn value_on(disk: &SimDisk) -> Option<Vec<u8>> {
        let mut found = Vec::new();
        let read = open_on(disk).and_then(|(backend, _)| {
            backend.last_committed().scan_records(|_, value| {
                found = value.to_vec();
                Ok(())
            })
        });
        match read {
            Ok(()) => Some(found),
            Err(backend::Error::File(error)) if error.is_damage() => None,
            Err(error) => panic!("{error}"),
        }
    }

    fn snapshots_on(disk: &SimDisk) -> Snapshots {
        Snapshots::new(
            Arc::new(disk.clone()),
            Arc::new(RealClock::new()),
            Path::new("/member/snap"),
        )
    }

    fn install_on(disk: &SimDisk) -> Result<(), Error> {
        replace(disk, &snapshots_on(disk), Path::new(CHECKSUMS), Index(3))
    }

    fn defragment_on(disk: &SimDisk) {
        let (_, mut committer) = open_on(disk).unwrap();
        let mut defrag = committer.start_defrag().unwrap();
        while defrag.step().unwrap() == DefragProgress::More {}
        committer.finish_defrag(defrag).unwrap();
    }

    /// What crashes leave, each as it is and with a byte of each value changed wherever it stands.
    fn sound_and_damaged(disk: &SimDisk) -> Vec<[SimDisk; 2]> {
        let mut rng = SeededRng::new(1);
        let images = disk.crashes().flat_map(|crash| {
            [crash.nothing(), crash.everything(), crash.sampled(&mut rng), crash.sampled(&mut rng)]
        });
        let both = |sound: SimDisk| {
            let damaged = sound.killed(sound.operations());
            for file in sound.files() {
                let bytes = sound.content(&file).unwrap();
                let places = (0..1 << 16).zip(bytes.windows(4)).filter(|(_, word)| word == b"what");
                places.for_each(|(at, _)| damaged.damage(&file, at, b"W"));
            }
            [sound, damaged]
        };
        images.map(both).collect()
    }

    #[test]
    fn a_received_database_is_guarded_wherever_its_installation_is_cut_short() {
        for commits in [1, 3] {
            let disk = disk_with(VALUE, commits);
            let mut writer = snapshots_on(&disk).receive(Index(3)).unwrap();
            writer.write(&disk_with(OTHER, 3).content(Path::new(DATABASE)).unwrap()).unwrap();
            writer.finish().unwrap();
            install_on(&disk).unwrap();
            assert_eq!(value_on(&disk).as_deref(), Some(OTHER));
            for [sound, damaged] in sound_and_damaged(&disk) {
                assert!(matches!(value_on(&sound).as_deref(), Some(VALUE | OTHER)));
                assert_eq!(value_on(&damaged), None);
                if snapshots_on(&sound).database(Index(3)).is_ok() {
                    install_on(&sound).unwrap();
                    assert_eq!(value_on(&sound).as_deref(), Some(OTHER));
                    snapshots_on(&damaged).clean().unwrap();
                    assert!(healing::is_damage(&install_on(&damaged).unwrap_err()));
                }
            }
        }
    }

    #[test]
    fn a_database_is_guarded_wherever_its_defragmentation_is_cut_short() {
        let disk = disk_with(VALUE, 3);
        defragment_on(&disk);
        defragment_on(&disk);
        for [sound, damaged] in sound_and_damaged(&disk) {
            assert_eq!(value_on(&sound).as_deref(), Some(VALUE));
            assert_eq!(value_on(&damaged), None);
        }
    }

    #[test]
    fn a_defragmented_database_without_its_newest_meta_page_is_not_taken_for_half_of_it() {
        let found = [0, 4096].map(|meta| {
            let disk = disk_with(VALUE, 3);
            defragment_on(&disk);
            disk.damage(Path::new(DATABASE), meta, &[0xff; 512]);
            value_on(&disk)
        });
        assert!(found.contains(&None) && found.contains(&Some(VALUE.to_vec())), "{found:?}");
    }

    #[test]
    fn the_checksums_of_a_database_that_was_removed_do_not_judge_a_new_one() {
        let disk = disk_with(VALUE, 3);
        defragment_on(&disk);
        disk.remove_file(Path::new(DATABASE)).unwrap();
        assert_eq!(value_on(&disk), Some(Vec::new()));
    }

    #[test]
    fn a_crash_while_a_damaged_database_is_replaced_does_not_make_it_count_as_sound() {
        let disk = disk_with(VALUE, 1);
        let copy = disk_with(VALUE, 3).content(Path::new(DATABASE)).unwrap();
        disk.put_file(Path::new("/member/snap/0000000000000003.snap.db"), &copy);
        let bytes = disk.content(Path::new(DATABASE)).unwrap();
        let at = bytes.windows(VALUE.len()).rposition(|window| window == VALUE).unwrap();
        disk.damage(Path::new(DATABASE), at as u64, b"W");
        assert_eq!(value_on(&disk), None, "the damage is noticed");

        let disk = disk.crash(disk.operations()).everything();
        install_on(&disk).unwrap();
        assert_eq!(value_on(&disk).as_deref(), Some(VALUE));
        let mut noticed = 0;
        for crash in disk.crashes() {
            for image in [crash.nothing(), crash.everything()] {
                match value_on(&image) {
                    Some(value) => assert_eq!(value, VALUE),
                    None => noticed += 1,
                }
            }
        }
        assert!(noticed > 0, "the damaged database is there until the copy is");
    }
}
