//! Long jobs that overlap, on roomy and on tight disks.

mod fixture;
mod run;

use std::collections::BTreeMap;
use std::time::Duration;

use env::{Rng, SeededRng};
use node::stepped::Worker;
use proto::error::{Error as EtcdError, Status};
use simenv::Operation;

use self::fixture::{Fixture, MIB, ROOMY};
use self::run::{Job, Run};
use crate::support::soon;

/// The free space in which a defragmentation's copy just fits.
const TIGHT: u64 = 22 * MIB;
/// The free space in which the leader's database just fits. A defragmentation starts in place.
const TIGHTER: u64 = 13 * MIB;
/// The free space with which a defragmentation works in place.
const NO_COPY: u64 = 6 * MIB;
/// The space that the puts and small files of a run may take.
const SLACK: u64 = MIB / 2;

const WRITERS: [Job; 3] = [Job::Compaction, Job::Defrag, Job::Install];
const OTHERS: [Job; 5] = [Job::Transfer, Job::Hash, Job::Scrub, Job::IndexFile, Job::Purge];

/// The results of a run, in bytes.
#[derive(Clone, Copy, Debug)]
struct Outcome {
    written: u64,
    available: u64,
    /// The database without its free pages.
    referenced: u64,
    is_refused: bool,
}

/// Starts each job `delay` puts after the one before it, and checks the data at the end.
async fn run_jobs(fixture: &Fixture, available: u64, jobs: &[Job], delay: usize) -> Outcome {
    let mut run = Run::new(fixture, available, jobs).await;
    let mut running = Vec::new();
    for job in jobs {
        running.push((*job, run.start(*job).await));
        run.serve(delay).await;
    }

    let mut is_refused = false;
    for (job, running) in running {
        if let Err(message) = run.finish(running).await {
            assert!(job == Job::Install && available < ROOMY, "{job:?}: {message}");
            assert!(message.contains("no space left"), "{message}");
            is_refused = true;
        }
    }
    // Held pages are released within a second.
    run.serve(30).await;

    let written = run.disk.meter().written;
    let available = run.disk.meter().available;
    let referenced = run.node.maintenance().sizes().referenced();

    if jobs.contains(&Job::Purge) {
        run.assert_next_purge_is_complete().await;
    }
    run.assert_data().await;
    Outcome { written, available, referenced, is_refused }
}

/// Compares pairs of jobs with each job alone.
struct Pairs {
    fixture: Fixture,
    alone: BTreeMap<(u64, Job), Outcome>,
}

impl Pairs {
    async fn new() -> Self {
        Self { fixture: Fixture::new().await, alone: BTreeMap::new() }
    }

    async fn alone(&mut self, available: u64, job: Job) -> Outcome {
        if let Some(outcome) = self.alone.get(&(available, job)) {
            return *outcome;
        }
        let outcome = run_jobs(&self.fixture, available, &[job], 1).await;
        self.alone.insert((available, job), outcome);
        outcome
    }

    async fn check(&mut self, available: u64, jobs: [Job; 2], delay: usize) {
        println!("{jobs:?} with {} MiB free, {delay} puts apart", available / MIB);
        let pair = run_jobs(&self.fixture, available, &jobs, delay).await;
        println!("  together: {pair:?}");

        let mut written = 0;
        for job in jobs {
            let mut alone = self.alone(available, job).await;
            if alone.is_refused {
                // The other job may have made room.
                alone = self.alone(ROOMY, job).await;
            }
            println!("  {job:?}: {alone:?}");
            written += alone.written;
            match job {
                Job::Compaction => assert!(pair.referenced <= alone.referenced + SLACK),
                Job::Defrag => assert!(pair.available + SLACK >= alone.available),
                _ => {}
            }
        }
        assert!(pair.written <= written * 3 / 2);
    }
}

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// Runs `OXETCD_JOB_PAIRS` of the 144 cases, which `OXETCD_SEED` selects.
#[tokio::test]
async fn pairs_of_jobs_cost_and_free_as_much_as_each_alone() {
    let mut cases = Vec::new();
    let jobs = [&WRITERS[..], &OTHERS].concat();
    for (position, writer) in WRITERS.into_iter().enumerate() {
        for &other in &jobs[position + 1..] {
            for available in [ROOMY, TIGHT, TIGHTER, NO_COPY] {
                cases.push((available, [writer, other]));
                cases.push((available, [other, writer]));
            }
        }
    }

    let mut pairs = Pairs::new().await;
    let mut rng = SeededRng::new(variable("OXETCD_SEED", 1));
    for _ in 0..variable("OXETCD_JOB_PAIRS", 2).min(cases.len() as u64) {
        let (available, jobs) = cases.swap_remove(rng.below(cases.len() as u64) as usize);
        pairs.check(available, jobs, 1 + rng.below(3) as usize).await;
    }
}

