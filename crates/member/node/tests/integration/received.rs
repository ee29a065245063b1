//! A follower receives the leader's database, in which its only key is deleted and compacted.

use std::sync::Arc;

use data_dir::state_file::StateFile;
use env::RealClock;
use futures_util::FutureExt as _;
use node::Options;
use node::stepped::Worker;
use peer_api::Incoming;
use proto::etcdserverpb::{self as pb, CompactionRequest, DeleteRangeRequest, InternalRaftRequest};
use proto::raftpb::{Message, MessageType, Snapshot};
use snap::Snapshots;
use types::Index;

use crate::support::follower::{Follower, options};
use crate::support::stepped::{asleep, woken};
use crate::support::{get_here, put_request};
use crate::tokens::enabling;
use crate::watches::from_now;

fn snapshots_of(follower: &Follower) -> Snapshots {
    let disk = Arc::new(follower.member.disk.clone());
    Snapshots::new(disk, Arc::new(RealClock::new()), &options().paths.snap)
}

/// A snapshot and its database.
pub struct Transfer {
    pub snapshot: Snapshot,
    pub database: Vec<u8>,
}

impl Transfer {
    pub async fn new() -> Self {
        let delete = DeleteRangeRequest { key: "first".into(), ..Default::default() };
        let compaction = CompactionRequest { revision: 4, physical: false };
        Self::after(&[
            InternalRaftRequest { delete_range: Some(delete), ..Default::default() },
            put_request("second", "v"),
            InternalRaftRequest { compaction: Some(compaction), ..Default::default() },
        ])
        .await
    }

    /// Takes both from a member that has applied these further entries.
    async fn after(requests: &[InternalRaftRequest]) -> Self {
        let mut source = Follower::start(&Options { snapshot_count: 0, ..options() }).await;
        for request in requests {
            source.replicate(request);
            source.member.run(20, &Worker::ALL).await;
        }
        Self::from_source(source)
    }

    fn from_source(source: Follower) -> Self {
        Self {
            snapshot: snapshots_of(&source).load_newest().unwrap().snapshot.unwrap(),
            database: source.member.stop().content(&options().paths.database()).unwrap(),
        }
    }

    fn index(&self) -> Index {
        Index(self.snapshot.metadata.index)
    }

    fn message(&self, follower: &Follower) -> Message {
        let snapshot = Some(Box::new(self.snapshot.clone()));
        Message { snapshot, ..follower.message(MessageType::Snap) }
    }

    /// Steps the follower until it has installed the database. No task runs meanwhile.
    fn install_in(&self, follower: &mut Follower) {
        self.send_to(follower);
        let node = follower.member.node();
        assert_eq!(node.failure(), None);
        assert_eq!(node.view().index, self.index());
    }

    fn send_to(&self, follower: &mut Follower) {
        let mut writer = snapshots_of(follower).receive(self.index()).unwrap();
        writer.write(&self.database).unwrap();
        writer.finish().unwrap();

        let node = follower.member.node();
        node.receive(Incoming::Snapshot(Box::new(self.message(follower))));
        for worker in Worker::ALL.repeat(10) {
            follower.member.step(worker);
        }
    }
}

#[tokio::test]
async fn database_received_at_any_step_of_a_defrag_is_not_undone() {
    let transfer = Transfer::new().await;
    for rounds in 1..40 {
        let mut follower = Follower::start(&options()).await;
        let node = follower.member.node();
        let defrag = tokio::spawn(async move { node.maintenance().defragment().await });
        follower.member.run(rounds, &Worker::ALL).await;
        let was_finished = defrag.is_finished();

        transfer.install_in(&mut follower);
        assert_eq!(follower.member.done(defrag).await, Ok(()));

        // A start builds the key index from the file.
        let restarted = Follower::open(follower.member.stop(), &options()).await.unwrap();
        let node = restarted.member.node();
        assert_eq!(get_here(&node, "first"), None, "after {rounds} rounds");
        assert_eq!(get_here(&node, "second"), Some("v".to_owned()), "after {rounds} rounds");
        restarted.member.stop();
        if was_finished {
            return;
        }
    }
    panic!("the defragmentation never finished before the database arrived");
}

