//! Members that lag far behind: a follower that was down, and an empty member that joins. They
//! catch up while writes continue, and neither sender nor receiver uses much more memory than
//! usual.
//!
//! `OXETCD_CATCHUP_ENTRIES=1000000` sets how many entries the follower misses, and
//! `OXETCD_CATCHUP_MIB=2048` the size of the database that the new member receives.
//! With `OXETCD_UNDER_TEST=reference`, memory is printed but not checked.

use e2e::catchup::{MemorySampler, MemoryUsage, Writers, fill};
use e2e::clusters::{Membership, started, wait_for_leader};
use e2e::{Api, count, reference_is_under_test, runtime, server_under_test};
use harness::{Cluster, poll};
use std::time::{Duration, Instant};

/// How far peak memory may exceed the baseline, in MiB.
const ABOVE_BASELINE_MAX: f64 = 64.0;

/// How long the baseline is sampled.
const BASELINE_TIME: Duration = Duration::from_secs(3);

/// How long catching up may take.
const CATCH_UP_MAX: Duration = Duration::from_secs(300);

/// Samples a member's memory under the write load alone.
async fn baseline(pid: u32) -> MemoryUsage {
    let sampler = MemorySampler::new(pid);
    tokio::time::sleep(BASELINE_TIME).await;
    sampler.finish()
}

/// The process id of a member.
fn pid(cluster: &Cluster, position: usize) -> u32 {
    cluster.members()[position].server().unwrap().pid()
}

/// Starts the lagging member, waits until it catches up under write load, and checks its memory and
/// the leader's.
async fn catch_up(cluster: &mut Cluster, leader: usize, lagging: usize, writers: &Writers) {
    let sender_before = baseline(pid(cluster, leader)).await;
    let written = writers.written();
    let start = Instant::now();
    cluster.member(lagging).spawn().unwrap();
    let (sender, receiver) =
        (MemorySampler::new(pid(cluster, leader)), MemorySampler::new(pid(cluster, lagging)));
    let leader_endpoint = cluster.members()[leader].endpoint();
    let target = Membership::through(&leader_endpoint).applied().await;
    cluster.member(lagging).wait_ready_within(CATCH_UP_MAX).unwrap();
    let member = Membership::through(&cluster.members()[lagging].endpoint());
    let has_caught_up = async || member.applied().await >= target;
    poll::within_async(CATCH_UP_MAX, "the member catches up", has_caught_up).await.unwrap();
    let took = start.elapsed();
    let (sender, receiver) = (sender.finish(), receiver.finish());
    let meanwhile = writers.written() - written;
    let receiver_after = baseline(pid(cluster, lagging)).await;
    println!(
        "caught up in {took:.1?}, with {meanwhile} writes meanwhile; RssAnon of the sender: median \
         {:.0} MiB, peak {:.0} MiB; of the receiver: median {:.0} MiB, peak {:.0} MiB",
        sender_before.median, sender.peak, receiver_after.median, receiver.peak
    );
    assert!(meanwhile > 0, "nothing was written meanwhile");
    if !reference_is_under_test() {
        assert!(
            sender.peak - sender_before.median <= ABOVE_BASELINE_MAX,
            "the sender uses too much memory"
        );
        assert!(
            receiver.peak - receiver_after.median <= ABOVE_BASELINE_MAX,
            "the receiver uses too much memory"
        );
    }
}

/// Asserts that all members have the same hash at the current revision.
async fn assert_hashes_agree(cluster: &Cluster) {
    let revision = Api::connect(&cluster.endpoints()[0], None).await.revision().await;
    let mut hashes = Vec::new();
    for endpoint in cluster.endpoints() {
        let api = Api::connect(&endpoint, None).await;
        // The read is linearizable, so the member has reached the revision.
        assert_eq!(api.revision().await, revision);
        hashes.push(api.hash_kv(revision).await.unwrap().hash);
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "hashes at {revision}: {hashes:?}");
}

#[test]
#[ignore = "long run"]
fn a_follower_catches_up_after_a_long_outage() {
    let entries = count("OXETCD_CATCHUP_ENTRIES", 20_000);
    runtime().block_on(async {
        let mut cluster =
            started(vec![server_under_test(); 3], &["--quota-backend-bytes=8589934592"]);
        let leader = wait_for_leader(&cluster).await;
        let lagging = (leader + 1) % 3;
        cluster.member(lagging).kill().unwrap();
        let mut rest = cluster.endpoints();
        rest.remove(lagging);
        fill(&rest, entries, 64).await;
        let writers = Writers::start(&rest).await;
        println!("a follower that missed {entries} entries");
        catch_up(&mut cluster, leader, lagging, &writers).await;
        let longest = writers.finish().await;
        println!("a writer waited {longest:.1?} at most");
        assert_hashes_agree(&cluster).await;
    });
}

#[test]
fn an_empty_member_catches_up_with_a_large_database() {
    const VALUE: usize = 256 << 10;
    let mebibytes = count("OXETCD_CATCHUP_MIB", 64);
    runtime().block_on(async {
        let mut cluster =
            started(vec![server_under_test(); 3], &["--quota-backend-bytes=8589934592"]);
        let leader = wait_for_leader(&cluster).await;
        let endpoints = cluster.endpoints();
        fill(&endpoints, (mebibytes << 20) / VALUE as u64, VALUE).await;
        let writers = Writers::start(&endpoints).await;
        let joiner = cluster.add(server_under_test()).unwrap();
        let membership = Membership::through(&endpoints[leader]);
        membership.add_learner(&cluster.members()[joiner].peer_url()).await;
        println!("an empty member that joins {mebibytes} MiB");
        catch_up(&mut cluster, leader, joiner, &writers).await;
        let id = Membership::through(&cluster.members()[joiner].endpoint()).id().await;
        membership.promote(id).await;
        let longest = writers.finish().await;
        println!("a writer waited {longest:.1?} at most");
        assert_hashes_agree(&cluster).await;
    });
}
