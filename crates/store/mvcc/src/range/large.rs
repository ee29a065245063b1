//! A response that is encoded in chunks, so that it need not be in memory as a whole.
//!
//! The length of a message is sent before its content, so all key-values are first measured. All
//! that the response keeps from that pass is a cache, which it can release at any time.
//!
//! Invariants: the chunks, concatenated, are the encoding of the response that the request has if
//! nothing is deferred; outside the budget a response holds at most one window of rows and a few
//! pieces.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::sync::Arc;

use backend::Buffers;
use bytes::Bytes;
use prost::Message;
use proto::raw::{RangeResponse, Response, TxnResponse};
use proto::varint;

use super::blocks::Blocks;
use super::draft::{Deferred, Draft};
use super::field_writer::{KVS_TAG, tag};
use super::fields::{Fields, Resources, Wait};
use super::memory::ResponseMemory;
use super::pieces::Pieces;
use crate::{Error, ReadView, Result};

/// The tags of `PutResponse.prev_kv`, `DeleteRangeResponse.prev_kvs` and `TxnResponse.responses`.
const PREV_KV_TAG: u8 = tag(2);
const PREV_KVS_TAG: u8 = tag(3);
const RESPONSES_TAG: u8 = tag(3);

/// The response to a range, put, delete or transaction, to be taken chunk by chunk.
pub struct LargeResponse {
    /// The `count` of a range, or the `deleted` of a delete.
    pub count: i64,
    /// The `succeeded` of a transaction.
    pub succeeded: bool,
    /// The number of key-values of each range, in the order of execution.
    pub range_keys: Vec<usize>,
    /// The parts that are left to send.
    parts: VecDeque<Part>,
    bytes: usize,
    bytes_left: usize,
    resources: Resources,
}

enum Part {
    Encoded(Bytes),
    Fields(Box<Fields>),
}

impl LargeResponse {
    /// Reads the deferred results once. The draft's header must be complete. May wait for the
    /// working memory of other threads.
    ///
    /// # Errors
    /// [`Error::OverBudget`] as soon as the key-values exceed `bytes_max`, or
    /// if the backend cannot be read.
    pub fn new(draft: Draft, memory: &Arc<ResponseMemory>, bytes_max: usize) -> Result<Self> {
        let response = Self {
            count: 0,
            succeeded: false,
            range_keys: Vec::new(),
            parts: VecDeque::new(),
            bytes: 0,
            bytes_left: 0,
            resources: Resources {
                blocks: Some(Blocks::default()),
                buffers: Buffers::default(),
                has_read_file: false,
                memory: Arc::clone(memory),
            },
        };

        let deferred = draft.deferred.into_iter().peekable();
        let mut layout = Layout { response, deferred, op: 0, bytes_max, has_window: false };
        let is_txn = matches!(draft.response, Response::ResponseTxn(_));
        layout.add(draft.response)?;

        let Self { count, bytes, .. } = layout.response;
        Ok(Self { count: if is_txn { 0 } else { count }, bytes_left: bytes, ..layout.response })
    }

    /// Makes the chunks hold the encoding twice in a row. Both passes share the cache.
    ///
    /// # Panics
    /// If a chunk was taken, or the response is repeated already.
    pub fn repeat(&mut self) {
        assert_eq!(self.bytes_left, self.bytes, "only a whole response is repeated");
        for at in 0..self.parts.len() {
            let copy = match &self.parts[at] {
                Part::Encoded(encoded) => Part::Encoded(encoded.clone()),
                Part::Fields(fields) => {
                    let copy = fields.copy(&self.resources.memory);
                    // Only the rows have the places of the kept key-values.
                    if !copy.is_in_budget() {
                        self.resources.blocks = None;
                    }
                    Part::Fields(Box::new(copy))
                }
            };
            self.parts.push_back(copy);
        }
        self.bytes_left *= 2;
    }

    /// The length of the encoding.
    #[must_use]
    pub const fn encoded_len(&self) -> usize {
        self.bytes
    }

    /// Whether the last chunk was taken.
    #[must_use]
    pub const fn is_finished(&self) -> bool {
        self.bytes_left == 0
    }

