//! Rounds of SIGKILL under write, lease, compaction and defragmentation load. No acknowledged write
//! is lost, no write is applied partially or twice, the revision never decreases, HashKV matches a
//! replay of the history, and the server restarts without intervention. Finally Go etcd opens the
//! directory and must agree.
//!
//! The same holds if each kill comes with a power cut, on ext4 and XFS.
//!
//! `OXETCD_KILL_ROUNDS` sets the minimum number of rounds (200 for the full run),
//! `OXETCD_POWER_CUTS` that for each file system, and `OXETCD_SEED` the seed.

use e2e::kill::load;
use e2e::kill::model::Model;
use e2e::kill::receipts::{Progress, Receipts};
use e2e::kill::verify::{Verified, verify};
use e2e::power::{FileSystem, PowerSwitch};
use e2e::{Api, Member, SmallDisk, count, reference_is_under_test, runtime, server_under_test};
use env::{Rng as _, SeededRng};
use harness::poll::DEADLINE;
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op};
use rustix::process::Signal;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The snapshot count is low enough that raft snapshots are taken.
const FLAGS: [&str; 2] = ["--snapshot-count=300", "--log-level=warn"];

/// The upper bound on how long a start runs before it is killed.
const START_MAX_MS: u64 = 60;

/// What is in progress, besides writes, when the server is killed.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Moment {
    Any,
    Compaction,
    Defragmentation,
    /// The restart that follows a kill at any moment.
    Start,
    /// The WAL moves to its next segment. Only with power cuts, since it takes 64 MB of writes.
    SegmentCut,
}

const MOMENTS: [Moment; 5] =
    [Moment::Any, Moment::Compaction, Moment::Defragmentation, Moment::Start, Moment::SegmentCut];

/// Waits for `writes` acknowledged writes, then for `moment`, then for `more` writes, so that the
/// kill lands at varying points.
async fn until(receipts: &Receipts, writes: u64, moment: Moment, more: u64) {
    let mut progress = receipts.progress.subscribe();
    let reached = timeout(DEADLINE, progress.wait_for(|now| now.writes >= writes));
    let reached = *reached.await.expect("the writes go on").unwrap();
    let begun = |now: &Progress| match moment {
        Moment::Any | Moment::Start | Moment::SegmentCut => true,
        Moment::Compaction => now.compactions_sent > reached.compactions_sent,
        Moment::Defragmentation => now.defragmentations_sent > reached.defragmentations_sent,
    };
    let begun = timeout(DEADLINE, progress.wait_for(begun));
    let begun = *begun.await.expect("compactions and defragmentations go on").unwrap();
    let met = timeout(DEADLINE, progress.wait_for(|now| now.writes >= begun.writes + more));
    met.await.expect("the writes go on").unwrap();
}

/// Fills the last segment with transactions that change nothing, until its cut begins.
async fn until_segment_cut(api: &Api, wal: &Path) {
    let files = std::fs::read_dir(wal).unwrap().map(|entry| entry.unwrap().path());
    let tail = files.filter(|path| path.extension().is_some_and(|it| it == "wal")).max().unwrap();
    let put = PutRequest { key: "k".into(), value: vec![1; 1 << 20].into(), ..Default::default() };
    let failure = vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }];
    let (mut kv, txn) = (api.kv.clone(), TxnRequest { failure, ..TxnRequest::default() });
    let is_full = || std::fs::metadata(&tail).unwrap().len() > wal::SEGMENT_BYTES;
    let full = async {
        while !is_full() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let fill = async {
        for _ in 0..=wal::SEGMENT_BYTES >> 20 {
            kv.txn(txn.clone()).await.unwrap();
        }
    };
    tokio::select! {
        () = full => {}
        () = fill => assert!(is_full(), "the transactions did not reach the WAL"),
    }
}

/// The operation counts of all rounds.
#[derive(Default, Debug)]
struct Total {
    writes: u64,
    grants: u64,
    revokes: u64,
    keepalives: u64,
    compactions: u64,
    defragmentations: u64,
}

impl Total {
    fn add(&mut self, round: Progress) {
        self.writes += round.writes;
        self.grants += round.grants;
        self.revokes += round.revokes;
        self.keepalives += round.keepalives;
        self.compactions += round.compactions;
        self.defragmentations += round.defragmentations;
    }
}

struct Rounds {
    member: Member,
    /// Loses power with each kill under load.
    disk: Option<SmallDisk>,
    receipts: Arc<Receipts>,
    model: Model,
    rng: SeededRng,
    total: Total,
    verified: Verified,
}

impl Rounds {
    /// The count of the kind of work that was done least often.
    fn least_done(&self) -> u64 {
        let Total { revokes, compactions, defragmentations, .. } = self.total;
        revokes.min(compactions).min(defragmentations).min(self.verified.hashes)
    }

