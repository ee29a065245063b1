//! A repair or a resync keeps the member's database unless a peer's copy fits.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};

use data_dir::state_file::StateFile;
use env::Disk as _;
use membership::{Change, Member};
use node::{Error, Options};
use peer_api::{Alone, Identity, Network, PeerRequest, Peers, ResolveFuture, ResponseFuture};
use proto::raftpb::{Entry, EntryType, Message, MessageType};
use types::{ClusterId, MemberId, Term};

use crate::received::Transfer;
use crate::support::follower::{Follower, Recorder, options};
use crate::support::stepped::SteppedMember;
use crate::support::{get_here, put_request};

const SOURCE: &str = "http://127.0.0.2:2380";

/// A member that has a snapshot, and whose peers offer `copy` but send only `sent` bytes of it.
async fn offered(copy: &Transfer, sent: usize) -> Follower {
    let mut follower = Follower::start(&Options { snapshot_count: 0, ..options() }).await;
    follower.member.settle().await;
    offer_to(&follower, copy, sent);
    follower
}

fn offer_to(follower: &Follower, copy: &Transfer, sent: usize) {
    let cluster = follower.member.node().cluster_id();
    let mut offer = [1, copy.database.len() as u64].map(u64::to_le_bytes).concat();
    copy.snapshot.encode(&mut offer);
    follower.network.respond(cluster, "/members/copies", offer);
    follower.network.respond(cluster, "/members/copies/1/0", copy.database[..sent].to_vec());
    follower.network.respond(cluster, &format!("/members/copies/1/{sent}"), "");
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

/// Peers that also keep the requests that they receive.
struct Sources {
    network: Recorder,
    requests: Mutex<Vec<PeerRequest>>,
    /// How many requests for a copy fail before one succeeds.
    failures: usize,
}

impl Sources {
    /// The body of the first request for `path`.
    fn body_of(&self, path: &str) -> Option<Vec<u8>> {
        let requests = self.requests.lock().unwrap();
        let (_, body) = requests.iter().find(|request| request.path == path)?.body.as_ref()?;
        Some(body.to_vec())
    }
}

impl Network for Sources {
    fn request(&self, request: PeerRequest) -> ResponseFuture {
        let mut requests = self.requests.lock().unwrap();
        requests.push(request.clone());

        let is_for_copy = |request: &PeerRequest| request.path == "/members/copies";
        let attempts = requests.iter().filter(|it| is_for_copy(it)).count();
        if is_for_copy(&request) && attempts <= self.failures {
            return Alone.request(request);
        }
        self.network.request(request)
    }

    fn resolve(&self, host: &str) -> ResolveFuture {
        self.network.resolve(host)
    }

    fn enter(&self, identity: &Identity) -> Arc<dyn Peers> {
        self.network.enter(identity)
    }
}

/// Restarts the member with `request` as its resync request.
async fn resync(follower: Follower, request: &[u8]) -> (SteppedMember, Arc<Sources>) {
    let disk = follower.member.stop();
    disk.put_file(&options().paths.state_files(&disk).path(StateFile::Resync), request);

    let sources =
        Arc::new(Sources { network: follower.network, requests: Mutex::default(), failures: 0 });
    let member = SteppedMember::open(disk, Arc::<Sources>::clone(&sources), &options()).await;
    (member.unwrap(), sources)
}

#[tokio::test]
async fn resync_from_the_majority_refuses_a_source_that_has_diverged() {
    let copy = Transfer::new().await;
    let follower = offered(&copy, copy.database.len()).await;
    // Field 7 of the response, `is_diverged`.
    follower.network.respond(
        follower.member.node().cluster_id(),
        "/members/digest",
        vec![7 << 3, 1],
    );

    let (member, sources) = resync(follower, format!("{SOURCE}\nmajority").as_bytes()).await;
    assert!(get_here(&member.node(), "first").is_some());

    // A peer reports nothing to a request with another version, which is field 1.
    let version = u8::try_from(apply::Digest::VERSION).unwrap();
    assert_eq!(sources.body_of("/members/digest"), Some(vec![1 << 3, version]));
}

#[tokio::test]
async fn resync_needs_a_settled_copy_only_if_it_discards_the_wal() {
    let copy = Transfer::new().await;
    let history = format!("\nhistory {}", membership::history::Record::default().text());

    for (history, kind) in [("", "chosen"), (&*history, "settled")] {
        let follower = offered(&copy, copy.database.len()).await;
        let request = format!("{SOURCE}\nmajority{history}");
        let (member, sources) = resync(follower, request.as_bytes()).await;

        assert!(get_here(&member.node(), "second").is_some());
        assert!(sources.body_of("/members/copies").unwrap().starts_with(kind.as_bytes()), "{kind}");
        // A backup must learn that the served data of this history was replaced.
        let is_recorded = options().paths.state_files(&member.disk).has(StateFile::Resynced);
        assert_eq!(is_recorded.unwrap(), history.is_empty());
        assert!(member.metrics().contains("oxetcd_repairs_total{cause=\"resync\"} 1"));
    }
}

/// Without the snapshot, a later start could replay the entries that made the member diverge.
#[tokio::test]
async fn resync_records_a_snapshot_even_if_the_wal_has_the_copys_last_entry() {
    let copy = Transfer::new().await;
    let mut follower = Follower::start(&options()).await;
    while follower.message(MessageType::App).index < copy.snapshot.metadata.index {
        follower.replicate(&put_request("diverged", "v"));
        follower.member.settle().await;
    }
    offer_to(&follower, &copy, copy.database.len());

    let (member, _) = resync(follower, SOURCE.as_bytes()).await;

    assert!(get_here(&member.node(), "diverged").is_none());
    let records = wal::valid_snapshot_entries(&member.disk, &options().paths.wal).unwrap();
    assert_eq!(records.last().unwrap().index, copy.snapshot.metadata.index);
}

#[tokio::test]
async fn unreadable_resync_request_is_dropped() {
    let (member, _) = resync(Follower::start(&options()).await, b"\xff").await;
    assert!(get_here(&member.node(), "first").is_some());
    assert!(!options().paths.state_files(&member.disk).has(StateFile::Resync).unwrap());
}

#[tokio::test]
async fn repair_from_a_copy_beyond_the_wal_keeps_the_members_term() {
    let copy = Transfer::new().await;
    let mut follower = offered(&copy, copy.database.len()).await;
    follower.network.respond(follower.member.node().cluster_id(), "/members", "[]");
    follower.term = 6;
    follower.receive(follower.message(MessageType::Heartbeat));
    follower.member.settle().await;

    let options = options();
    options.paths.state_files(&follower.member.disk).write(StateFile::RolledBack, "").unwrap();
    let repaired = follower.restart(&options).await.unwrap().member;

    assert!(get_here(&repaired.node(), "second").is_some());
    assert_eq!(repaired.node().raft().term, Term(6));
    assert!(repaired.metrics().contains("oxetcd_repairs_total{cause=\"wal\"} 0"));
}

#[tokio::test]
async fn repair_retries_after_every_peer_has_failed_to_provide_a_copy() {
    let copy = Transfer::new().await;
    let follower = offered(&copy, copy.database.len()).await;
    follower.network.respond(follower.member.node().cluster_id(), "/members", "[]");
    let disk = follower.member.stop();
    let options = options();
    options.paths.state_files(&disk).write(StateFile::RolledBack, "").unwrap();

    // Each of the two peers fails twice.
    let sources = Sources { network: follower.network, requests: Mutex::default(), failures: 4 };
    let repaired = SteppedMember::open(disk, Arc::new(sources), &options).await.unwrap();

    assert!(get_here(&repaired.node(), "second").is_some());
}

#[tokio::test]
async fn repair_queries_the_statuses_with_the_cluster_id_that_0_7_0_requires() {
    let copy = Transfer::new().await;
    let follower = offered(&copy, copy.database.len()).await;
    let cluster = follower.member.node().cluster_id();
    follower.network.respond(cluster, "/members", "[]");
    let disk = follower.member.stop();
    options().paths.state_files(&disk).write(StateFile::RolledBack, "").unwrap();

    let sources =
        Arc::new(Sources { network: follower.network, requests: Mutex::default(), failures: 0 });
    SteppedMember::open(disk, Arc::<Sources>::clone(&sources), &options()).await.unwrap();

    let requests = sources.requests.lock().unwrap();
    let in_repair = requests.iter().take_while(|request| request.path != "/members/copies");
    let statuses = in_repair.filter(|request| request.path == "/members/status");
    assert_eq!(Vec::from_iter(statuses.map(|request| request.cluster)), [Some(cluster); 2]);
}

#[tokio::test]
async fn repair_wakes_the_task_that_waits_for_its_beginning() {
    let follower = Follower::start(&options()).await;
    let options = options();
    let mut began = Box::pin(options.repair_began.wait());
    let wakes = Arc::new(Wakes::default());
    let waker = Waker::from(Arc::clone(&wakes));
    assert!(began.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

    // No peer responds, so the repair begins but fails.
    options.paths.state_files(&follower.member.disk).write(StateFile::RolledBack, "").unwrap();
    assert!(matches!(follower.restart(&options).await, Err(Error::RolledBack)));
    assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
}

#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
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
    let cluster = follower.member.node().cluster_id();
    let disk = follower.member.stop();
    let options = options();
    options.paths.state_files(&disk).write(StateFile::RolledBack, "").unwrap();
    let open = || Follower::open_among(follower.network.clone(), disk.clone(), &options);

    follower.network.respond(ClusterId(7), "/members", "[]");
    assert!(matches!(open().await, Err(Error::RolledBack)));

    follower.network.respond(cluster, "/members", "[]");
    assert!(get_here(&open().await.unwrap().member.node(), "second").is_some());
}

#[tokio::test]
async fn repair_takes_no_copy_from_a_member_whose_removal_is_only_in_the_wal() {
    let copy = Transfer::new().await;
    let options = options();
    let mut follower = Follower::start(&options).await;
    offer_to(&follower, &copy, copy.database.len());

    let cluster = follower.member.node().cluster_id();
    let append = follower.message(MessageType::App);
    let removed = MemberId(append.from);
    let data = Change::Remove(removed).to_conf_change(1).encode_to_vec().into();
    let index = append.index + 1;
    let entry = Entry { index, term: append.term, entry_type: EntryType::ConfChange, data };
    follower.receive(Message { commit: index, entries: vec![entry], ..append });
    follower.member.settle().await;

    let disk = follower.member.stop();
    disk.remove_file(&options.paths.database()).unwrap();
    options.paths.state_files(&disk).write(StateFile::RolledBack, "").unwrap();

    // One member responds at both peer URLs.
    for (id, is_repaired) in [(removed, false), (MemberId(9), true)] {
        let peer_urls = vec![SOURCE.to_owned(), "http://127.0.0.3:2380".to_owned()];
        let members = [Member { id, peer_urls, ..Member::default() }];
        follower.network.respond(cluster, "/members", Member::list_to_json(&members));

        let opened = Follower::open_among(follower.network.clone(), disk.clone(), &options).await;
        assert_eq!(opened.is_ok(), is_repaired);
    }
}
