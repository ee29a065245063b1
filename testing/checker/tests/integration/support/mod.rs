//! Builds histories of a correct cluster, one call at a time, which tests then corrupt.

use checker::{
    Call, Counts, Header, History, Kind, Member, Operation, Outcome, RecordedResponse, Refusal,
    Reply, Report, Time, Watch, check,
};
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest,
    LeaseTimeToLiveResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    WatchCreateRequest,
};
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use std::collections::BTreeMap;
use std::time::Duration;
use types::LeaseId;

/// The duration of every call.
const CALL: Duration = Duration::from_millis(10);

/// Records calls against a correct in-memory store.
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    pub history: History,
    pub now: Time,
    pub revision: i64,
    keys: BTreeMap<Vec<u8>, KeyValue>,
    /// Every event so far, with its `prev_kv`.
    events: Vec<Event>,
}

pub fn all_keys() -> WatchCreateRequest {
    let key = vec![0].into();
    WatchCreateRequest { range_end: vec![0].into(), key, start_revision: 2, ..Default::default() }
}

impl Recorder {
    pub fn new() -> Self {
        Self { revision: 1, ..Self::default() }
    }

    /// Advances the clock.
    pub fn wait(&mut self, millis: u64) {
        self.now = self.now.after(Duration::from_millis(millis));
    }

    /// Records a call that succeeded at `revision`. Returns its index.
    pub fn done(&mut self, member: u32, call: Call, revision: i64, reply: Reply) -> usize {
        let header = Header { member_id: u64::from(member) + 1, revision, raft_term: 2 };
        let end = self.now.after(CALL);
        self.record(member, call, Outcome::Done { end, header, reply })
    }

    /// Records a call. Returns its index.
    pub fn record(&mut self, member: u32, call: Call, outcome: Outcome) -> usize {
        let begin = self.now;
        let member = Member(member);
        self.history.operations.push(Operation { client: 1, member, begin, call, outcome });
        self.now = self.now.after(CALL).after(Duration::from_millis(1));
        self.history.operations.len() - 1
    }

    pub fn refused(&mut self, call: Call, reason: Refusal) -> usize {
        let end = self.now.after(CALL);
        self.record(0, call, Outcome::Refused { end, reason })
    }

    /// Puts a key without recording a call.
    pub fn apply_put(&mut self, key: &str, value: &str, lease: i64) -> Option<KeyValue> {
        self.revision += 1;
        let before = self.keys.get(key.as_bytes()).cloned();
        let kv = KeyValue {
            key: key.as_bytes().to_vec().into(),
            value: value.as_bytes().to_vec().into(),
            create_revision: before.as_ref().map_or(self.revision, |kv| kv.create_revision),
            mod_revision: self.revision,
            version: before.as_ref().map_or(0, |kv| kv.version) + 1,
            lease,
        };
        self.keys.insert(key.as_bytes().to_vec(), kv.clone());
        let event = Event { kv: Some(kv), prev_kv: before.clone(), ..Event::default() };
        self.events.push(event);
        before
    }

    /// Deletes keys in one revision without recording a call.
    pub fn apply_delete(&mut self, keys: &[&str]) {
        self.revision += 1;
        for key in keys {
            let prev_kv = self.keys.remove(key.as_bytes());
            let kv = KeyValue {
                key: key.as_bytes().to_vec().into(),
                mod_revision: self.revision,
                ..KeyValue::default()
            };
            let mut event = Event { kv: Some(kv), prev_kv, ..Event::default() };
            event.set_type(EventType::Delete);
            self.events.push(event);
        }
    }

    pub fn put_call(key: &str, value: &str) -> Call {
        let (key, value) = (key.as_bytes().to_vec().into(), value.as_bytes().to_vec().into());
        Call::Put(PutRequest { key, value, ..PutRequest::default() })
    }

    pub fn put(&mut self, key: &str, value: &str) -> usize {
        self.apply_put(key, value, 0);
        let reply = Reply::Put(PutResponse::default());
        self.done(0, Self::put_call(key, value), self.revision, reply)
    }

    pub fn put_with_lease(&mut self, key: &str, value: &str, lease: i64) -> usize {
        self.apply_put(key, value, lease);
        let Call::Put(mut request) = Self::put_call(key, value) else { unreachable!() };
        request.lease = lease;
        let reply = Reply::Put(PutResponse::default());
        self.done(0, Call::Put(request), self.revision, reply)
    }

    pub fn delete_call(key: &str) -> Call {
        let key = key.as_bytes().to_vec().into();
        Call::Delete(DeleteRangeRequest { key, ..DeleteRangeRequest::default() })
    }

