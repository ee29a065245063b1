//! A member recovers every acknowledged write from any crash image, at any crash point.

use std::collections::BTreeSet;
use std::path::Path;

use sim::{Images, Recording, Workload};
use simenv::{Crash, SimDisk};

/// Distinct images per workload in a debug build. `OXETCD_IMAGES` overrides it.
const IMAGES: u64 = 60;
/// Random images per crash point.
const SAMPLES: u64 = 3;
/// The approximate number of new images per crash point.
const IMAGES_PER_POINT: usize = 8;
/// The minimum number of images to take from a recording, because all recordings share their first
/// crash point.
const IMAGES_MIN: usize = 4 * IMAGES_PER_POINT;
/// A workload fails if its recordings yield less than one new image each, beyond this allowance.
const SPARE_RECORDINGS: u64 = 20;
/// The seed of the first recording. Later ones count up from it.
const FIRST_SEED: u64 = 7;

#[test]
fn member_recovers_from_every_crash_image() {
    let wanted = Workload::ALL.len() * sim::count("OXETCD_IMAGES", IMAGES) as usize;
    let mut coverages = Workload::ALL.map(Coverage::of);
    // Recordings start alike, and several crash points may give the same image. Count each once.
    let mut disks = BTreeSet::<u64>::new();
    while disks.len() < wanted {
        let more = (wanted - disks.len()).div_ceil(Workload::ALL.len());
        std::thread::scope(|scope| {
            for coverage in &mut coverages {
                scope.spawn(move || coverage.extend_by(more));
            }
        });
        disks.extend(coverages.iter().flat_map(|coverage| &coverage.disks));
    }
    for Coverage { workload, recordings, crash_points, recoveries, disks } in &coverages {
        let disks = disks.len();
        println!(
            "{workload:?}: {disks} disks, {recoveries} recoveries, {crash_points} crash points, \
             {recordings} recordings"
        );
    }
    let recoveries: usize = coverages.iter().map(|coverage| coverage.recoveries).sum();
    sim::remark(&format!(
        "{} crash images of {} workloads, all distinct, in {recoveries} recoveries",
        disks.len(),
        Workload::ALL.len()
    ));
}

/// The images recovered so far for one workload.
struct Coverage {
    workload: Workload,
    recordings: u64,
    crash_points: usize,
    recoveries: usize,
    /// The digests of the images.
    disks: BTreeSet<u64>,
}

impl Coverage {
    const fn of(workload: Workload) -> Self {
        Self { workload, recordings: 0, crash_points: 0, recoveries: 0, disks: BTreeSet::new() }
    }

    /// Runs further recordings until they have produced `more` new images.
    fn extend_by(&mut self, more: usize) {
        let (wanted, recordings_max) =
            (self.disks.len() + more, self.recordings + more as u64 + SPARE_RECORDINGS);
        while self.disks.len() < wanted {
            let (workload, disks) = (self.workload, self.disks.len());
            assert!(self.recordings < recordings_max, "{workload:?}: {disks} images of {wanted}");
            self.recover(&Recording::of(workload, FIRST_SEED + self.recordings), wanted - disks);
            self.recordings += 1;
        }
    }

    /// Recovers about `wanted` images, from crash points spread over the whole recording.
    fn recover(&mut self, recording: &Recording, wanted: usize) {
        let (workload, step) = (
            self.workload,
            (recording.crash_points() * IMAGES_PER_POINT / wanted.max(IMAGES_MIN)).max(1),
        );
        let mut images = Images::default();
        for (crash_point, crash) in recording.crashes().enumerate().step_by(step) {
            let batch = images.of(&crash, SAMPLES, crash_point as u64);
            self.crash_points += usize::from(!batch.is_empty());
            for (number, image) in batch.into_iter().enumerate() {
                self.disks.insert(image.digest());
                recording.recover(&crash, image, crash_point as u64).unwrap_or_else(|violation| {
                    panic!(
                        "{workload:?}, recording {}, crash point {crash_point}, image {number}: \
                         {violation}",
                        self.recordings
                    )
                });
                self.recoveries += 1;
            }
        }
    }
}

#[test]
fn recovery_check_detects_lost_data() {
    for workload in Workload::ALL {
        let recording = Recording::of(workload, FIRST_SEED);
        let has_acknowledged = |crash: &Crash| crash.marker().is_some();
        let crashes: Vec<Crash> = recording.crashes().filter(has_acknowledged).collect();
        // Late enough that, in a multi-member cluster, the acknowledged writes depend on this
        // member.
        for late in [crashes.len() * 3 / 4, crashes.len() - 1] {
            let empty = SimDisk::new();
            empty.put_dir(Path::new("/m1"));
            // A write may be on disk before it is acknowledged, but not before the previous write
            // is.
            let before =
                |mark: Option<u64>| crashes.iter().rev().find(|crash| crash.marker() < mark);
            let older = before(crashes[late].marker()).and_then(|crash| before(crash.marker()));
            for lost in [Some(empty), older.map(Crash::everything)].into_iter().flatten() {
                let recovered = recording.recover(&crashes[late], lost, 1);
                assert!(recovered.is_err(), "{workload:?}, point {late}: the loss went undetected");
            }
        }
    }
}
