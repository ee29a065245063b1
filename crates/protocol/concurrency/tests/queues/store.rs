//! A [`Store`] that keeps a copy of all keys for each revision.
//!
//! Each request yields once before it takes effect, so that other callers can come first.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Mutex, MutexGuard};
use std::task::{Poll, Waker};

use bytes::Bytes;
use concurrency::Store;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RangeResponse, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse, WatchCreateRequest, WatchResponse,
};
use proto::mvccpb::{Event, KeyValue, event::EventType};

/// A caller that loops without waiting fails at this number of requests, and does not hang.
const REQUESTS_MAX: usize = 2000;

type Keys = BTreeMap<Bytes, KeyValue>;

pub struct MemoryStore(Mutex<State>);

struct State {
    /// The keys at each revision. As in etcd, an empty store is at revision 1.
    revisions: Vec<Keys>,
    events: Vec<(i64, Event)>,
    compact_revision: i64,
    /// The watches that wait for an event.
    sleepers: Vec<(WatchCreateRequest, Waker)>,
    requests: usize,
}

impl MemoryStore {
    pub fn new() -> Self {
        Self(Mutex::new(State {
            revisions: vec![Keys::new(); 2],
            events: Vec::new(),
            compact_revision: 0,
            sleepers: Vec::new(),
            requests: 0,
        }))
    }

    pub fn revision(&self) -> i64 {
        self.state().revision()
    }

    /// Writes keys that sort directly before and after those of the queue `name`.
    pub fn put_neighbours(&self, name: &str) {
        for key in [name.to_owned(), format!("{name}./1"), format!("{name}0")] {
            self.state().put(PutRequest { key: key.into(), ..PutRequest::default() });
        }
    }

    /// Deletes the keys of a lease. Its ID can be used again.
    pub fn revoke(&self, lease: i64) {
        let mut state = self.state();
        for kv in state.keys().into_values().filter(|kv| kv.lease == lease) {
            state.delete(kv.key);
        }
    }

    /// Discards all revisions but the newest.
    pub fn compact(&self) {
        let mut state = self.state();
        state.compact_revision = state.revision();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    async fn receive(&self) {
        let mut has_yielded = false;
        poll_fn(|context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;

        let mut state = self.state();
        state.requests += 1;
        assert!(state.requests < REQUESTS_MAX, "a caller loops");
    }
}

impl State {
    const fn revision(&self) -> i64 {
        self.revisions.len() as i64 - 1
    }

    fn header(&self) -> ResponseHeader {
        ResponseHeader { revision: self.revision(), ..ResponseHeader::default() }
    }

    fn keys(&self) -> Keys {
        self.revisions.last().unwrap().clone()
    }

    fn range(&self, request: &RangeRequest) -> Result<RangeResponse, &'static str> {
        let revision = if request.revision == 0 { self.revision() } else { request.revision };
        if revision < self.compact_revision {
            return Err("compacted");
        }

        let mut kvs = Vec::from_iter(self.revisions[revision as usize].values().cloned());
        kvs.retain(|kv| contains(&request.key, &request.range_end, &kv.key));
        if request.max_create_revision != 0 {
            kvs.retain(|kv| kv.create_revision <= request.max_create_revision);
        }
        if request.sort_target() == SortTarget::Create {
            kvs.sort_by_key(|kv| kv.create_revision);
        }
        if request.sort_order() == SortOrder::Descend {
            kvs.reverse();
        }
        if request.limit != 0 {
            kvs.truncate(request.limit as usize);
        }
        Ok(RangeResponse { header: Some(self.header()), kvs, ..RangeResponse::default() })
    }

    fn holds(&self, compare: &Compare) -> bool {
        assert_eq!(compare.target(), CompareTarget::Create);
        assert_eq!(compare.result(), CompareResult::Equal);
        let created = self.keys().get(&compare.key).map_or(0, |kv| kv.create_revision);
        compare.target_union == Some(TargetUnion::CreateRevision(created))
    }

    fn execute(&mut self, request: Request) -> Result<Response, &'static str> {
        match request {
            Request::RequestRange(range) => self.range(&range).map(Response::ResponseRange),
            Request::RequestPut(put) => {
                self.put(put);
                Ok(Response::ResponsePut(Default::default()))
            }
            Request::RequestDeleteRange(delete) => {
                self.delete(delete.key);
                Ok(Response::ResponseDeleteRange(Default::default()))
            }
            Request::RequestTxn(_) => Err("nested transaction"),
        }
    }

