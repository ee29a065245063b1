//! The write workloads: puts and compare-and-swap transactions.

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use clap::Args;
use prost::Message;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse};

use super::clients::Operations;
use super::fields;
use crate::wire::{Method, Sender};

/// The parameters of the put workload.
#[derive(Args, Clone, Debug)]
pub struct PutOptions {
    /// Key size in bytes, excluding the suffix.
    #[arg(long, default_value_t = 8)]
    key_size: usize,
    /// Value size in bytes.
    #[arg(long, default_value_t = 8)]
    val_size: usize,
    /// Number of distinct keys; request n writes key (n * stride) modulo this number.
    #[arg(long, default_value_t = 1)]
    key_space_size: u64,
    /// Distance between the key numbers of consecutive requests.
    #[arg(long, default_value_t = 1)]
    key_stride: u64,
    /// Suffix appended to each key.
    #[arg(long, default_value = "")]
    key_suffix: String,
}

/// Puts to keys that are zero-padded decimal numbers.
pub struct Puts<'a> {
    options: &'a PutOptions,
    request: PutRequest,
}

impl<'a> Puts<'a> {
    pub fn new(options: &'a PutOptions) -> Self {
        let value = vec![b'v'; options.val_size].into();
        Self { options, request: PutRequest { value, ..PutRequest::default() } }
    }
}

impl Operations for Puts<'_> {
    fn start(&mut self, sender: &mut Sender, client: usize, number: u64) {
        let PutOptions { key_size, key_space_size, key_stride, key_suffix, .. } = self.options;
        let number = number.wrapping_mul(*key_stride) % key_space_size.max(&1);
        self.request.key = format!("{number:0size$}{key_suffix}", size = *key_size).into();
        sender.call(Method::Put, client, &self.request);
    }
}

/// The parameters of the compare-and-swap workload.
#[derive(Args, Clone, Debug)]
pub struct SwapOptions {
    /// Value size in bytes.
    #[arg(long, default_value_t = 8)]
    val_size: usize,
}

/// An update as Kubernetes sends it: put if the key's `mod_revision` is `revision`, else get.
pub fn swap(key: Bytes, revision: i64, value: Bytes) -> TxnRequest {
    let compare = Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Compare::default()
    };
    let put = PutRequest { key: key.clone(), value, ..PutRequest::default() };
    let get = RangeRequest { key, ..RangeRequest::default() };
    TxnRequest {
        compare: vec![compare],
        success: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
        failure: vec![RequestOp { request: Some(Request::RequestRange(get)) }],
    }
}

/// The key's `mod_revision` if the compare of a [`swap`] has failed; 0 for a missing key.
pub fn conflicting_revision(response: &[u8]) -> Result<Option<i64>> {
    const SUCCEEDED: u64 = 2;
    if fields::number(response, SUCCEEDED) != 0 {
        return Ok(None);
    }
    match TxnResponse::decode(response)?.responses.pop().and_then(|op| op.response) {
        Some(Response::ResponseRange(get)) => {
            Ok(Some(get.kvs.first().map_or(0, |kv| kv.mod_revision)))
        }
        _ => bail!("the response to a failed compare has no range"),
    }
}

/// Repeated swaps of one key per client.
pub struct Swaps {
    value: Bytes,
    /// Each client's key, and its `mod_revision` once a response has shown it.
    keys: Vec<(Bytes, Option<i64>)>,
}

impl Swaps {
    pub fn new(options: &SwapOptions, clients: usize) -> Self {
        let keys = (0..clients).map(|client| (format!("swapped/{client:08}").into(), None));
        Self { value: vec![b'v'; options.val_size].into(), keys: keys.collect() }
    }
}

impl Operations for Swaps {
    fn start(&mut self, sender: &mut Sender, client: usize, _: u64) {
        let (key, revision) = &self.keys[client];
        let request = swap(key.clone(), revision.unwrap_or(0), self.value.clone());
        sender.call(Method::Txn, client, &request);
    }

    fn read(&mut self, client: usize, response: &[u8]) -> Result<i64> {
        let revision = fields::revision(response);
        let (key, known) = &mut self.keys[client];
        let conflict = conflicting_revision(response)?;
        // Only the first compare may fail, on a key from an earlier run. Failures cost less.
        let is_expected = conflict.is_none() || known.is_none();
        ensure!(is_expected, "another client wrote the key {}", key.escape_ascii());
        *known = Some(conflict.unwrap_or(revision));
        Ok(revision)
    }
}
