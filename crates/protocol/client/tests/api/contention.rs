//! Tasks contend for a lock and an election beside Go's `etcdctl lock`, under random faults. Their
//! observations are then checked against the store's history. `OXETCD_SEED` selects the choices.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use client::messages::{Bytes, EventType, KeyValue, ResponseHeader};
use client::{Client, Compare, Error, Keys, LocalCopy, Put, Session, StreamExt};
use env::{Rng, SeededRng};
use harness::Cluster;
use harness::poll::{DEADLINE, until_async, within_async};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::support::start;
use crate::waits::soon;

harness::on_both_servers!(
    #[ignore = "needs Go's etcdctl"]
    async holders_exclude_each_other_under_faults
);

const SESSIONS: usize = 5;
const TASKS: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(3);
const LOCK: &str = "queues/lock";
const ELECTION: &str = "queues/election";

type Kvs = BTreeMap<Bytes, KeyValue>;

/// A successful wait.
#[derive(Debug)]
struct Win {
    key: Bytes,
    /// Go's `etcdctl` reports none.
    token: Option<i64>,
    revision: i64,
}

struct Contest {
    /// Has a timeout, so that requests to a frozen member have unknown outcomes.
    client: Arc<Client>,
    sessions: [tokio::sync::Mutex<Option<Arc<Session>>>; SESSIONS],
    wins: Mutex<Vec<Win>>,
    copies: Mutex<Vec<(i64, Kvs)>>,
    is_over: AtomicBool,
}

impl Contest {
    /// Replaces a lost session. No lease expires during the test, which would hide a leaked key.
    async fn session(&self, number: usize) -> Arc<Session> {
        // On a busy machine, the sessions with the longer timeouts still make progress.
        let client = Arc::new(self.client.with_timeout(TIMEOUT * (1 << number.saturating_sub(2))));
        let mut slot = self.sessions[number].lock().await;
        loop {
            match &*slot {
                Some(it) if timeout(Duration::ZERO, it.lost()).await.is_err() => return it.clone(),
                _ => *slot = Session::new(client.clone(), 3600).await.ok().map(Arc::new),
            }
        }
    }

    async fn contend(self: Arc<Self>, task: usize, mut rng: SeededRng) {
        while !self.is_over.load(SeqCst) {
            let session = self.session(task % SESSIONS).await;
            // From a drop in the first request to one that rarely comes.
            let patience = Duration::from_millis(1 << rng.below(16));
            if let Ok(Err(error)) =
                timeout(patience, Box::pin(self.take_turn(&session, &mut rng))).await
            {
                assert!(error.is_temporary() || matches!(error, Error::SessionExpired), "{error}");
            }
            sleep(Duration::from_millis(rng.below(500))).await;
        }
    }

    async fn take_turn(&self, session: &Session, rng: &mut SeededRng) -> Result<(), Error> {
        let (kind, releases) = (rng.below(5), rng.below(2) == 0);
        let (name, token, fence);
        if kind < 2 {
            let guard = session.campaign(ELECTION, "candidate").await?;
            (name, token, fence) = (ELECTION, guard.fencing_token(), guard.is_owner());
            self.hold(guard.key(), token, guard.header(), rng).await;
            self.write(name, token, &fence).await?;
            if releases {
                guard.resign().await?;
            }
        } else {
            let guard = if kind == 2 {
                session.try_lock(LOCK).await?
            } else {
                Some(session.lock(LOCK).await?)
            };
            let Some(guard) = guard else { return Ok(()) };
            (name, token, fence) = (LOCK, guard.fencing_token(), guard.is_owner());
            self.hold(guard.key(), token, guard.header(), rng).await;
            self.write(name, token, &fence).await?;
            if releases {
                guard.unlock().await?;
            }
        }
        // Meanwhile, the session's next task queues with the same key.
        sleep(Duration::from_millis(rng.below(100))).await;
        let succeeded = self.write(name, token, &fence).await?;
        assert!(!(succeeded && releases), "{name}: {token} wrote after its release");
        Ok(())
    }

    async fn hold(&self, key: &Bytes, token: i64, header: &ResponseHeader, rng: &mut SeededRng) {
        let win = Win { key: key.clone(), token: Some(token), revision: header.revision };
        self.wins.lock().unwrap().push(win);
        sleep(Duration::from_millis(rng.below(200))).await;
    }

    async fn write(&self, name: &str, token: i64, fence: &Compare) -> Result<bool, Error> {
        let put = Put::new(format!("fenced/{name}"), token.to_string());
        Ok(self.client.txn().when(fence.clone()).then(put).await?.succeeded)
    }

    async fn follow(self: Arc<Self>, mut copy: LocalCopy) {
        loop {
            if let Ok(changed) = timeout(Duration::from_millis(30), copy.changed()).await {
                changed.unwrap();
                self.copies.lock().unwrap().push((copy.revision(), copy.kvs().clone()));
            }
        }
    }

    async fn more_wins(&self) {
        let count = || self.wins.lock().unwrap().len();
        let before = count();
        for target in before + 1..=before + 8 {
            if within_async(DEADLINE, "another holder", async || count() >= target).await.is_err() {
                panic!("no holder follows: {:?}", self.client.get(Keys::prefix("queues/")).await);
            }
        }
    }

    /// Revokes the lease at the head of a queue, and that of a random session.
    async fn revoke(&self, rng: &mut SeededRng) {
        let name = [LOCK, ELECTION][rng.below(2) as usize];
        let head =
            until_async("a holder", async || self.client.election_leader(name).await.ok()?);
        let _ = self.client.lease_revoke(head.await.lease).await;
        let session = self.session(rng.below(SESSIONS as u64) as usize).await;
        let _ = self.client.lease_revoke(session.lease()).await;
    }

