//! Interrupts a forced start with a revision bump after each of its disk operations.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use backup::Target;
use bytes::Bytes;
use env::{Monotonic, SeededRng};
use simenv::SimDisk;

use super::case::{Cluster, Shape};
use super::site::{Keys, Site};
use crate::backups::restore::{caught_up, restore};
use crate::joining::REMOVED;
use crate::run::content;
use crate::sim::Exit;
use crate::trace::Lines;

const BUMP: i64 = types::REVISION_BUMP.cast_signed();
const TIMEOUT: Duration = Duration::from_secs(60);

/// The survivor's flags.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Flags {
    Neither,
    Force,
    NoBump,
    Both,
}

/// What a cluster of three has left behind.
struct Past {
    disks: Vec<SimDisk>,
    objects: BTreeMap<String, Bytes>,
    end: Monotonic,
    keys: Keys,
    revision: i64,
}

fn new_site() -> Site {
    let mut site = Site::new(Cluster { shape: Shape::Static, is_auto: false }, 1, Lines::Last(0));
    let survivor = &mut site.sim.machines[0].options;
    survivor.limits.index_file_bytes_min = 0;
    survivor.batch_age = Duration::from_hours(1);
    site
}

impl Past {
    /// The survivor has an index file, and writes that are in neither its database nor the backup.
    fn new() -> Self {
        let mut site = new_site();
        site.all().for_each(|number| site.start(number));
        site.settle();
        assert!(site.put(0, &"early".into()) && site.back_up());
        crate::images::wait_for_index_file(&mut site.sim);
        (0..5).for_each(|number| assert!(site.put(0, &format!("late{number}").into())));
        let objects = site.bucket.objects();
        site.pass(Duration::from_millis(1));
        Self {
            disks: site.all().map(|number| site.image(number)).collect(),
            objects,
            end: site.sim.kernel.now(),
            keys: site.keys(0).unwrap(),
            revision: site.sim.node(0).unwrap().view().read.revision(),
        }
    }

    /// Runs the survivor on `disk` until it has opened its files.
    fn open(&self, disk: &SimDisk, flags: Flags) -> Site {
        let mut site = new_site();
        site.sim.run_until(self.end, |_| false);
        site.bucket.set_objects(self.objects.clone());
        site.mount(0, disk);
        site.sim.is_recording = true;
        let options = &mut site.sim.machines[0].options;
        options.force_new_cluster = flags != Flags::Neither;
        options.force_new_cluster_bump = match flags {
            Flags::Neither | Flags::Force => None,
            Flags::NoBump => Some(0),
            Flags::Both => Some(BUMP as u64),
        };
        // The entries then take several commits.
        options.batch_limit = 2;
        site.start(0);
        let is_open = site.sim.run_until(self.end + TIMEOUT, |sim| sim.node(0).is_some());
        assert!(is_open, "{flags:?}: {} {:?}", site.log(0), site.sim.oracles.violations());
        site
    }

    /// How often the survivor's revision was bumped. A bump must be complete.
    fn bumps(&self, site: &Site) -> i64 {
        let view = site.sim.node(0).unwrap().view();
        let bumps = view.read.revision() / BUMP;
        if bumps > 0 {
            let bumped = self.revision + bumps * BUMP;
            assert_eq!((view.read.revision(), view.read.compact_revision()), (bumped, bumped));
            assert_eq!(site.keys(0).as_ref(), Some(&self.keys));
            assert_eq!(view.cluster.members().count(), 1);
        }
        bumps
    }

    /// The distinct disks that a kill or a power cut can leave, by the number of operations.
    fn interrupted(&self, flags: Flags) -> Vec<(usize, SimDisk)> {
        let site = self.open(&self.disks[0], flags);
        assert_eq!((self.bumps(&site), site.sim.oracles.compared.index_files), (1, 1));
        let (disk, mut rng) = (&site.sim.machines[0].disk, SeededRng::new(1));
        let images = (0..=disk.operations()).flat_map(|step| {
            let crash = disk.crash(step);
            [disk.killed(step), crash.nothing(), crash.sampled(&mut rng)].map(|it| (step, it))
        });
        let mut seen = BTreeSet::new();
        images.filter(|(_, image)| seen.insert(image.digest())).collect()
    }
}