    pub fn delete(&mut self, key: &str) -> usize {
        let deleted = i64::from(self.keys.contains_key(key.as_bytes()));
        if deleted > 0 {
            self.apply_delete(&[key]);
        }
        let reply = Reply::Delete(DeleteRangeResponse { deleted, ..Default::default() });
        self.done(0, Self::delete_call(key), self.revision, reply)
    }

    pub fn read_call(key: &str, revision: i64, serializable: bool) -> Call {
        let key = key.as_bytes().to_vec().into();
        Call::Range(RangeRequest { key, revision, serializable, ..RangeRequest::default() })
    }

    pub fn found(kv: Option<KeyValue>) -> Reply {
        let kvs: Vec<KeyValue> = kv.into_iter().collect();
        Reply::Range(RangeResponse { count: kvs.len() as i64, kvs, ..RangeResponse::default() })
    }

    /// Records a correct linearizable read.
    pub fn read(&mut self, key: &str) -> usize {
        let reply = Self::found(self.keys.get(key.as_bytes()).cloned());
        self.done(0, Self::read_call(key, 0, false), self.revision, reply)
    }

    pub fn compact(&mut self, revision: i64) -> usize {
        let request = CompactionRequest { revision, physical: false };
        self.done(0, Call::Compact(request), self.revision, Reply::Compact)
    }

    pub fn grant(&mut self, id: i64, ttl: i64) -> usize {
        let request = LeaseGrantRequest { ttl, id };
        let reply = Reply::Grant { id: LeaseId(id), ttl };
        self.done(0, Call::Grant(request), self.revision, reply)
    }

    pub fn keep_alive(&mut self, id: i64, ttl: i64) -> usize {
        self.done(0, Call::KeepAlive(LeaseId(id)), self.revision, Reply::KeepAlive { ttl })
    }

    pub fn time_to_live(&mut self, id: i64, ttl: i64, granted_ttl: i64) -> usize {
        let reply = LeaseTimeToLiveResponse { ttl, granted_ttl, ..Default::default() };
        let call = Call::TimeToLive(LeaseId(id));
        self.done(0, call, self.revision, Reply::TimeToLive(reply))
    }

    /// The responses that a watch would have received so far, one per revision.
    pub fn responses(&self, request: &WatchCreateRequest) -> Vec<RecordedResponse> {
        let mut responses: Vec<RecordedResponse> = Vec::new();
        for event in &self.events {
            let kv = event.kv.as_ref().unwrap();
            let revision = kv.mod_revision;
            if revision < request.start_revision
                || !(request.range_end[..] == [0] || request.key == kv.key)
            {
                continue;
            }
            let mut event = event.clone();
            if !request.prev_kv {
                event.prev_kv = None;
            }
            match responses.last_mut().filter(|last| last.revision == revision) {
                Some(last) => last.events.push(event),
                None => responses.push(RecordedResponse {
                    at: self.now,
                    revision,
                    events: vec![event],
                    ..RecordedResponse::default()
                }),
            }
        }
        responses
    }

    /// Records a watch that has received all events so far.
    pub fn watch(&mut self, member: u32, request: WatchCreateRequest) -> &mut Watch {
        let responses = self.responses(&request);
        self.history.watches.push(Watch {
            client: 9,
            member: Member(member),
            begin: Time::ZERO,
            request,
            created_revision: Some(self.revision),
            responses,
            live: true,
            follows: None,
        });
        self.history.watches.last_mut().unwrap()
    }

    pub fn outcome(&mut self, call: usize) -> &mut Outcome {
        &mut self.history.operations[call].outcome
    }

    pub fn check(&self) -> Report {
        let mut history = self.history.clone();
        history.end = self.now;
        check(&history)
    }

    /// Asserts that there is no violation. Returns the counters.
    pub fn assert_clean(&self) -> Counts {
        let report = self.check();
        assert!(report.is_clean(), "{report}");
        report.counts
    }

    /// Asserts that exactly these kinds of violation are found.
    pub fn assert_found(&self, kinds: &[Kind]) {
        let report = self.check();
        let found: Vec<Kind> = report.found.keys().copied().collect();
        assert_eq!(found, kinds, "{report}");
        assert!(report.violations.iter().all(|violation| !violation.detail.is_empty()));
    }
}

/// Five acknowledged writes to two keys, at revisions 2 to 6.
pub fn sample() -> Recorder {
    let mut recorder = Recorder::new();
    recorder.put("a", "a1");
    recorder.put("b", "b1");
    recorder.put("a", "a2");
    recorder.delete("b");
    recorder.put("b", "b2");
    recorder
}
