//! Namespaces: adds a prefix to the keys of requests, and removes it from those of responses.
//!
//! Invariant: a request selects no key outside the namespace. The key that equals the prefix is
//! outside, since its name would be empty.

use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse};
use proto::mvccpb::KeyValue;
use types::prefix_end;

use crate::keys::ZERO;

/// A key prefix. The empty one changes nothing.
#[derive(Clone, Debug, Default)]
pub struct Namespace(Bytes);

impl Namespace {
    /// The namespace `prefix` inside this one.
    #[must_use]
    pub fn nested(&self, prefix: &[u8]) -> Self {
        Self(self.join(prefix))
    }

    /// An empty key stays empty, so that the server rejects it as it does without a namespace.
    pub fn prefix_key(&self, key: &mut Bytes) {
        if !self.0.is_empty() && !key.is_empty() {
            *key = self.join(key);
        }
    }

    /// Moves a key or a range into the namespace.
    pub fn prefix_range(&self, key: &mut Bytes, range_end: &mut Bytes) {
        self.prefix_key(key);
        if *range_end == ZERO {
            *range_end = prefix_end(&self.0);
        } else {
            self.prefix_key(range_end);
        }
    }

    /// Moves the range of a watch into the namespace.
    pub fn prefix_watch(&self, request: &mut WatchCreateRequest) {
        // Only in a watch does the server accept an empty key, as the lowest key.
        if !self.0.is_empty() && request.key.is_empty() {
            request.key = ZERO;
        }
        self.prefix_range(&mut request.key, &mut request.range_end);
    }

    /// Moves the comparisons and operations of a transaction into the namespace.
    pub fn prefix_txn(&self, txn: &mut TxnRequest) {
        for compare in &mut txn.compare {
            self.prefix_range(&mut compare.key, &mut compare.range_end);
        }
        for op in txn.success.iter_mut().chain(&mut txn.failure) {
            match &mut op.request {
                Some(Request::RequestRange(it)) => {
                    self.prefix_range(&mut it.key, &mut it.range_end)
                }
                Some(Request::RequestPut(it)) => self.prefix_key(&mut it.key),
                Some(Request::RequestDeleteRange(it)) => {
                    self.prefix_range(&mut it.key, &mut it.range_end);
                }
                Some(Request::RequestTxn(it)) => self.prefix_txn(it),
                None => {}
            }
        }
    }

    /// Removes the prefix from `key`. Returns false, and changes nothing, if the key is outside.
    pub fn strip_key(&self, key: &mut Bytes) -> bool {
        let is_inside = key.len() > self.0.len() && key.starts_with(&self.0);
        if is_inside && !self.0.is_empty() {
            *key = key.slice(self.0.len()..);
        }
        is_inside
    }

    /// Removes the prefix from keys.
    pub fn strip<'a>(&self, kvs: impl IntoIterator<Item = &'a mut KeyValue>) {
        for kv in kvs {
            self.strip_key(&mut kv.key);
        }
    }

    /// Removes the prefix from the keys of events.
    pub fn strip_events(&self, response: &mut WatchResponse) {
        for event in &mut response.events {
            self.strip(event.kv.iter_mut().chain(&mut event.prev_kv));
        }
    }

    /// Removes the prefix from the keys in a transaction's responses.
    pub fn strip_txn(&self, txn: &mut TxnResponse) {
        for op in &mut txn.responses {
            match &mut op.response {
                Some(Response::ResponseRange(it)) => self.strip(&mut it.kvs),
                Some(Response::ResponsePut(it)) => self.strip(&mut it.prev_kv),
                Some(Response::ResponseDeleteRange(it)) => self.strip(&mut it.prev_kvs),
                Some(Response::ResponseTxn(it)) => self.strip_txn(it),
                None => {}
            }
        }
    }

    /// The namespace's prefix followed by `key`, even if that is empty.
    #[must_use]
    pub fn join(&self, key: &[u8]) -> Bytes {
        [&self.0, key].concat().into()
    }
}

#[cfg(test)]
mod tests {
    use checker::shapes::{nest, nest_response, paths};
    use proto::etcdserverpb as pb;

    use super::*;
    use crate::{Compare, Delete, Get, Keys, Put, Txn};

    fn operations(key: &str, range_end: &str) -> Vec<pb::RequestOp> {
        let keys = || Keys::range(key, range_end);
        vec![
            Get::new(keys()).into(),
            Put::new(key, "value").into(),
            Delete::new(keys()).into(),
            Txn::new().when(Compare::missing(keys())).into(),
        ]
    }

    fn responses(key: &'static str) -> [Response; 3] {
        let kv = KeyValue { key: key.into(), ..KeyValue::default() };
        let range = pb::RangeResponse { kvs: vec![kv.clone()], ..Default::default() };
        let put = pb::PutResponse { prev_kv: Some(kv.clone()), header: None };
        let delete = pb::DeleteRangeResponse { prev_kvs: vec![kv], ..Default::default() };
        [
            Response::ResponseRange(range),
            Response::ResponsePut(put),
            Response::ResponseDeleteRange(delete),
        ]
    }

    #[test]
    fn prefix_is_added_and_removed_in_every_branch() {
        let namespace = Namespace::default().nested(b"app/");
        for path in paths() {
            let mut request = nest(&path, operations("a", "b"));
            namespace.prefix_txn(&mut request);
            assert_eq!(request, nest(&path, operations("app/a", "app/b")));

            for (stored, returned) in responses("app/a").into_iter().zip(responses("a")) {
                let mut response = nest_response(&path, stored);
                namespace.strip_txn(&mut response);
                assert_eq!(response, nest_response(&path, returned));
            }
        }
    }
}
