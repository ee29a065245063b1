//! Runs the same seeded request sequences against Go etcd and the server under test. Responses,
//! events, and HashKV at every remaining revision must be equal.
//!
//! `OXETCD_SEQUENCES` sets the number of sequences (1000 for the full run), and `OXETCD_SEED` the
//! first seed. Sequences are independent, because their revisions are relative to their start.

use checker::shapes::{self, Shape, ShapeCounts};
use e2e::sequences::generator::{Generator, Request};
use e2e::sequences::outcome::{Outcome, send};
use e2e::{Api, Member, count, runtime, server_under_test};
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseLeasesRequest, LeaseRevokeRequest, PutRequest,
};
use std::fmt::Write as _;

/// The number of requests per sequence.
const REQUESTS: usize = 220;

/// The number of sequences that reuse one pair of servers.
const SHARE_MAX: u64 = 50;

/// A sequence starts at this revision or later.
const REVISION_MIN: i64 = 10;

/// The test stops after this many differences.
const SHOWN_MAX: usize = 5;

/// Counts of what one sequence compared.
#[derive(Default)]
struct Compared {
    requests: u64,
    refused: u64,
    hashes: u64,
    events: u64,
}

/// Whether all earlier compactions are known to have finished.
///
/// HashKV at a compaction's revision returns that compaction's stored hash only if the previous
/// compaction had finished. After a non-physical compaction, that depends on timing on either
/// server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Compactions {
    Finished,
    Unknown,
}

/// Whether a compaction's hash is known to be stored.
#[derive(PartialEq, Eq)]
enum Hash {
    Kept,
    Unknown,
}

impl Compactions {
    /// Records another compaction; a physical one has finished when it returns.
    fn next(&mut self, physical: bool) -> Hash {
        let before = *self;
        *self = if physical { Self::Finished } else { Self::Unknown };
        if physical && before == Self::Finished { Hash::Kept } else { Hash::Unknown }
    }
}

struct Pair {
    expected: (Member, Api),
    found: (Member, Api),
    sequences: u64,
}

impl Pair {
    async fn start() -> Self {
        let flags = ["--unsafe-no-fsync", "--log-level=warn"];
        let program = harness::reference().unwrap().program("etcd");
        let expected = Member::started("sequence-expected", program, &flags);
        let found = Member::started("sequence-found", server_under_test(), &flags);
        let apis = (expected.api().await, found.api().await);
        Self { expected: (expected, apis.0), found: (found, apis.1), sequences: 0 }
    }

    async fn run(&mut self, seed: u64) -> Result<Compared, String> {
        self.sequences += 1;
        let (one, two) = (&self.expected.1, &self.found.1);
        let (base, other_base) = tokio::join!(wipe(one), wipe(two));
        if base != other_base {
            return Err(format!("begins at revision {base} and {other_base}"));
        }
        let mut generator = Generator::new(seed, base);
        let mut compared = Compared::default();
        let mut last = Vec::new();
        let mut compactions = Compactions::Finished;
        for number in 0..REQUESTS {
            let request = generator.next_request();
            let (expected, found) = tokio::join!(send(one, &request), send(two, &request));
            last.push(request.clone());
            if !expected.agrees(&found, &request) {
                return Err(difference(number, &last, &expected, &found));
            }
            compared.requests += 1;
            compared.refused += u64::from(expected.refused());
            generator.observe(&request, &expected);
            if let (Request::Compact(compaction), false) = (&request, expected.refused())
                && compactions.next(compaction.physical) == Hash::Kept
            {
                self.compare_hash(compaction.revision, &mut compared).await?;
            }
        }
        let (mut first, mut last) = generator.available();
        // The first compaction waits for the earlier ones, so that the second one's hash is stored.
        for _ in 0..2 {
            if first == last {
                let put = PutRequest { key: "start".into(), ..PutRequest::default() };
                self.send_to_both(Request::Put(put)).await?;
                last += 1;
            }
            first += 1;
            let compaction = CompactionRequest { revision: first, physical: true };
            self.send_to_both(Request::Compact(compaction)).await?;
        }
        self.compare_history(first, last, &mut compared).await?;
        Ok(compared)
    }

    /// Sends a request to both servers, bypassing the generator.
    async fn send_to_both(&self, request: Request) -> Result<(), String> {
        let (one, two) = (&self.expected.1, &self.found.1);
        let (expected, found) = tokio::join!(send(one, &request), send(two, &request));
        if expected == found && !expected.refused() {
            return Ok(());
        }
        Err(difference(REQUESTS, &[request], &expected, &found))
    }

