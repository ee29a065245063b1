//! One member that runs long jobs while it applies puts.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use backend::Committed;
use node::Node;
use node::stepped::Worker;
use peer_api::Incoming;
use proto::raftpb::{Message, MessageType};
use simenv::SimDisk;
use tokio::task::JoinHandle;
use types::Index;

use super::fixture::{Fixture, MIB, PURGE_INTERVAL, compaction, data_of, options, snapshots_on};
use crate::support::follower::Follower;
use crate::support::metered::MeteredDisk;
use crate::support::{get_here, put_request};

/// The rounds of steps within which a put must be readable.
const PUT_ROUNDS: usize = 4;
/// The puts after which a job counts as stuck.
const PUTS_MAX: usize = 500;
/// How long a transfer or a hash holds its view. The other jobs take less.
const READ_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Job {
    Compaction,
    /// By a copy or in place, depending on the free space.
    Defrag,
    Install,
    /// A snapshot download, a database for a peer and the backup's snapshot all read such an image.
    Transfer,
    Hash,
    Scrub,
    IndexFile,
    Purge,
}

/// A started job. The error is the message of a refusal.
pub type Running = JoinHandle<Result<(), String>>;

pub struct Run<'a> {
    fixture: &'a Fixture,
    pub follower: Follower,
    pub disk: Arc<MeteredDisk>,
    pub node: Node,
    puts: usize,
    /// The WAL segments that a purge must remove. A defragmentation's trim starts another, and
    /// leaves the last one to the next purge if the clock jumps over its timeout.
    obsolete: Vec<PathBuf>,
}

impl<'a> Run<'a> {
    /// Starts a member on which the periodic ones of `jobs` are enabled.
    pub async fn new(fixture: &'a Fixture, available: u64, jobs: &[Job]) -> Self {
        let mut options = options();
        if jobs.contains(&Job::Scrub) {
            options.scrub_interval = PURGE_INTERVAL;
        }
        if jobs.contains(&Job::IndexFile) {
            options.limits.index_file_bytes_min = MIB;
        }
        if jobs.contains(&Job::Purge) {
            options.keep.wals = Some(1);
            options.snapshot_count = 10;
        }

        let disk = fixture.disk.copy(available);
        let follower = Follower::open_metered(&disk, &options).await;
        let node = follower.member.node();
        let mut run = Self { fixture, follower, disk, node, puts: 0, obsolete: Vec::new() };
        if jobs.contains(&Job::Purge) {
            run.follower.replicate(&put_request("segment", &"v".repeat(70_000)));
            run.follower.member.settle().await;
            run.serve(20).await;
            run.obsolete = run.disk.segments();
            run.obsolete.pop();
            assert!(!run.obsolete.is_empty());
        }
        run
    }

    /// Replicates puts, and reads each back.
    pub async fn serve(&mut self, puts: usize) {
        for _ in 0..puts {
            self.puts += 1;
            assert!(self.puts < PUTS_MAX, "a job is stuck");
            let value = self.puts.to_string();
            self.follower.replicate(&put_request("traffic", &value));
            self.follower.member.run(PUT_ROUNDS, &Worker::ALL).await;
            assert_eq!(self.node.failure(), None);
            assert_eq!(get_here(&self.node, "traffic"), Some(value));
        }
    }

    /// Serves until a job has finished.
    pub async fn finish<T>(&mut self, job: JoinHandle<T>) -> T {
        while !job.is_finished() {
            self.serve(1).await;
        }
        job.await.unwrap()
    }

    /// Holds the pages of the current state, as a stalled transfer does.
    pub async fn hold_pages(&mut self) -> Committed {
        let node = self.node.clone();
        self.finish(tokio::spawn(async move { committed(&node).await })).await
    }