#[tokio::test]
async fn diverged_or_unconfirmed_database_is_kept_when_the_leaders_replaces_it() {
    let transfer = Transfer::new().await;
    let paths = options().paths;
    for marker in [StateFile::Diverged, StateFile::Unconfirmed] {
        let mut follower = Follower::start(&options()).await;
        paths.state_files(&follower.member.disk).write(marker, "").unwrap();

        transfer.install_in(&mut follower);
        let files = follower.member.after_power_cut().files();
        assert!(files.contains(&paths.kept_database(transfer.index())), "{files:?}");
    }
}

#[tokio::test]
async fn snapshot_message_without_its_database_is_dropped() {
    let transfer = Transfer::new().await;
    let mut follower = Follower::start(&options()).await;

    follower.receive(transfer.message(&follower));
    follower.member.settle().await;
    assert!(follower.member.node().raft().committed < transfer.index());
}

#[tokio::test]
async fn database_that_is_older_than_its_snapshot_is_never_served() {
    let mut transfer = Transfer::new().await;
    transfer.snapshot.metadata.index += 1;
    let mut follower = Follower::start(&options()).await;

    transfer.send_to(&mut follower);
    let node = follower.member.node();
    assert!(node.failure().unwrap().contains("database has entries up to"));
    assert_eq!(get_here(&node, "second"), None);
}

#[tokio::test]
async fn watcher_learns_of_the_events_that_a_received_database_has_compacted() {
    let transfer = Transfer::new().await;
    let mut follower = Follower::start(&options()).await;
    let (requests, mut stream) = follower.member.node().open_watch();
    requests.create(from_now()).await;
    follower.member.settle().await;

    transfer.install_in(&mut follower);
    let mut next = || stream.next().now_or_never().flatten().unwrap();
    assert!(next().created);
    assert_eq!(next().compact_revision, 4);
}

#[tokio::test]
async fn sleeping_read_and_compaction_are_woken_by_a_received_database() {
    let transfer = Transfer::new().await;
    let mut follower = Follower::start(&options()).await;
    let node = follower.member.node();
    let compaction = asleep(async move { node.maintenance().compacted(4).await }).await;

    // The read gets an index that only the received database has.
    let node = follower.member.node();
    let read = asleep(async move { node.linearize().await }).await;
    follower.member.settle().await;
    let entries = follower.network.take(MessageType::ReadIndex).pop().unwrap().entries;
    let index = transfer.index().get();
    follower.receive(Message { index, entries, ..follower.message(MessageType::ReadIndexResp) });
    follower.member.settle().await;
    assert!(!read.is_finished() && !compaction.is_finished());

    transfer.install_in(&mut follower);
    assert_eq!(woken("the read", read).await, Ok(()));
    assert_eq!(woken("the compaction", compaction).await, Ok(()));
}

#[tokio::test]
async fn watcher_gets_no_event_that_the_users_of_a_received_database_may_not_read() {
    let mut requests = vec![put_request("second", "v")];
    requests.extend(enabling());
    let transfer = Transfer::after(&requests).await;
    let mut follower = Follower::start(&options()).await;
    let mut watchers = Vec::new();
    for (user, is_permitted) in [("root", true), ("unknown", false)] {
        let (requests, stream) = follower.member.node().open_watch();
        requests.set_user(user);
        requests.create(from_now()).await;
        watchers.push((requests, stream, is_permitted));
    }
    follower.member.settle().await;

    transfer.install_in(&mut follower);
    follower.member.settle().await;

    for (_requests, mut stream, is_permitted) in watchers {
        let mut next = || stream.next().now_or_never().flatten().unwrap();
        assert!(next().created);
        let response = next();
        assert_eq!(response.events.is_empty(), !is_permitted);
        assert_eq!(response.canceled, !is_permitted);
    }
}

