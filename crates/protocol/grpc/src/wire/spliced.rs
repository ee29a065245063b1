//! Encodes a chunk of a `RangeStream` around its large key-values, or around the buffer of all of
//! them. These are sent without a copy.
//!
//! Invariant: the pieces, concatenated, equal prost's encoding.

use std::any::Any;

use bytes::Bytes;
use prost::Message;
use proto::raw::{RangeResponse, RangeStreamResponse};
use proto::varint;

/// Copying a smaller key-value costs less than another buffer to write.
const KV_BYTES_MIN: usize = 16 << 10;

/// The field numbers of `RangeStreamResponse.range_response` and `RangeResponse.kvs`.
const RANGE_RESPONSE: u8 = 1;
const KVS: u8 = 2;

/// The encoding of a response in pieces; `None` if it is better copied as a whole.
pub(crate) fn encode(response: &dyn Any) -> Option<Vec<Bytes>> {
    let RangeStreamResponse { range_response, encoded_kvs } = response.downcast_ref()?;
    let chunk = range_response.as_ref()?;
    let has_shared = !encoded_kvs.is_empty() || chunk.kvs.iter().any(is_worth_sharing);
    has_shared.then(|| encode_chunk(chunk, encoded_kvs))
}

/// A key-value with other owners may be a slice of a cached page. A stalled client would keep that
/// whole page in memory, outside any budget. It still can if the page was evicted since the read.
fn is_worth_sharing(kv: &Bytes) -> bool {
    kv.len() >= KV_BYTES_MIN && kv.is_unique()
}

fn encode_chunk(chunk: &RangeResponse, encoded_kvs: &Bytes) -> Vec<Bytes> {
    let RangeResponse { header, ref kvs, more, count } = *chunk;
    let kvs = if encoded_kvs.is_empty() { &kvs[..] } else { &[] };
    let shared_kvs = kvs.iter().filter(|kv| is_worth_sharing(kv));
    let shared_bytes = encoded_kvs.len() + shared_kvs.map(Bytes::len).sum::<usize>();
    let len = chunk.encoded_len();
    let mut encoder = Encoder::default();
    encoder.copied.reserve(1 + varint::len(len as u64) + len - shared_bytes);

    encoder.begin_field(RANGE_RESPONSE, len);
    RangeResponse { header, ..RangeResponse::default() }.encode_raw(&mut encoder.copied);
    if !encoded_kvs.is_empty() {
        encoder.share(encoded_kvs.clone());
    }
    for kv in kvs {
        encoder.begin_field(KVS, kv.len());
        if is_worth_sharing(kv) {
            encoder.share(kv.clone());
        } else {
            encoder.copied.extend_from_slice(kv);
        }
    }
    RangeResponse { more, count, ..RangeResponse::default() }.encode_raw(&mut encoder.copied);
    encoder.finish()
}

#[derive(Default)]
struct Encoder {
    copied: Vec<u8>,
    /// The other buffers, each with its position in `copied`.
    shared: Vec<(usize, Bytes)>,
}

impl Encoder {
    /// Appends the tag and the length of a length-delimited field.
    fn begin_field(&mut self, number: u8, len: usize) {
        self.copied.push(number << 3 | 2);
        varint::put(&mut self.copied, len as u64);
    }

    fn share(&mut self, content: Bytes) {
        self.shared.push((self.copied.len(), content));
    }

    fn finish(self) -> Vec<Bytes> {
        let copied = Bytes::from(self.copied);
        let mut pieces = Vec::with_capacity(2 * self.shared.len() + 1);
        let mut start = 0;
        for (end, content) in self.shared {
            pieces.push(copied.slice(start..end));
            pieces.push(content);
            start = end;
        }
        if start < copied.len() {
            pieces.push(copied.slice(start..));
        }
        pieces
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::ResponseHeader;

    use super::*;

    fn header() -> Option<ResponseHeader> {
        Some(ResponseHeader { revision: 7, raft_term: 2, ..ResponseHeader::default() })
    }

    /// Checks the encoding, and returns which of `contents` it has not copied.
    fn shared(response: &(impl Message + 'static), contents: &[Bytes]) -> Vec<bool> {
        let pieces = encode(response).unwrap();
        assert!(pieces.concat() == response.encode_to_vec());
        let is_shared = |content: &Bytes| pieces.iter().any(|it| it.as_ptr() == content.as_ptr());
        contents.iter().map(is_shared).collect()
    }

    #[test]
    fn chunk_shares_only_large_key_values_that_own_their_memory() {
        let page = Bytes::from(vec![1; 60_000]);
        let kvs = vec![vec![2; 20_000].into(), "small".into(), page.slice(..20_000)];
        let chunk = RangeResponse { header: header(), kvs, more: true, count: 300 };
        let response = RangeStreamResponse::from(chunk);
        let kvs = &response.range_response.as_ref().unwrap().kvs;
        assert_eq!(shared(&response, kvs), [true, false, false]);
    }

    #[test]
    fn chunk_shares_the_buffer_of_all_its_key_values() {
        let encoded_kvs = Bytes::from_static(b"\x12\x03one\x12\x05other");
        let kvs = vec![encoded_kvs.slice(2..5), encoded_kvs.slice(7..)];
        let chunk = RangeResponse { header: header(), kvs, more: true, count: 300 };
        let response = RangeStreamResponse { range_response: Some(chunk), encoded_kvs };
        assert_eq!(shared(&response, std::slice::from_ref(&response.encoded_kvs)), [true]);
    }
}