    fn put(&mut self, PutRequest { key, value, lease, .. }: PutRequest) {
        let mut keys = self.keys();
        let mod_revision = self.revision() + 1;
        let create_revision = keys.get(&key).map_or(mod_revision, |kv| kv.create_revision);
        let kv = KeyValue { key, value, lease, create_revision, mod_revision, version: 0 };

        keys.insert(kv.key.clone(), kv.clone());
        self.commit(keys, EventType::Put, kv);
    }

    fn delete(&mut self, key: Bytes) {
        let mut keys = self.keys();
        if keys.remove(&key).is_some() {
            let kv = KeyValue { key, mod_revision: self.revision() + 1, ..KeyValue::default() };
            self.commit(keys, EventType::Delete, kv);
        }
    }

    fn commit(&mut self, keys: Keys, kind: EventType, kv: KeyValue) {
        self.sleepers.retain(|(watch, waker)| {
            let is_watched = contains(&watch.key, &watch.range_end, &kv.key);
            if is_watched {
                waker.wake_by_ref();
            }
            !is_watched
        });

        self.revisions.push(keys);
        let event = Event { r#type: kind.into(), kv: Some(kv), prev_kv: None };
        self.events.push((self.revision(), event));
    }

    /// The events of `watch` from its start revision on.
    fn events(&self, watch: &WatchCreateRequest) -> Vec<Event> {
        let mut events = Vec::new();
        for (revision, event) in &self.events {
            let key = &event.kv.as_ref().unwrap().key;
            if *revision >= watch.start_revision && contains(&watch.key, &watch.range_end, key) {
                events.push(event.clone());
            }
        }
        events
    }
}

fn contains(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    if end.is_empty() { key == start } else { start <= key && key < end }
}

impl Store for MemoryStore {
    type Error = &'static str;
    /// Its start revision moves past the events that were returned.
    type Watch = WatchCreateRequest;

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Self::Error> {
        self.receive().await;
        self.state().range(&request)
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Self::Error> {
        self.receive().await;

        let mut state = self.state();
        let succeeded = request.compare.iter().all(|compare| state.holds(compare));
        let operations = if succeeded { request.success } else { request.failure };
        let mut responses = Vec::new();
        for operation in operations {
            let response = state.execute(operation.request.unwrap())?;
            responses.push(ResponseOp { response: Some(response) });
        }
        Ok(TxnResponse { header: Some(state.header()), succeeded, responses })
    }

    async fn watch(&self, mut request: WatchCreateRequest) -> Result<Self::Watch, Self::Error> {
        self.receive().await;
        if request.start_revision == 0 {
            request.start_revision = self.revision() + 1;
        }
        Ok(request)
    }

    async fn next_response(
        &self,
        watch: &mut Self::Watch,
    ) -> Result<Option<WatchResponse>, Self::Error> {
        self.receive().await;
        poll_fn(|context| {
            let mut state = self.state();
            if watch.start_revision < state.compact_revision {
                return Poll::Ready(Ok(None));
            }

            let events = state.events(watch);
            watch.start_revision = watch.start_revision.max(state.revision() + 1);
            if events.is_empty() {
                state.sleepers.push((watch.clone(), context.waker().clone()));
                return Poll::Pending;
            }
            let header = Some(state.header());
            Poll::Ready(Ok(Some(WatchResponse { header, events, ..WatchResponse::default() })))
        })
        .await
    }
}