/// Neither a new member nor the backup may replay the entries from before the bump.
fn assert_copies_agree(site: &mut Site) {
    site.set_flags(1, Shape::Grown);
    site.start(1);
    assert!(site.until(|site| site.serving(1).is_some()), "{}", site.log(1));
    assert!(site.put(1, &"new".into()));
    let catalog = caught_up(&mut site.sim).expect("the backup catches up");
    assert!(catalog.head.as_ref().unwrap().continues.is_some());
    site.read_all();
    let [own, joined] = [0, 1].map(|it| content(it, &site.sim.node(it).unwrap().view()).unwrap());
    for copy in [joined, restore(&site.bucket, &catalog, Target::Newest).unwrap()] {
        assert_eq!((copy.revision, &copy.kvs), (own.revision, &own.kvs));
    }
}

#[test]
fn interrupted_takeover_is_finished_or_has_not_begun() {
    let (past, mut outcomes) = (Past::new(), BTreeSet::new());
    for (step, image) in past.interrupted(Flags::Both) {
        println!("after {step} operations");
        let [mut plain, forced, repeated] =
            [Flags::Neither, Flags::NoBump, Flags::Both].map(|flags| past.open(&image, flags));
        let bumps = past.bumps(&plain);
        assert_eq!(past.bumps(&forced), bumps);
        assert!(past.bumps(&repeated) >= bumps.max(1));
        outcomes.insert(bumps);
        if bumps > 0 {
            assert_copies_agree(&mut plain);
        } else {
            plain.mount(1, &past.disks[1]);
            plain.start(1);
            assert!(plain.until(|site| site.put(0, &"old".into())));
            assert_eq!(plain.sim.node(0).unwrap().view().cluster.members().count(), 3);
            assert!(plain.keys(0).unwrap().is_superset(&past.keys));
        }
    }
    assert_eq!(outcomes, [0, 1, 2].into());
}

#[test]
fn interrupted_default_bump_is_finished_and_keeps_the_history() {
    let past = Past::new();
    for (step, image) in past.interrupted(Flags::Force) {
        let site = past.open(&image, Flags::Force);
        // A crash right after the bump repeats it.
        assert!((1..=2).contains(&past.bumps(&site)), "after {step} operations");

        let machine = &site.sim.machines[0];
        let dir = machine.options.paths.member();
        let mut kept = env::Disk::list(&machine.disk, dir).unwrap();
        kept.retain(|entry| entry.name.starts_with("db.replaced-"));
        assert_eq!(kept.len(), 1, "after {step} operations: {kept:?}");

        let former = backend::open_read_only(&machine.disk, &dir.join(&kept[0].name)).unwrap();
        let revision = mvcc::Store::revision_of(&former).unwrap();
        assert_eq!(revision, past.revision, "after {step} operations");
    }
}

#[test]
fn takeover_is_refused_if_the_quorum_becomes_reachable_within_the_check() {
    let mut site = new_site();
    site.all().for_each(|number| site.start(number));
    site.settle();
    site.sim.terminate(0, Exit::Killed);
    for other in [1, 2] {
        site.sim.net.cut(0, other);
    }

    let options = &mut site.sim.machines[0].options;
    options.force_new_cluster = true;
    options.force_new_cluster_bump = Some(BUMP as u64);
    site.start(0);
    site.sim.run_until(site.sim.kernel.now() + Duration::from_millis(2700), |_| false);
    site.sim.net.restore_links();
    site.pass(Duration::from_secs(1));
    assert!(site.log(0).contains("first stop the voters"), "{}", site.log(0));
}

#[test]
fn old_majority_exits_on_contact() {
    let past = Past::new();
    let mut site = past.open(&past.disks[0], Flags::Both);
    for number in [1, 2] {
        site.mount(number, &past.disks[number]);
        site.start(number);
    }
    assert!(site.until(|site| [1, 2].iter().all(|number| site.log(*number) == REMOVED)));
    site.wipe(1);
    assert_copies_agree(&mut site);
}