    async fn inject_faults(&self, cluster: &mut Cluster, rng: &mut SeededRng) {
        let first = rng.below(3) as usize;
        for round in 0..4 {
            self.revoke(rng).await;
            self.more_wins().await;
            let member = cluster.member((first + round) % 3);
            let freezes = round % 2 == 0;
            if freezes { member.pause() } else { member.kill() }.unwrap();
            self.more_wins().await;
            if freezes { member.resume() } else { member.spawn() }.unwrap();
            until_async("the member", async || self.client.status(&member.endpoint()).await).await;
        }
    }
}

/// Stops when the contest is over, or has been dropped after a failure.
fn contend_with_go(contest: &Weak<Contest>, endpoints: &str) {
    while let Some(contest) = contest.upgrade().filter(|it| !it.is_over.load(SeqCst)) {
        let mut command = harness::go_etcdctl();
        command.args(["--endpoints", endpoints, "lock", "--ttl=5", LOCK]);
        command.args(["printenv", "ETCD_LOCK_KEY", "ETCD_LOCK_REV"]);
        // Go's command fails on most faults, and its key then expires.
        let finished = harness::run_within(command, DEADLINE);
        if let Some((key, revision)) =
            finished.map(|it| it.out()).unwrap_or_default().trim().split_once('\n')
        {
            let win = Win {
                key: key.to_owned().into(),
                token: None,
                revision: revision.parse().unwrap(),
            };
            contest.wins.lock().unwrap().push(win);
        }
    }
}

/// The whole store at each revision up to `last`.
async fn history(client: &Client, last: i64) -> BTreeMap<i64, Kvs> {
    let mut watch = client.watch(Keys::all()).start_revision(1).await.unwrap();
    let (mut history, mut kvs) = (BTreeMap::new(), Kvs::new());
    while !history.contains_key(&last) {
        for event in watch.try_next().await.unwrap().unwrap().events {
            let (kind, kv) = (event.r#type(), event.kv.unwrap());
            match kind {
                EventType::Put => kvs.insert(kv.key.clone(), kv.clone()),
                EventType::Delete => kvs.remove(&kv.key),
            };
            history.insert(kv.mod_revision, kvs.clone());
        }
    }
    history
}

fn head<'a>(kvs: &'a Kvs, name: &str) -> &'a KeyValue {
    let queue = kvs.values().filter(|kv| kv.key.starts_with(name.as_bytes()));
    queue.min_by_key(|kv| kv.create_revision).expect("the queue has a holder")
}

fn check(contest: &Contest, history: &BTreeMap<i64, Kvs>) {
    let mut holders = std::collections::BTreeSet::new();
    for win in contest.wins.lock().unwrap().iter() {
        let name = if win.key.starts_with(LOCK.as_bytes()) { LOCK } else { ELECTION };
        let head = head(&history[&win.revision], name);
        assert_eq!(head.key, win.key, "{win:?}");
        assert!(win.token.is_none_or(|it| it == head.create_revision), "{win:?}");
        assert!(holders.insert(head.create_revision), "{win:?} shares its key");
    }
    for name in [LOCK, ELECTION] {
        let (key, mut writes) = (format!("fenced/{name}"), 0);
        for (revision, kvs) in history {
            if let Some(write) = kvs.get(key.as_bytes()).filter(|kv| kv.mod_revision == *revision) {
                assert_eq!(write.value, head(kvs, name).create_revision.to_string(), "{write:?}");
                writes += 1;
            }
        }
        assert!(writes > 0, "{name} had no fenced write");
    }
    for (revision, copy) in contest.copies.lock().unwrap().iter() {
        assert_eq!(copy, &history[revision], "the copy at revision {revision}");
    }
    println!("{} holders, {} revisions", holders.len(), history.len());
}

async fn holders_exclude_each_other_under_faults(program: &Path) {
    let seed = std::env::var("OXETCD_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut rng = SeededRng::new(seed);
    let (mut cluster, client) = start(program, 3, &[]).await;
    let contest = Arc::new(Contest {
        client: Arc::new(client.with_timeout(TIMEOUT)),
        sessions: Default::default(),
        wins: Mutex::default(),
        copies: Mutex::default(),
        is_over: AtomicBool::new(false),
    });
    tokio::spawn(contest.clone().follow(client.local_copy(Keys::all()).await.unwrap()));
    let mut tasks = JoinSet::new();
    for task in 0..TASKS {
        tasks.spawn(contest.clone().contend(task, SeededRng::new(rng.next_u64())));
    }
    let (weak, endpoints) = (Arc::downgrade(&contest), cluster.endpoints().join(","));
    tasks.spawn_blocking(move || contend_with_go(&weak, &endpoints));

    Box::pin(contest.inject_faults(&mut cluster, &mut rng)).await;
    let has_go_won = async || contest.wins.lock().unwrap().iter().any(|win| win.token.is_none());
    until_async("a holder from Go", has_go_won).await;
    contest.is_over.store(true, SeqCst);
    tasks.join_all().await;
    let last = until_async("empty queues", async || {
        let left = client.get(Keys::prefix("queues/")).await.unwrap();
        left.kvs.is_empty().then_some(left.header.unwrap().revision).ok_or(left.kvs)
    })
    .await;
    let copied = async || Some(contest.copies.lock().unwrap().last()?.0).filter(|it| *it >= last);
    let last = until_async("a current copy", copied).await;
    let history = soon(history(&client, last)).await;
    contest.copies.lock().unwrap().retain(|(revision, _)| *revision <= last);
    check(&contest, &history);
}
