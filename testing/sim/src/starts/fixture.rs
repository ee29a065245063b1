//! A cluster's past, which all its cases share: its directories of each kind, and its backup.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::Monotonic;
use offline::error::failure;
use offline::restore::NewCluster;
use simenv::SimDisk;
use types::ClusterId;

use super::case::{Cluster, Directory, Shape};
use super::diagnosis;
use super::site::{Site, initial_cluster};
use crate::backups::directory;
use crate::machine::Machine;
use crate::trace::Lines;

/// The write that all directories with data have, and the one that only the current ones have.
pub(super) const OLDER: Bytes = Bytes::from_static(b"<older>");
pub(super) const CURRENT: Bytes = Bytes::from_static(b"<current>");

pub(super) struct Fixture {
    pub disks: BTreeMap<(usize, Directory), SimDisk>,
    pub objects: BTreeMap<String, Bytes>,
    /// When the cluster stopped.
    pub end: Monotonic,
    /// Whether `doctor` warned that `auto` would not restore.
    pub was_warned: bool,
    pub cluster_id: Option<ClusterId>,
}

impl Fixture {
    pub fn new(cluster: Cluster, seed: u64) -> Result<Self, String> {
        let (mut site, mut disks) = (Site::new(cluster, seed, Lines::Last(0)), BTreeMap::new());
        if cluster.shape == Shape::GrownJoin {
            site.set_flags(0, Shape::Grown);
        }
        restart(&mut site);
        // This also raises the term above that of a restored cluster's first leader.
        site.set_flags(0, cluster.shape);
        restart(&mut site);
        write(&mut site, &OLDER)?;
        for number in site.all() {
            let options = &site.sim.machines[number].options;
            disks.insert((number, Directory::Empty), Machine::empty_disk(options));
            disks.insert((number, Directory::Older), site.image(number));
            let same = &*options.initial_cluster_token;
            for (kind, token) in [(Directory::SameToken, same), (Directory::NewToken, "new")] {
                let disk = restored(&site, number, token).map_err(|it| it.message().to_owned())?;
                disks.insert((number, kind), disk);
            }
        }
        // Older copies then elect a leader in a term that the current directories have used.
        if seed % 2 == 1 {
            restart(&mut site);
        }
        write(&mut site, &CURRENT)?;
        let was_warned = diagnosis::of(&mut site, 0).has("auto-restore-blocked");
        let cluster_id = site.sim.node(0).map(|node| node.cluster_id());
        disks.extend(site.all().map(|number| ((number, Directory::Current), site.image(number))));
        Ok(Self {
            disks,
            objects: site.bucket.objects(),
            end: site.sim.kernel.now(),
            was_warned,
            cluster_id,
        })
    }
}

fn restart(site: &mut Site) {
    site.all().for_each(|number| site.stop(number));
    site.all().for_each(|number| site.start(number));
    site.settle();
}

fn write(site: &mut Site, key: &Bytes) -> Result<(), String> {
    let is_written = site.put(0, key) && site.read_all().iter().all(Option::is_some);
    (is_written && site.back_up()).then_some(()).ok_or("the original cluster does not work".into())
}

fn restored(site: &Site, number: usize, token: &str) -> offline::error::Result<SimDisk> {
    let options = &site.sim.machines[number].options;
    let initial = initial_cluster(site.cluster.size()).parse().map_err(failure)?;
    let cluster = NewCluster::new(&options.name, &options.peer_urls, &initial, token)?;
    let timeline = site.sim.machines[number].backup.upgrade().map(|it| it.report().timeline);
    let disk = Machine::empty_disk(options);
    directory::build(&disk, &options.paths, |to| {
        directory::from_backup(&site.bucket, timeline.as_deref(), &cluster, Some(0), to)
    })?;
    Ok(disk)
}