    pub async fn start(&mut self, job: Job) -> Running {
        let node = self.node.clone();
        match job {
            Job::Compaction => {
                let revision = self.fixture.revision;
                self.follower.replicate(&compaction(revision));
                self.follower.member.run(2, &Worker::ALL).await;
                tokio::spawn(async move {
                    node.maintenance().compacted(revision).await.map_err(|it| it.to_string())
                })
            }
            Job::Defrag => tokio::spawn(async move {
                node.maintenance().defragment().await.map_err(|it| it.to_string())
            }),
            Job::Install => {
                let result = self.install().await.map_err(|it| it.to_string());
                tokio::spawn(async move { result })
            }
            Job::Transfer => read_slowly(node, hash_of_image),
            Job::Hash => read_slowly(node, |state| state.hash().unwrap()),
            Job::Scrub => {
                // The interval passes, and then the member's offset in it.
                self.follower.member.skip(PURGE_INTERVAL);
                self.serve(1).await;
                let scrub = node.jobs().get(node::JobSpec::periodic("database-scrub"));
                self.start_periodic(move || scrub.status().last_success.is_some())
            }
            Job::IndexFile => {
                self.start_periodic(move || node.maintenance().sizes().index_file().is_some())
            }
            Job::Purge => {
                let disk = Arc::clone(&self.disk);
                let obsolete = self.obsolete.clone();
                self.start_periodic(move || !disk.segments().iter().any(|it| obsolete.contains(it)))
            }
        }
    }

    fn start_periodic(&self, is_finished: impl Fn() -> bool + Send + 'static) -> Running {
        self.follower.member.skip(PURGE_INTERVAL);
        let node = self.node.clone();
        tokio::spawn(async move {
            while !is_finished() {
                node.sleep(Duration::from_millis(10)).await;
            }
            Ok(())
        })
    }

    async fn install(&mut self) -> Result<(), snap::Error> {
        let index = Index(self.fixture.snapshot.metadata.index);
        let mut writer = snapshots_on(&self.disk).receive(index)?;
        writer.write(&self.fixture.database)?;
        writer.finish()?;

        let snapshot = Some(Box::new(self.fixture.snapshot.clone()));
        let message = Message { snapshot, ..self.follower.message(MessageType::Snap) };
        self.node.receive(Incoming::Snapshot(Box::new(message)));
        self.follower.member.settle().await;
        assert_eq!(self.node.view().index, index, "the installation waits for no job");
        Ok(())
    }

    /// Checks that the next purge leaves only the tail, also if a trim has cut a segment.
    pub async fn assert_next_purge_is_complete(&mut self) {
        let disk = Arc::clone(&self.disk);
        let purge = self.start_periodic(move || disk.segments().len() == 1);
        self.finish(purge).await.unwrap();
    }

    /// Checks the data after a restart, which reads it from the files.
    pub async fn assert_data(self) {
        let restarted = Follower::open(self.follower.member.stop(), &options()).await.unwrap();
        let node = restarted.member.node();
        assert!(data_of(&node) == self.fixture.data);
        assert_eq!(get_here(&node, "traffic"), Some(self.puts.to_string()));
        assert_eq!(node.view().read.leftover().unwrap(), None);
        restarted.member.stop();
    }
}

async fn committed(node: &Node) -> Committed {
    node.maintenance().committed_snapshot().await.unwrap().state
}

/// Holds a state for a long time, after which `hash` must find it unchanged.
fn read_slowly(node: Node, hash: fn(&Committed) -> u32) -> Running {
    tokio::spawn(async move {
        let state = committed(&node).await;
        let expected = state.hash().unwrap();
        node.sleep(READ_TIME).await;
        assert_eq!(hash(&state), expected);
        Ok(())
    })
}

fn hash_of_image(state: &Committed) -> u32 {
    let mut bytes = vec![0; state.size() as usize];
    state.image().read(&mut bytes).unwrap();

    let disk = SimDisk::new();
    disk.put_file("/db".as_ref(), &bytes);
    let (_, committer) = backend::open(Arc::new(disk), backend::Options::new("/db")).unwrap();
    committer.state().hash().unwrap()
}
