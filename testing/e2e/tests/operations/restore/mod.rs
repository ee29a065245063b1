//! Continuous backup under load and leader kills: random revisions restore to what the live cluster
//! had, and the newest point restores a destroyed cluster.
//!
//! `OXETCD_BACKUP_KILLS` sets the number of leader kills. Three revisions are restored for each.

mod contents;
mod scenario;
pub mod seaweedfs;

use e2e::clusters::Membership;
use e2e::count;
use harness::Folder;

use self::scenario::{Backup, Scenario};
use self::seaweedfs::SeaweedFs;
use super::{go, oxetcd};

fn kills() -> u64 {
    count("OXETCD_BACKUP_KILLS", 1)
}

fn directory(folder: &Folder) -> Backup {
    Backup { url: format!("file://{}", folder.path().display()), variables: Vec::new() }
}

/// Starts three oxetcd members that all have the flag.
async fn three_members(backup: Backup) -> Scenario {
    let mut cluster = scenario::cluster(oxetcd());
    backup.configure(cluster.member(0));
    cluster.start().unwrap();
    // The others join an existing timeline, so that the test has exactly one.
    backup.wait_for(1);
    for position in 1..3 {
        cluster.member(position).terminate().unwrap();
        backup.configure(cluster.member(position));
        cluster.member(position).start().unwrap();
    }
    Scenario::start(cluster, backup).await
}

#[test]
fn revisions_restore_after_leader_kills() {
    e2e::runtime().block_on(async {
        let folder = Folder::new("backup").unwrap();
        let mut scenario = three_members(directory(&folder)).await;
        for kill in 0..kills() {
            scenario.round().await;
            if kill % 3 == 0 {
                scenario.back_up_now();
            }
        }
        scenario.destroy_and_restore().await;
    });
}

#[test]
fn a_learner_backs_up_three_go_voters() {
    e2e::runtime().block_on(async {
        let folder = Folder::new("backup").unwrap();
        let (backup, mut cluster) = (directory(&folder), scenario::cluster(go()));
        cluster.start().unwrap();
        let learner = cluster.add(oxetcd()).unwrap();
        backup.configure(cluster.member(learner));
        cluster.member(learner).options.arguments.push("--backup-full-interval=5s".to_owned());
        let (endpoint, url) = (cluster.members()[0].endpoint(), cluster.member(learner).peer_url());
        Membership::through(&endpoint).add_learner(&url).await;
        // A learner takes the members from any voter, so all must have applied the change.
        for voter in &cluster.endpoints()[..learner] {
            contents::linearize(voter).await;
        }
        cluster.member(learner).spawn().unwrap();
        let mut scenario = Scenario::start(cluster, backup).await;
        for _ in 0..kills() {
            scenario.round().await;
        }
        scenario.destroy_and_restore().await;
    });
}

#[test]
#[ignore = "installs SeaweedFS from conda-forge"]
fn revisions_restore_from_s3_after_an_outage() {
    /// Larger objects are uploaded in parts.
    const PART_BYTES: u64 = 8 << 20;
    /// The most keys in one page of a listing.
    const PAGE_OBJECTS: usize = 1000;
    e2e::runtime().block_on(async {
        let server = SeaweedFs::start();
        let mut scenario = three_members(server.backup()).await;
        let timeline = format!("v1/{}", scenario.timeline());
        // These sort before the backup's own objects, which are then all on a later page.
        (0..PAGE_OBJECTS + 10).for_each(|it| server.put(&format!("{timeline}/foreign-{it}")));
        scenario.write_random_bytes(PART_BYTES + (1 << 20)).await;
        scenario.back_up_now();
        assert!(server.sizes(&format!("{timeline}/full")).iter().any(|bytes| *bytes > PART_BYTES));

        server.pause();
        scenario.round().await;
        server.resume();
        scenario.destroy_and_restore().await;
    });
}
