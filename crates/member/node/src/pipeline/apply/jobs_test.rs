//! The apply core together with the commit core: long jobs across a received database, and the
//! limits of a round.

use backend::Generation;
use prost::Message as _;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthUserAddRequest, AuthUserDeleteRequest, CompactionRequest,
    PutRequest,
};
use proto::raftpb::SnapshotMetadata;
use simenv::{SimClock, SimDisk};

use super::tests::new_applier;
use super::*;
use crate::pipeline::commit::{Begun, CommitCore, CommitTask, Finished, compaction_task};

const BUFFER_BYTES: usize = 64 << 10;

/// The entries of the received database: puts, and then a compaction that has not run.
const RECEIVED_PUTS: u64 = 8;
const RECEIVED_INDEX: u64 = RECEIVED_PUTS + 1;

fn entry(index: u64, request: &InternalRaftRequest) -> Entry {
    Entry { index, term: 1, data: request.encode_to_vec().into(), ..Entry::default() }
}

fn put(index: u64, bytes: usize) -> Entry {
    let put = PutRequest { key: "k".into(), value: vec![0; bytes].into(), ..Default::default() };
    entry(index, &InternalRaftRequest { put: Some(put), ..Default::default() })
}

/// A compaction at the revision that equals its index.
fn compaction(index: u64) -> Entry {
    let compaction = Some(CompactionRequest { revision: index as i64, physical: false });
    entry(index, &InternalRaftRequest { compaction, ..Default::default() })
}

fn committed(entries: Vec<Entry>) -> ApplyEvent<()> {
    ApplyEvent::Entries { entries, responses: Vec::new() }
}

fn open(generation: Generation) -> (Applier, backend::Committer) {
    let disk = SimDisk::new();
    disk.put_dir("/data".as_ref());
    let options = backend::Options {
        generation,
        buffer_bytes_max: BUFFER_BYTES,
        ..backend::Options::new("/data/db")
    };
    let (backend, committer) = backend::open(std::sync::Arc::new(disk), options).unwrap();
    (new_applier(backend), committer)
}

fn install(generation: Generation) -> Result<(Loaded, backend::Committer), Error> {
    let (mut applier, mut committer) = open(generation);
    let waiter = |_| Waiter::Absent;
    for index in 1..=RECEIVED_PUTS {
        applier.apply(&put(index, 1), waiter)?;
    }
    let mut effects = applier.apply(&compaction(RECEIVED_INDEX), waiter)?.effects;
    let Some(Effect::Compact(order)) = effects.pop() else { panic!("no compaction is scheduled") };

    committer.prepare(applier.freeze().unwrap())?;
    applier.committed(committer.finish()?);
    Ok((Loaded { applier, compaction: Some(order) }, committer))
}

/// Both cores, and the queue from apply to commit.
struct Cores {
    apply: ApplyCore<()>,
    commit: CommitCore,
    tasks: VecDeque<CommitTask>,
    /// Each finished job, with its index or revision.
    finished: Vec<(&'static str, u64)>,
}

impl Cores {
    fn new() -> Self {
        let (applier, committer) = open(Generation::default());
        Self {
            apply: ApplyCore::new(applier, None, 1000, Index(0)),
            commit: CommitCore::new(committer),
            tasks: VecDeque::new(),
            finished: Vec::new(),
        }
    }

    fn round(&mut self, event: ApplyEvent<()>) {
        let index = |snapshot: backend::CommittedSnapshot| snapshot.state.position().index.get();
        let actions = self.apply.round(vec![event].drain(..), |_| Waiter::Absent, &SimClock::new());
        for action in actions.unwrap() {
            match action {
                ApplyAction::Commit(job) => self.tasks.push_back(CommitTask::Commit(job)),
                ApplyAction::Compact(job, _, file) => {
                    self.tasks.push_back(compaction_task(job, 1, file))
                }
                ApplyAction::Install(_) => {
                    self.tasks.push_back(CommitTask::Install(Box::new(install)))
                }
                ApplyAction::Installed { compacted } => assert_eq!(compacted, None),
                ApplyAction::CompactionFinished { revision } => {
                    self.finished.push(("compaction", revision as u64))
                }
                ApplyAction::CommittedSnapshot((), state, _) => {
                    self.finished.push(("caller", index(state)))
                }
                ApplyAction::SendSnapshot(_, state, _) => {
                    self.finished.push(("peer", index(state)))
                }
                ApplyAction::Snapshot(state, _) => self.finished.push(("snapshot", index(state))),
                _ => {}
            }
        }
    }

    /// Runs at most `count` commit tasks.
    fn run_tasks(&mut self, count: usize) {
        for _ in 0..count {
            let Some(task) = self.tasks.pop_front() else { return };
            let finished = match self.commit.begin(task).unwrap() {
                Begun::Waiting(_) => self.commit.finish().unwrap(),
                Begun::Finished(finished) => finished,
            };
            match finished {
                Finished::Committed(done) => self.round(ApplyEvent::Committed(done)),
                Finished::Compacted { compaction, step } => {
                    self.round(ApplyEvent::Compacted { compaction, step })
                }
                Finished::Installed(loaded) => self.round(ApplyEvent::Installed(loaded)),
                Finished::Postponed(task) => self.tasks.push_back(*task),
                Finished::SnapshotFile(..) | Finished::Nothing => {}
            }
        }
    }