    /// The next `bytes` of the encoding, or as many as are left, in pieces.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn next_chunk(&mut self, bytes: usize) -> Result<Vec<Bytes>> {
        self.take(bytes, Wait::Allowed)
    }

    /// Like [`next_chunk`](Self::next_chunk), for a thread that other requests wait for. Returns
    /// only what is kept, or can be read from the OS page cache without whole leaves. That may be
    /// nothing.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn next_cached_chunk(&mut self, bytes: usize) -> Result<Vec<Bytes>> {
        self.take(bytes, Wait::Never)
    }

    /// Whether any chunk so far has needed more than a copy of kept key-values.
    #[must_use]
    pub const fn has_read_file(&self) -> bool {
        self.resources.has_read_file
    }

    fn take(&mut self, bytes: usize, wait: Wait) -> Result<Vec<Bytes>> {
        let bytes = bytes.min(self.bytes_left);
        let mut chunk = Pieces::new(bytes);
        while let room @ 1.. = chunk.room() {
            let is_finished = match self.parts.front_mut().expect("the parts have the length") {
                Part::Encoded(encoded) => {
                    chunk.push(encoded.split_to(room.min(encoded.len())));
                    encoded.is_empty()
                }
                Part::Fields(fields) => {
                    match fields.take(room, wait, &mut self.resources) {
                        // A blocking thread is needed, so the chunk ends here.
                        Err(Error::OverBudget) if wait == Wait::Never => break,
                        piece => chunk.push(piece?),
                    }
                    fields.is_finished()
                }
            };
            if is_finished {
                self.parts.pop_front();
            }
        }

        self.bytes_left -= bytes - chunk.room();
        Ok(chunk.finish())
    }

    /// Gives up the response's share of the budget. Only the next operation keeps a window of rows.
    pub fn release(&mut self) {
        self.resources.blocks = None;
        self.resources.buffers = Buffers::default();
        let mut window = self.resources.memory.window_rows();
        for fields in self.fields() {
            fields.release(window);
            window = 0;
        }
    }

    /// See [`Draft::follow`].
    pub fn follow(&mut self, newest: &ReadView) -> bool {
        let mut is_released = true;
        for fields in self.fields() {
            is_released &= fields.source.follow(newest);
        }
        is_released
    }

    fn fields(&mut self) -> impl Iterator<Item = &mut Fields> {
        self.parts.iter_mut().filter_map(|part| match part {
            Part::Encoded(_) => None,
            Part::Fields(fields) => Some(&mut **fields),
        })
    }
}

/// Turns a draft into the parts of its encoding.
struct Layout {
    response: LargeResponse,
    deferred: Peekable<std::vec::IntoIter<Deferred>>,
    /// The number of ranges, puts and deletes that were added.
    op: usize,
    /// The bytes of key-values that may still be read.
    bytes_max: usize,
    /// An earlier operation has key-values. Only the first such operation may keep a window of rows
    /// outside the budget.
    has_window: bool,
}

impl Layout {
    fn add(&mut self, response: Response) -> Result<()> {
        match response {
            Response::ResponseTxn(txn) => return self.add_txn(txn),
            Response::ResponseRange(range) => {
                self.add_encoded(&range);
                let (keys, trailer) = self.add_deferred(KVS_TAG)?;
                self.add_encoded(&trailer);
                self.response.range_keys.push(range.kvs.len() + keys);
                self.response.count = range.count + trailer.count;
            }
            Response::ResponsePut(put) => {
                self.add_encoded(&put);
                self.add_deferred(PREV_KV_TAG)?;
            }
            Response::ResponseDeleteRange(delete) => {
                self.add_encoded(&delete);
                self.add_deferred(PREV_KVS_TAG)?;
                self.response.count = delete.deleted;
            }
        }

        self.op += 1;
        Ok(())
    }

    fn add_txn(&mut self, mut txn: TxnResponse) -> Result<()> {
        let ops = std::mem::take(&mut txn.responses);
        self.add_encoded(&txn);

        for op in ops {
            // The prefix goes here once the length is known.
            let at = self.response.parts.len();
            let start = self.response.bytes;
            self.response.parts.push_back(Part::Encoded(Bytes::new()));

            // The tag and length of the field in `ResponseOp`.
            let mut inner = Vec::new();
            if let Some(response) = op.response {
                inner.push(tag(match response {
                    Response::ResponseRange(_) => 1,
                    Response::ResponsePut(_) => 2,
                    Response::ResponseDeleteRange(_) => 3,
                    Response::ResponseTxn(_) => 4,
                }));
                self.add(response)?;
                varint::put(&mut inner, (self.response.bytes - start) as u64);
            }

            let mut prefix = vec![RESPONSES_TAG];
            varint::put(&mut prefix, (inner.len() + self.response.bytes - start) as u64);
            prefix.extend(inner);
            self.response.bytes += prefix.len();
            self.response.parts[at] = Part::Encoded(prefix.into());
        }
        self.response.succeeded = txn.succeeded;
        Ok(())
    }

    fn add_encoded(&mut self, message: &impl Message) {
        let encoded = message.encode_to_vec();
        self.response.bytes += encoded.len();
        self.response.parts.push_back(Part::Encoded(encoded.into()));
    }

    /// Adds the key-values of the current operation, if they were deferred. Returns their number,
    /// and the range's `more` and `count`.
    fn add_deferred(&mut self, tag: u8) -> Result<(usize, RangeResponse)> {
        let Some(source) = self.deferred.next_if(|deferred| deferred.op == self.op) else {
            return Ok((0, RangeResponse::default()));
        };

        let LargeResponse { parts, bytes, resources, .. } = &mut self.response;
        let (mut fields, trailer) = Fields::measure(source, tag, resources, self.bytes_max)?;
        let keys = fields.keys;
        if keys > 0 {
            if self.has_window && !fields.is_in_budget() {
                fields.release(0);
            }
            self.has_window = true;
            self.bytes_max -= fields.bytes;
            *bytes += fields.bytes;
            parts.push_back(Part::Fields(Box::new(fields)));
        }
        Ok((keys, trailer))
    }
}
