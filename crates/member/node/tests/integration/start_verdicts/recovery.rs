//! What a restart makes of files that a restore, an earlier release or an operator has left.

use std::path::Path;

use data_dir::state_file::StateFile;
use env::Disk as _;
use membership::{Change, Member};
use node::{Error, Limits, Options};
use prost::Message as _;
use proto::raftpb::{Entry, Message, MessageType};
use startup::Remedy;
use types::{Index, MemberId, Term};

use super::directory::{Directory, EARLY, LATE, plain, with_snapshots};
use super::{copy_of, layouts};
use crate::support::follower::{self, Follower};
use crate::support::stepped::SteppedMember;
use crate::support::{get_here, put_request};

fn empty() -> Directory {
    Directory::empty(&layouts()[0])
}

fn copy_files(directory: &Directory, from: &Path, to: &Path) {
    for file in directory.disk.files().into_iter().filter(|file| file.starts_with(from)) {
        let content = directory.disk.content(&file).unwrap();
        directory.disk.put_file(&to.join(file.file_name().unwrap()), &content);
    }
}

fn remove_files(directory: &Directory, dir: &Path) {
    for file in directory.disk.files().into_iter().filter(|file| file.starts_with(dir)) {
        directory.disk.remove_file(&file).unwrap();
    }
}

async fn remedy(directory: &Directory) -> String {
    let error = directory.open().await.err().unwrap();
    Remedy::of(&directory.disk, &directory.options, &error).unwrap().command
}

#[tokio::test]
async fn marker_of_lost_data_outlasts_a_restore_only_if_that_has_run_since() {
    let restored = empty().restored(EARLY);
    let used = restored.after_run(LATE, plain).await;

    for (directory, is_refused) in [(restored, false), (used, true)] {
        directory.options.paths.state_files(&directory.disk).write(StateFile::Lost, "").unwrap();
        let started = directory.open().await;
        assert_eq!(matches!(started, Err(Error::LostData { .. })), is_refused);
        assert_eq!(started.is_ok(), !is_refused);
    }
}

#[tokio::test]
async fn history_of_a_used_log_shows_that_the_state_files_precede_the_restore() {
    let restored = empty().restored(EARLY);
    let paths = &restored.options.paths;
    let record = membership::history::Record::default();
    assert!(!record.fits_unused_restore());
    paths.state_files(&restored.disk).write(StateFile::History, &record.text()).unwrap();
    paths.state_files(&restored.disk).write(StateFile::Resynced, "").unwrap();

    let member = restored.open().await.unwrap();

    assert!(!paths.state_files(&member.disk).has(StateFile::Resynced).unwrap());
}

#[tokio::test]
async fn restored_data_needs_a_confirmation_unless_the_member_is_the_only_voter() {
    for (peers, is_unconfirmed) in [("", false), (",m2=http://127.0.0.2:2380", true)] {
        let mut empty = empty();
        empty.options.initial_cluster += peers;

        let member = empty.restored(EARLY).open().await.unwrap();
        let files = empty.options.paths.state_files(&member.disk);
        assert_eq!(files.has(StateFile::Unconfirmed).unwrap(), is_unconfirmed);
    }
}

#[tokio::test]
async fn restore_without_wal_dir_starts_once_its_wal_is_there() {
    let [default, separate] = layouts();
    let mut restored = empty().restored(EARLY);
    restored.options.paths = separate.clone();
    assert!(matches!(restored.open().await, Err(Error::RestoredWalElsewhere { .. })));

    copy_files(&restored, &default.wal, &separate.wal);
    assert!(get_here(&restored.open().await.unwrap().node(), "0").is_some());
}

#[tokio::test]
async fn restored_wal_does_not_rebuild_its_database() {
    let restored = empty().restored(EARLY);
    remove_files(&restored, &restored.options.paths.snap);
    let started = restored.open().await;
    assert!(matches!(started, Err(Error::DatabaseMissing { snapshot: Index(1), .. })));
}

#[tokio::test]
async fn wal_that_an_earlier_releases_repair_has_kept_is_ignored() {
    let directory = empty().after_run(EARLY, plain).await;
    let wal = &directory.options.paths.wal;
    let [_, kept] = data_dir::swapped_wal_dirs(wal);
    copy_files(&directory, wal, &kept);

    assert!(get_here(&directory.open().await.unwrap().node(), "0").is_some());
}

#[tokio::test]
async fn sole_member_is_told_how_to_go_on_with_its_one_good_file() {
    let early = empty().after_run(EARLY, plain).await;
    let intact = early.after_run(LATE, with_snapshots).await.without_checksums();
    let paths = &intact.options.paths;

    let without_wal = intact.on(copy_of(&intact.disk));
    remove_files(&without_wal, &paths.wal);
    let command = remedy(&without_wal).await;
    assert!(command.starts_with("etcdutl snapshot restore"), "{command}");

    let without_database = intact.on(copy_of(&intact.disk));
    without_database.disk.remove_file(&paths.database()).unwrap();
    let command = remedy(&without_database).await;
    assert!(command.contains("mv /data/member/snap/db /data/member/snap/*.snap "), "{command}");
}

/// A restored database keeps the configuration of the original cluster, whose IDs can recur.
#[tokio::test]
async fn snapshot_overrules_a_stored_configuration_that_no_later_entry_has_written() {
    let empty = empty();
    let options = Options { snapshot_count: 0, ..empty.options.clone() };
    let mut member = SteppedMember::start_on(copy_of(&empty.disk), &options).await;
    let peer_urls = vec!["http://127.0.0.2:2380".to_owned()];
    let learner = Member { id: MemberId(2), peer_urls, is_learner: true, ..Member::default() };
    let node = member.node();
    let added =
        tokio::spawn(async move { node.cluster().change_members(Change::Add(learner)).await });
    member.done(added).await.unwrap();
    member.settle().await;

    let outdated =
        empty.on(member.stop()).edited(|_, position| position.conf_state.learners.clear());
    let restarted = outdated.after_run(LATE, with_snapshots).await;
    let records = wal::valid_snapshot_entries(&restarted.disk, &options.paths.wal).unwrap();
    assert_eq!(records.last().unwrap().conf_state.as_ref().unwrap().learners, [2]);
}

#[tokio::test]
async fn entries_that_do_not_fit_into_memory_keep_their_terms() {
    let options = follower::options();
    let mut follower = Follower::start(&options).await;
    follower.term = 3;
    follower.replicate(&put_request("applied", "v"));
    follower.member.settle().await;

    // Large entries follow the first of term 3, which is the last that the member applies.
    for _ in 0..3 {
        let append = follower.message(MessageType::App);
        let data = put_request("tail", &"v".repeat(2000)).encode_to_vec().into();
        let entry = Entry { index: append.index + 1, term: 3, data, ..Default::default() };
        follower.receive(Message { entries: vec![entry], ..append });
        follower.member.settle().await;
    }

    let options = Options { limits: Limits { raft_log_bytes: 3000, ..options.limits }, ..options };
    let restarted = follower.restart(&options);
    assert_eq!(restarted.await.unwrap().member.node().view().term, Term(3));
}