#[tokio::test]
async fn defrag_and_compaction_take_turns_and_the_database_is_copied_once() {
    let fixture = Fixture::new().await;
    for jobs in [[Job::Compaction, Job::Defrag], [Job::Defrag, Job::Compaction]] {
        let mut run = Run::new(&fixture, ROOMY, &[]).await;
        let size = run.node.maintenance().sizes().referenced();
        let first = run.start(jobs[0]).await;
        run.serve(1).await;
        let second = run.start(jobs[1]).await;
        assert!(!first.is_finished());
        assert_eq!(run.node.view().read.compact_revision(), fixture.revision);

        run.finish(second).await.unwrap();
        assert!(first.is_finished());
        first.await.unwrap().unwrap();
        let written = run.disk.meter().written;
        assert!(written < 2 * size, "{jobs:?} wrote {written} bytes for {size}");
    }
}

#[tokio::test]
async fn compaction_does_not_discard_a_draft_of_the_index_file() {
    let fixture = Fixture::new().await;
    let mut run = Run::new(&fixture, ROOMY, &[Job::IndexFile]).await;
    let files = run.disk.files.clone();
    let before = files.counts().of(Operation::Create);
    let index_file = run.start(Job::IndexFile).await;
    while files.counts().of(Operation::Create) == before {
        run.follower.member.work(&Worker::ALL).await;
    }

    // No task runs during these steps, so the draft stays unfinished.
    run.follower.replicate(&fixture::compaction(fixture.revision));
    for worker in Worker::ALL.repeat(10) {
        run.follower.member.step(worker);
    }
    assert_eq!(run.node.view().read.compact_revision(), fixture.revision);

    run.finish(index_file).await.unwrap();
    assert_eq!(files.counts().of(Operation::Create), before + 1);
}

#[tokio::test]
async fn stop_or_received_database_ends_the_wait_for_a_compaction() {
    let fixture = Fixture::new().await;
    for is_stopped in [true, false] {
        let mut run = Run::new(&fixture, ROOMY, &[]).await;
        let compaction = run.start(Job::Compaction).await;
        let defrag = run.start(Job::Defrag).await;
        run.serve(2).await;
        assert!(!compaction.is_finished());

        if is_stopped {
            run.follower.member.stop();
            let result = soon("the defragmentation", defrag).await.unwrap();
            assert_eq!(result, Err(Status::from(EtcdError::Stopped).to_string()));
        } else {
            run.start(Job::Install).await.await.unwrap().unwrap();
            run.finish(defrag).await.unwrap();
        }
    }
}

#[tokio::test]
async fn compaction_waits_for_a_transfer_only_if_it_would_fill_the_disk() {
    let fixture = Fixture::new().await;
    for (available, finishes) in [(ROOMY, true), (3 * MIB, false)] {
        let mut run = Run::new(&fixture, NO_COPY, &[]).await;
        // This leaves no free pages that the compaction could use instead.
        let defrag = run.start(Job::Defrag).await;
        run.finish(defrag).await.unwrap();
        run.disk.meter().available = available;

        let transfer = run.hold_pages().await;
        let compaction = run.start(Job::Compaction).await;
        run.serve(60).await;
        assert_eq!(compaction.is_finished(), finishes);

        drop(transfer);
        run.finish(compaction).await.unwrap();
    }
}

#[tokio::test]
async fn defrag_in_place_frees_as_much_beside_a_transfer() {
    Pairs::new().await.check(NO_COPY, [Job::Transfer, Job::Defrag], 1).await;
}

#[tokio::test]
async fn purge_removes_the_segment_that_an_interrupted_trim_has_left() {
    let fixture = Fixture::new().await;
    // With one of these delays, the purge's clock jump falls between the trim's cut and its removal.
    for delay in 1..=3 {
        run_jobs(&fixture, NO_COPY, &[Job::Defrag, Job::Purge], delay).await;
    }
}

#[tokio::test]
async fn defrag_in_place_names_a_stalled_transfer_whose_pages_are_released_later() {
    let fixture = Fixture::new().await;
    let mut run = Run::new(&fixture, NO_COPY, &[]).await;
    let transfer = run.hold_pages().await;
    let defrag = run.start(Job::Defrag).await;
    run.serve(40).await;
    run.follower.member.skip(Duration::from_secs(70));
    let message = run.finish(defrag).await.unwrap_err();
    assert!(message.contains("still being sent"), "{message}");

    let before = run.disk.meter().available;
    drop(transfer);
    run.serve(30).await;
    assert!(run.disk.meter().available >= before + MIB);
}

#[tokio::test]
async fn defrag_in_place_does_not_wait_for_a_silent_peer() {
    let fixture = Fixture::new().await;
    let mut run = Run::new(&fixture, NO_COPY, &[]).await;
    run.follower.network.hang();
    while !run.follower.network.is_hung("/version") {
        run.serve(1).await;
    }

    let defrag = run.start(Job::Defrag).await;
    run.finish(defrag).await.unwrap();
}