    fn kill_under_load(&mut self, number: u64, moment: Moment) {
        let power = self.disk.as_ref().map(|disk| (PowerSwitch::new(disk), disk));
        let (writes, more) = (50 + self.rng.below(600), self.rng.below(12));
        self.receipts.progress.send_replace(Progress::default());
        let runtime = runtime();
        let mut tasks = runtime.block_on(async {
            let api = self.member.api().await;
            let tasks = load::start(&api, &self.receipts, number);
            until(&self.receipts, writes, moment, more).await;
            if let (Moment::SegmentCut, Some(disk)) = (moment, &self.disk) {
                until_segment_cut(&api, &disk.outside_path().join("member/wal")).await;
            }
            tasks
        });
        if let Some((switch, disk)) = power {
            // As in a real cut, a sync in progress may be torn, and the server does not see that.
            self.member.server().signal(Signal::KILL).unwrap();
            switch.cut(disk);
        }
        self.member.kill();
        self.disk.iter().for_each(SmallDisk::mount_again);
        self.receipts.progress.send_modify(|progress| progress.killed = true);
        runtime.block_on(async {
            while let Some(joined) = timeout(DEADLINE, tasks.join_next()).await.unwrap() {
                // No task may fail for any reason other than the kill.
                let status = joined.unwrap();
                let broken = std::error::Error::source(&status).is_some();
                assert!(broken || status.code() == tonic::Code::Unavailable, "{status:?}");
            }
        });
        println!("round {number}: {moment:?} after {writes} writes");
    }

    /// Applies load, kills the server, restarts it and verifies its data.
    fn round(&mut self, number: u64) {
        let moment = MOMENTS[number as usize % (MOMENTS.len() - usize::from(self.disk.is_none()))];
        self.kill_under_load(number, moment);
        self.total.add(*self.receipts.progress.borrow());
        if moment == Moment::Start {
            let after = Duration::from_micros(self.rng.below(START_MAX_MS * 1000));
            self.member.start_and_kill(after);
        }
        self.member.start();
        let verified = runtime().block_on(async {
            let api = self.member.api().await;
            verify(&api, &self.receipts, &mut self.model).await
        });
        println!("{verified:?}");
        self.verified += verified;
    }
}

#[test]
fn nothing_acknowledged_is_lost() {
    run(count("OXETCD_KILL_ROUNDS", 8), None);
}

#[test]
#[ignore = "needs root"]
fn power_cuts_lose_nothing() {
    for file_system in [FileSystem::Ext4, FileSystem::Xfs] {
        run(count("OXETCD_POWER_CUTS", MOMENTS.len() as u64), Some(file_system));
    }
}

fn run(number: u64, file_system: Option<FileSystem>) {
    let seed = count("OXETCD_SEED", 1);
    println!("seed {seed}");
    let mut member = Member::new("killed", server_under_test(), &FLAGS);
    if !reference_is_under_test() {
        // So that the reference can open the directory at the end.
        member.options.arguments.push("--max-cluster-version=3.5".to_owned());
    }
    let disk = file_system.map(|it| it.mount(&member.options.data_dir, 2000));
    let start = |member: &mut Member, disk: Option<&SmallDisk>, program| {
        member.options.program = program;
        if let Some(disk) = disk {
            let script = member.folder().join("etcd");
            member.options.program = disk.program(&member.options.program, &script);
        }
        member.start();
    };
    start(&mut member, disk.as_ref(), server_under_test());
    let mut rounds = Rounds {
        member,
        disk,
        receipts: Arc::new(Receipts::new()),
        model: Model::default(),
        rng: SeededRng::new(seed),
        total: Total::default(),
        verified: Verified::default(),
    };
    // How much other work fits beside a round's writes depends on scheduling.
    let mut round = 0;
    while round < number || rounds.least_done() < number {
        assert!(round < 10 * number, "too little was done to show anything: {:?}", rounds.total);
        rounds.round(round);
        round += 1;
    }
    match file_system {
        Some(_) => rounds.kill_under_load(round, Moment::Any),
        None => rounds.member.kill(),
    }
    let Rounds { mut member, disk, receipts, mut model, total, verified, .. } = rounds;
    println!("{round} rounds; acknowledged: {total:?}");
    println!("after the restarts: {verified:?}");
    assert_eq!(verified.writes, total.writes, "every acknowledged write was looked for");

    member.options.arguments.retain(|flag| !flag.starts_with("--max-cluster-version"));
    start(&mut member, disk.as_ref(), harness::reference().unwrap().program("etcd"));
    runtime().block_on(async { verify(&member.api().await, &receipts, &mut model).await });
}
