//! A repair or a resync keeps the member's database unless a peer's copy fits.

use data_dir::state_file::StateFile;
use env::Disk as _;
use node::{Error, Options};
use types::ClusterId;

use crate::received::Transfer;
use crate::support::follower::{Follower, options};
use crate::support::get_here;

const SOURCE: &str = "http://127.0.0.2:2380";

/// A member that has a snapshot, and whose peers offer `copy` but send only `sent` bytes of it.
async fn offered(copy: &Transfer, sent: usize) -> Follower {
    let mut follower = Follower::start(&Options { snapshot_count: 0, ..options() }).await;
    follower.member.settle().await;
    let cluster = follower.member.node().ids().0;

    let mut offer = [1, copy.database.len() as u64].map(u64::to_le_bytes).concat();
    copy.snapshot.encode(&mut offer);
    follower.network.respond(cluster, "/members/copies", offer);
    follower.network.respond(cluster, "/members/copies/1/0", copy.database[..sent].to_vec());
    follower.network.respond(cluster, &format!("/members/copies/1/{sent}"), "");
    follower
}

async fn resync_fails(follower: Follower, options: &Options, reason: &str) {
    options.paths.state_files(&follower.member.disk).write(StateFile::Resync, SOURCE).unwrap();
    let mut member = follower.restart(options).await.unwrap().member;

    let node = member.node();
    assert!(get_here(&node, "first").is_some());
    let report = member.done(tokio::spawn(async move { node.agreement().report().await })).await;
    assert!(report.resync_error.contains(reason), "{report:?}");
}

#[tokio::test]
async fn resync_refuses_a_truncated_copy() {
    let follower = offered(&Transfer::new().await, 4096).await;
    resync_fails(follower, &options(), "ends after 4096 bytes").await;
}

#[tokio::test]
async fn resync_refuses_a_copy_from_before_the_wal() {
    let mut copy = Transfer::new().await;
    copy.snapshot.metadata.index = 1;
    resync_fails(offered(&copy, copy.database.len()).await, &options(), "too old").await;
}

#[tokio::test]
async fn resync_refuses_a_copy_without_this_member() {
    let mut copy = Transfer::new().await;
    copy.snapshot.metadata.conf_state.voters = vec![7];
    resync_fails(offered(&copy, copy.database.len()).await, &options(), "no longer a member").await;
}

#[tokio::test]
async fn forced_start_cancels_a_resync() {
    let copy = Transfer::new().await;
    let forced = Options { force_new_cluster: true, ..options() };
    resync_fails(offered(&copy, copy.database.len()).await, &forced, "--force-new-cluster").await;
}

#[tokio::test]
async fn change_of_history_stays_pending_while_the_member_has_no_database() {
    let disk = Follower::start(&options()).await.member.stop();
    let paths = options().paths;
    let request = format!("{SOURCE}\nhistory {}", membership::history::Record::default().text());
    paths.state_files(&disk).write(StateFile::Resync, &request).unwrap();
    disk.remove_file(&paths.database()).unwrap();

    let error = Follower::open(disk.clone(), &options()).await.err().unwrap();
    assert!(error.to_string().contains("interrupted resync"), "{error}");
    assert!(paths.state_files(&disk).has(StateFile::Resync).unwrap());
}

#[tokio::test]
async fn repair_takes_no_copy_from_another_cluster() {
    let copy = Transfer::new().await;
    let follower = offered(&copy, copy.database.len()).await;
    let cluster = follower.member.node().ids().0;
    let disk = follower.member.stop();
    let options = options();
    options.paths.state_files(&disk).write(StateFile::RolledBack, "").unwrap();
    let open = || Follower::open_among(follower.network.clone(), disk.clone(), &options);

    follower.network.respond(ClusterId(7), "/members", "[]");
    assert!(matches!(open().await, Err(Error::RolledBack)));

    follower.network.respond(cluster, "/members", "[]");
    assert!(get_here(&open().await.unwrap().member.node(), "second").is_some());
}