    fn receive_database(&mut self) {
        let metadata = SnapshotMetadata { index: RECEIVED_INDEX, ..SnapshotMetadata::default() };
        self.round(ApplyEvent::Install(Box::new(Snapshot { metadata, ..Snapshot::default() })));
    }

    /// Cores with a compaction that waits for its first commit, and then takes several steps.
    fn compacting() -> Self {
        let mut cores = Self::new();
        cores.round(committed((1..=5).map(|index| put(index, 1)).collect()));
        cores.round(committed(vec![compaction(6)]));
        cores
    }
}

#[test]
fn compaction_of_the_old_file_never_continues_in_a_received_database() {
    for steps in 0..3 {
        let mut cores = Cores::compacting();
        cores.run_tasks(steps);

        cores.receive_database();
        cores.run_tasks(100);
        assert_eq!(cores.finished, [("compaction", RECEIVED_INDEX)], "after {steps} steps");
    }
}

#[test]
fn entries_and_snapshot_requests_wait_for_a_received_database() {
    let mut cores = Cores::new();
    cores.round(committed(vec![put(1, 1)]));

    // These requests come too late for the commit in flight.
    cores.round(ApplyEvent::Tick);
    cores.round(ApplyEvent::SnapshotFrom(Index(1)));
    cores.round(ApplyEvent::CommittedSnapshot(()));
    cores.round(ApplyEvent::SendSnapshot(Box::default()));
    assert_eq!(cores.tasks.len(), 1);

    let next = RECEIVED_INDEX + 1;
    cores.receive_database();
    cores.round(committed(vec![put(next, 1)]));
    cores.round(ApplyEvent::SnapshotFrom(Index(next)));
    assert_eq!(cores.apply.applier.index(), Index(1));
    assert!(!cores.apply.has_more());
    assert!(!cores.apply.is_settled());

    cores.run_tasks(100);
    let expected =
        [("caller", next), ("peer", next), ("snapshot", next), ("compaction", RECEIVED_INDEX)];
    assert_eq!(cores.finished, expected);
    assert!(cores.apply.is_settled());
}

#[test]
fn compactions_run_one_at_a_time() {
    let mut cores = Cores::compacting();
    cores.round(committed(vec![put(7, 1), put(8, 1), put(9, 1)]));
    cores.round(committed(vec![put(10, 1), Entry { index: 11, ..compaction(9) }]));

    while !cores.tasks.is_empty() {
        assert_eq!(cores.tasks.len(), 1);
        cores.run_tasks(1);
    }
    assert_eq!(cores.finished, [("compaction", 6), ("compaction", 9)]);
}

#[test]
fn nothing_is_applied_while_both_write_buffers_are_full() {
    let mut cores = Cores::new();
    for index in 1..=4 {
        cores.round(committed(vec![put(index, BUFFER_BYTES)]));
    }
    assert_eq!(cores.apply.applier.index(), Index(2));
    assert!(!cores.apply.has_more());

    cores.run_tasks(1);
    assert!(cores.apply.has_more());
}

#[test]
fn user_that_is_deleted_and_added_again_is_missing_from_one_view() {
    let name = "user".to_owned();
    let delete = Some(AuthUserDeleteRequest { name: name.clone() });
    let delete = InternalRaftRequest { auth_user_delete: delete, ..Default::default() };
    let add =
        Some(AuthUserAddRequest { hashed_password: name.clone(), name, ..Default::default() });
    let add = InternalRaftRequest { auth_user_add: add, ..Default::default() };

    let mut cores = Cores::new();
    cores.round(committed(vec![entry(1, &add)]));
    cores.round(committed(vec![entry(2, &delete), entry(3, &add)]));
    assert_eq!(cores.apply.applier.index(), Index(2));
}

#[test]
fn inline_round_applies_only_a_few_small_puts() {
    for (entries, applied) in [
        (vec![put(1, 1), put(2, 1)], 2),
        (vec![put(1, 1), compaction(2), put(3, 1)], 1),
        ((1..=5).map(|index| put(index, 1)).collect(), 0),
    ] {
        let mut core = Cores::new().apply;
        core.quick_round(&mut vec![committed(entries)], |_| Waiter::Absent, &SimClock::new())
            .unwrap();
        assert_eq!(core.applier.index(), Index(applied));
    }
}

#[test]
fn keys_wait_for_their_commit_but_other_changes_do_not() {
    let age = Duration::from_secs(5);
    let now = SimClock::new().now();
    let mut cores = Cores::new();
    cores.apply = cores.apply.batching_for(age, apply::Quota::Unlimited);
    cores.apply.batch.clear();

    cores.round(committed(vec![put(1, 1)]));
    let due = [now, now, now, now + age].map(|end| cores.apply.end_interval(end));
    assert_eq!(due, [Due::Nothing, Due::CommitIndex, Due::Nothing, Due::Commit]);

    let alarm = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: 1,
        alarm: AlarmType::Nospace.into(),
    };
    let request = InternalRaftRequest { alarm: Some(alarm), ..Default::default() };
    cores.round(committed(vec![entry(2, &request), put(3, 1)]));
    assert_eq!(cores.apply.end_interval(now), Due::Commit);
}
