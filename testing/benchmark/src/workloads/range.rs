//! The read workloads: a range in one response, in pages, or as a stream.

use anyhow::Result;
use bytes::Bytes;
use clap::Args;
use proto::etcdserverpb::RangeRequest;

use super::clients::Operations;
use super::fields;
use crate::wire::{Method, Sender};

/// More than a response header can take.
pub const HEADER_BYTES_MAX: usize = 64;

// The tags of `RangeStreamResponse`, `RangeResponse` and `KeyValue`.
const RANGE_RESPONSE: u64 = 1;
pub const KVS: u64 = 2;
const MORE: u64 = 3;
const KEY: u64 = 1;

/// The parameters of the range workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// The first key.
    pub key: String,
    /// The exclusive end of the range; omit it to read a single key.
    range_end: Option<String>,
    /// Maximum number of keys; 0 for no limit.
    #[arg(long, default_value_t = 0)]
    limit: i64,
    /// Revision to read at; 0 for the latest.
    #[arg(long, default_value_t = 0)]
    rev: i64,
    /// `l` linearizable or `s` serializable.
    #[arg(long, default_value = "l")]
    consistency: String,
    /// Request only the number of keys.
    #[arg(long)]
    count_only: bool,
    /// Read the whole range at one revision in pages of --limit keys, which counts as one request.
    #[arg(long, requires = "limit")]
    paginate: bool,
    /// Call RangeStream, which needs etcd 3.7.
    #[arg(long, conflicts_with = "paginate")]
    stream: bool,
    /// First create this many prefix watchers with progress notifications. On each connection, one
    /// watches KEY/. No other client may write meanwhile.
    #[arg(long, default_value_t = 0)]
    pub watchers: usize,
}

/// The first key of the page after `response`; `None` after the last page.
pub fn next_key(response: &[u8]) -> Option<Bytes> {
    let last = fields::repeated(response, KVS).last();
    let last = last.filter(|_| fields::number(response, MORE) != 0)?;
    Some([fields::bytes(last, KEY), b"\0".as_slice()].concat().into())
}

/// Reads of one range.
pub struct Ranges<'a> {
    options: &'a Options,
    request: RangeRequest,
    /// For each client, the revision of its pages, and the first key of the next page if any.
    pages: Vec<(i64, Option<Bytes>)>,
}

impl<'a> Ranges<'a> {
    pub fn new(options: &'a Options, clients: usize) -> Self {
        let request = RangeRequest {
            key: options.key.clone().into(),
            range_end: options.range_end.clone().unwrap_or_default().into(),
            limit: options.limit,
            revision: options.rev,
            serializable: options.consistency == "s",
            count_only: options.count_only,
            ..RangeRequest::default()
        };
        Self { options, request, pages: vec![(0, None); clients] }
    }
}

impl Operations for Ranges<'_> {
    fn start(&mut self, sender: &mut Sender, client: usize, _: u64) {
        self.pages[client].0 = self.options.rev;
        let method = if self.options.stream { Method::RangeStream } else { Method::Range };
        sender.call(method, client, &self.request);
    }

    /// Pages are needed whole for their last key. Chunks are too, so that the two are comparable.
    fn bytes_needed(&self) -> usize {
        if self.options.paginate || self.options.stream { usize::MAX } else { HEADER_BYTES_MAX }
    }

    fn read(&mut self, client: usize, response: &[u8]) -> Result<i64> {
        if self.options.stream {
            return Ok(fields::revision(fields::bytes(response, RANGE_RESPONSE)));
        }
        let revision = fields::revision(response);
        if self.options.paginate {
            let (pinned, next) = &mut self.pages[client];
            if *pinned == 0 {
                *pinned = revision;
            }
            *next = next_key(response);
        }
        Ok(revision)
    }

    fn resume(&mut self, sender: &mut Sender, client: usize) -> bool {
        let (revision, next_key) = &mut self.pages[client];
        let Some(key) = next_key.take() else { return false };
        let request = RangeRequest { key, revision: *revision, ..self.request.clone() };
        sender.call(Method::Range, client, &request);
        true
    }
}
