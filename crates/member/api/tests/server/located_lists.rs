//! Lists that read records at their locations, while other threads move those records.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use env::{Rng, SeededRng};
use prost::Message;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb as pb;
use proto::mvccpb::KeyValue;
use proto::raw::RangeResponse;
use service::Service;
use types::locked;

use crate::fixture::{TestMember, anonymous, chunks, range};
use crate::large_response::connect;

const KEYS: u64 = 100;
/// With these, a list is too long to be read at once.
const VALUE_BYTES: [usize; 5] = [100, 2000, 2000, 9000, 40_000];
const ROUNDS: u64 = 12;

/// Every put so far. The first has revision 2.
type Model = Mutex<Vec<(Bytes, Bytes)>>;

async fn put(member: &TestMember, model: &Model, number: u64, rng: &mut SeededRng) -> i64 {
    let key = Bytes::from(format!("k{number:03}"));
    let len = VALUE_BYTES[rng.below(VALUE_BYTES.len() as u64) as usize];
    let value = Bytes::from(rng.next_u64().to_be_bytes().repeat(len / 8));
    locked(model).push((key.clone(), value.clone()));

    let request = pb::PutRequest { key, value, ..Default::default() };
    member.put(&anonymous(), request).await.unwrap().header.unwrap().revision
}

/// Each round makes commits move records, and lets later commits reuse their pages.
async fn churn(member: &TestMember, model: &Model, rng: &mut SeededRng) {
    for round in 0..ROUNDS {
        let mut revision = 0;
        for _ in 0..30 {
            revision = put(member, model, rng.below(KEYS), rng).await;
        }

        let compaction = pb::CompactionRequest { revision: revision - 20, physical: true };
        member.compact(&anonymous(), compaction).await.unwrap();
        if round == ROUNDS / 2 {
            member.defragment(&anonymous(), pb::DefragmentRequest {}).await.unwrap();
        }
    }
}

async fn list(member: &TestMember, is_streamed: bool) -> Result<RangeResponse, Status> {
    if !is_streamed {
        let reply = member.server.range(&connect(), range("k", "l")).await?;
        return reply.into_whole().await;
    }

    let chunks = chunks(member.range_stream(&connect(), range("k", "l")).await?).await?;
    let header = chunks.last().unwrap().header;
    let kvs = chunks.into_iter().flat_map(|chunk| chunk.kvs).collect();
    Ok(RangeResponse { header, kvs, ..RangeResponse::default() })
}

/// Compares lists with the model, until one has succeeded after the writes.
async fn compare_lists(
    member: &TestMember,
    model: &Model,
    is_done: &AtomicBool,
    is_streamed: bool,
) {
    loop {
        let is_last = is_done.load(Relaxed);
        let response = match list(member, is_streamed).await {
            Err(status) if status == EtcdError::Compacted.into() => continue,
            result => result.unwrap(),
        };

        let revision = response.header.unwrap().revision;
        let puts = locked(model)[..revision as usize - 1].to_vec();
        let kvs = response.kvs.into_iter().map(|kv| KeyValue::decode(kv).unwrap());
        let expected = BTreeMap::from_iter(puts).into_iter();
        assert!(kvs.map(|kv| (kv.key, kv.value)).eq(expected), "revision {revision}");
        if is_last {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_equal_a_model_beside_writes_compactions_and_a_defragmentation() {
    let member = TestMember::with_options("located-lists", &|options| {
        options.limits.locations.file_bytes_min = 0;
        options.limits.locations.list_bytes_min = 0;
        options.batch_interval = Duration::from_millis(1);
        options.batch_limit = 3;
    })
    .await;
    let model = Model::default();
    let rng = &mut SeededRng::new(1);
    for number in 0..KEYS {
        put(&member, &model, number, rng).await;
    }

    let is_done = AtomicBool::new(false);
    let writes = async {
        churn(&member, &model, rng).await;
        is_done.store(true, Relaxed);
    };
    tokio::join!(
        Box::pin(writes),
        Box::pin(compare_lists(&member, &model, &is_done, false)),
        Box::pin(compare_lists(&member, &model, &is_done, true)),
    );

    let view = member.node().view();
    assert!(view.read.committed().pages().location_bytes() > 0);
}
