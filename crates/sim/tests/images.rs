//! A member recovers every acknowledged write from any crash image, at any crash point.

use std::collections::BTreeSet;
use std::path::Path;

use sim::{Images, Life, Story};
use simenv::{Crash, SimDisk};

/// Distinct images per workload in a debug build. `OXETCD_IMAGES` overrides it.
const IMAGES: u64 = 60;
/// Random images per crash point.
const BY_CHANCE: u64 = 3;
/// The approximate number of new images per crash point.
const EACH: usize = 8;
/// The minimum number of images to take from a recording, because all recordings share their first
/// crash point.
const FEWEST: usize = 4 * EACH;
/// A workload fails if its recordings yield less than one new image each, beyond this allowance.
const LIVES_SPARE: u64 = 20;
/// The seed of the first recording. Later ones count up from it.
const FIRST_LIFE: u64 = 7;

#[test]
fn every_image_of_a_life_is_recovered() {
    let wanted = Story::ALL.len() * sim::count("OXETCD_IMAGES", IMAGES) as usize;
    let mut tellings = Story::ALL.map(Telling::of);
    // Recordings start alike, and several crash points may give the same image. Count each once.
    let mut disks = BTreeSet::<u64>::new();
    while disks.len() < wanted {
        let more = (wanted - disks.len()).div_ceil(Story::ALL.len());
        std::thread::scope(|scope| {
            for telling in &mut tellings {
                scope.spawn(move || telling.go_on(more));
            }
        });
        disks.extend(tellings.iter().flat_map(|telling| &telling.disks));
    }
    for Telling { story, lives, moments, recoveries, disks } in &tellings {
        let disks = disks.len();
        println!(
            "{story:?}: {disks} disks, {recoveries} recoveries, {moments} moments, {lives} lives"
        );
    }
    let recoveries: usize = tellings.iter().map(|telling| telling.recoveries).sum();
    sim::remark(&format!(
        "{} crash images of {} stories, no two alike, in {recoveries} recoveries",
        disks.len(),
        Story::ALL.len()
    ));
}

/// The images recovered so far for one workload.
struct Telling {
    story: Story,
    lives: u64,
    moments: usize,
    recoveries: usize,
    /// The digests of the images.
    disks: BTreeSet<u64>,
}

impl Telling {
    const fn of(story: Story) -> Self {
        Self { story, lives: 0, moments: 0, recoveries: 0, disks: BTreeSet::new() }
    }

    /// Runs further recordings until they have produced `more` new images.
    fn go_on(&mut self, more: usize) {
        let (wanted, lives_max) = (self.disks.len() + more, self.lives + more as u64 + LIVES_SPARE);
        while self.disks.len() < wanted {
            let (story, disks) = (self.story, self.disks.len());
            assert!(self.lives < lives_max, "{story:?}: {disks} images of {wanted}");
            self.recover(&Life::of(story, FIRST_LIFE + self.lives), wanted - disks);
            self.lives += 1;
        }
    }

    /// Recovers about `wanted` images, from crash points spread over the whole recording.
    fn recover(&mut self, life: &Life, wanted: usize) {
        let (story, step) = (self.story, (life.moments() * EACH / wanted.max(FEWEST)).max(1));
        let mut images = Images::default();
        for (moment, crash) in life.crashes().enumerate().step_by(step) {
            let those = images.of(&crash, BY_CHANCE, moment as u64);
            self.moments += usize::from(!those.is_empty());
            for (number, image) in those.into_iter().enumerate() {
                self.disks.insert(image.digest());
                life.recover(&crash, image, moment as u64).unwrap_or_else(|wrong| {
                    panic!(
                        "{story:?}, life {}, moment {moment}, image {number}: {wrong}",
                        self.lives
                    )
                });
                self.recoveries += 1;
            }
        }
    }
}

#[test]
fn a_member_that_lost_something_is_noticed() {
    for story in Story::ALL {
        let life = Life::of(story, FIRST_LIFE);
        let is_owed = |crash: &Crash| crash.mark().is_some();
        let crashes: Vec<Crash> = life.crashes().filter(is_owed).collect();
        // Late enough that, in a multi-member cluster, the acknowledged writes depend on this
        // member.
        for late in [crashes.len() * 3 / 4, crashes.len() - 1] {
            let empty = SimDisk::new();
            empty.put_dir(Path::new("/m1"));
            // A write may be on disk before it is acknowledged, but not before the previous write
            // is.
            let before = |mark: Option<u64>| crashes.iter().rev().find(|crash| crash.mark() < mark);
            let older = before(crashes[late].mark()).and_then(|crash| before(crash.mark()));
            for lost in [Some(empty), older.map(Crash::everything)].into_iter().flatten() {
                let recovered = life.recover(&crashes[late], lost, 1);
                assert!(recovered.is_err(), "{story:?}, moment {late}: nobody misses anything");
            }
        }
    }
}