    /// Compares HashKV at a revision; 0 means the latest.
    async fn compare_hash(&self, revision: i64, compared: &mut Compared) -> Result<(), String> {
        let (one, two) = (&self.expected.1, &self.found.1);
        let (expected, found) = tokio::join!(one.hash_kv(revision), two.hash_kv(revision));
        let plain = |hash: Result<proto::etcdserverpb::HashKvResponse, tonic::Status>| {
            let hash = hash.map_err(|status| (status.code(), status.message().to_owned()))?;
            let revision = hash.header.map(|header| header.revision);
            Ok::<_, (tonic::Code, String)>((hash.hash, hash.compact_revision, revision))
        };
        let (expected, found) = (plain(expected), plain(found));
        if expected != found || expected.is_err() {
            return Err(format!("HashKV at {revision}: expected {expected:?}, found {found:?}"));
        }
        compared.hashes += 1;
        Ok(())
    }

    async fn compare_history(
        &self,
        first: i64,
        last: i64,
        compared: &mut Compared,
    ) -> Result<(), String> {
        let (one, two) = (&self.expected.1, &self.found.1);
        for revision in (first..=last).chain([0]) {
            let compared = self.compare_hash(revision, compared).await;
            compared.map_err(|difference| format!("of {first}..={last}, {difference}"))?;
        }
        // The compacted revision itself can still be read, but not watched from.
        let (expected, found) =
            tokio::join!(one.events(first + 1, last), two.events(first + 1, last));
        if let Some(at) =
            (0..expected.len().max(found.len())).find(|&i| expected.get(i) != found.get(i))
        {
            let (expected, found) = (expected.get(at), found.get(at));
            return Err(format!("event {at}: expected {expected:?}, found {found:?}"));
        }
        compared.events += expected.len() as u64;
        Ok(())
    }
}

/// Resets the store to one key, no leases and no history. Returns the revision.
async fn wipe(api: &Api) -> i64 {
    let all = vec![0_u8];
    let delete = DeleteRangeRequest {
        key: all.clone().into(),
        range_end: all.into(),
        ..DeleteRangeRequest::default()
    };
    api.kv.clone().delete_range(delete).await.unwrap();
    let leases = api.lease.clone().lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner();
    for lease in leases.leases {
        api.lease.clone().lease_revoke(LeaseRevokeRequest { id: lease.id }).await.unwrap();
    }
    let mut revision = 0;
    // Keep revisions just before the start positive, even on a new server.
    while revision < REVISION_MIN {
        revision = api.put(b"start", b"").await.unwrap().header.unwrap().revision;
    }
    let compaction = CompactionRequest { revision, physical: true };
    api.kv.clone().compact(compaction).await.unwrap();
    revision
}

fn difference(number: usize, last: &[Request], expected: &Outcome, found: &Outcome) -> String {
    let mut text = format!("request {number}\n");
    for request in &last[last.len().saturating_sub(3)..] {
        let _ = writeln!(text, "  {request:?}");
    }
    let _ = write!(text, "expected {expected:?}\nfound    {found:?}");
    text
}

#[test]
fn random_sequences_match_go_etcd() {
    let sequences = count("OXETCD_SEQUENCES", 40);
    let seed = count("OXETCD_SEED", 1);
    let (mut total, mut differences) = (Compared::default(), Vec::new());
    // Keep failed pairs alive until the panic, so that their directories are preserved.
    let mut kept = Vec::new();
    runtime().block_on(async {
        let mut pair = Pair::start().await;
        for seed in seed..seed + sequences {
            if pair.sequences == SHARE_MAX {
                pair = Pair::start().await;
            }
            match pair.run(seed).await {
                Ok(one) => {
                    total.requests += one.requests;
                    total.refused += one.refused;
                    total.hashes += one.hashes;
                    total.events += one.events;
                }
                Err(difference) => {
                    println!("seed {seed}: {difference}\n");
                    differences.push(seed);
                    if differences.len() == SHOWN_MAX {
                        break;
                    }
                    kept.push(std::mem::replace(&mut pair, Pair::start().await));
                }
            }
        }
    });
    let Compared { requests, refused, hashes, events } = total;
    println!(
        "{sequences} sequences of {REQUESTS} requests planned: {requests} responses equal \
         ({refused} of them refusals), {hashes} hashes, {events} events; different seeds: \
         {differences:?}"
    );
    assert!(differences.is_empty());
    assert!(refused > 0 && refused * 3 < requests, "some requests fail, but under a third");
}

#[test]
fn every_shape_of_transaction_matches_go_etcd() {
    runtime().block_on(async {
        let pair = Pair::start().await;
        let mut counts = ShapeCounts::default();
        let mut revision = 0;

        for txn in shapes::requests("shapes/", &Shape::all()) {
            let execute = async |api: &Api| api.kv.clone().txn(txn.clone()).await.unwrap();
            let mut expected = execute(&pair.expected.1).await.into_inner();
            let mut found = execute(&pair.found.1).await.into_inner();
            revision = expected.header.take().unwrap().revision;
            assert_eq!(found.header.take().unwrap().revision, revision, "{txn:?}");
            assert_eq!(found, expected, "{txn:?}");
            counts.add(&txn, found.succeeded);
        }

        assert_eq!(counts.missing(), []);
        pair.compare_history(1, revision, &mut Compared::default()).await.unwrap();
    });
}