#[tokio::test]
async fn watcher_ends_if_a_received_database_has_another_user_of_its_name() {
    let add = |hash: &str| {
        let name = "ann".to_owned();
        let user =
            pb::AuthUserAddRequest { name, hashed_password: hash.into(), ..Default::default() };
        let grant = pb::AuthUserGrantRoleRequest { user: "ann".into(), role: "root".into() };
        [
            InternalRaftRequest { auth_user_add: Some(user), ..Default::default() },
            InternalRaftRequest { auth_user_grant_role: Some(grant), ..Default::default() },
        ]
    };
    let delete = pb::AuthUserDeleteRequest { name: "ann".to_owned() };
    let mut requests = Vec::from(add("AAAA"));
    requests.push(InternalRaftRequest { auth_user_delete: Some(delete), ..Default::default() });
    requests.extend(add("BBBB"));
    requests.push(put_request("second", "v"));
    requests.extend(enabling());
    let transfer = Transfer::after(&requests).await;

    let mut follower = Follower::start(&options()).await;
    for request in &requests[..2] {
        follower.replicate(request);
        follower.member.run(20, &Worker::ALL).await;
    }
    let mut watchers = Vec::new();
    for (user, goes_on) in [("root", true), ("ann", false)] {
        let (requests, stream) = follower.member.node().open_watch();
        requests.set_user(user);
        requests.create(from_now()).await;
        watchers.push((requests, stream, goes_on));
    }
    follower.member.settle().await;

    transfer.install_in(&mut follower);
    follower.member.settle().await;

    for (_requests, mut stream, goes_on) in watchers {
        assert!(stream.next().now_or_never().flatten().unwrap().created);
        let next = stream.next().now_or_never().expect("an event, or the end of the stream");
        assert_eq!(next.map(|response| response.events.len()), goes_on.then_some(1));
    }
}

#[tokio::test]
async fn transport_learns_of_a_removal_from_an_entry_a_received_database_and_a_restart() {
    let mut source = Follower::start(&Options { snapshot_count: 0, ..options() }).await;
    let Message { from, to, .. } = source.message(MessageType::App);
    let members = Vec::from_iter(source.member.node().view().cluster.members().map(|it| it.id));
    let third = members.into_iter().find(|id| ![from, to].contains(&id.get())).unwrap();
    source.replicate_removal(third);
    source.member.run(20, &Worker::ALL).await;
    assert_eq!(source.network.removed(), [third]);

    let mut follower = Follower::start(&options()).await;
    Transfer::from_source(source).install_in(&mut follower);
    assert_eq!(follower.network.removed(), [third]);

    let follower = follower.restart(&options()).await.unwrap();
    assert_eq!(follower.network.removed(), [third]);
}

/// The entries that the database replaces may have changed a password.
#[tokio::test]
async fn received_database_invalidates_simple_tokens() {
    let login = pb::InternalAuthenticateRequest {
        name: "root".to_owned(),
        simple_token: "letters".to_owned(),
        ..Default::default()
    };
    let mut requests = enabling().to_vec();
    requests.push(InternalRaftRequest { authenticate: Some(login), ..Default::default() });
    let mut follower = Follower::start(&options()).await;
    for request in &requests {
        follower.replicate(request);
        follower.member.run(20, &Worker::ALL).await;
    }
    let node = follower.member.node();
    let token = format!("letters.{}", node.view().index.get() - 1);
    let identify = || node.tokens().identify_again(&node.view(), &token);
    assert_eq!(identify().unwrap().user, "root");

    requests.push(put_request("second", "v"));
    Transfer::after(&requests).await.install_in(&mut follower);
    assert_eq!(identify(), Err(auth::Error::InvalidAuthToken));
}
