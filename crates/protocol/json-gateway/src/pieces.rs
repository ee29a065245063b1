//! A large unary response, which is transcoded as the client reads.
//!
//! The length of its JSON does not follow from that of its protobuf encoding. So where the length
//! must be sent first, the response is transcoded twice, and the first text is only counted.

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt};
use prost_reflect::MessageDescriptor;
use service::{Chunked, Error};

use crate::call::{into_stream, malformed};
use crate::json::Transcoder;

/// One JSON value in pieces. An error can only cut it off, because the status has been sent.
pub(crate) struct Pieces {
    pub(crate) text: BoxStream<'static, Result<Bytes, Error>>,
    /// The bytes of text that are left, if they were counted.
    pub(crate) bytes: Option<u64>,
}

impl Pieces {
    /// `is_repeated` means that the chunks hold the message twice.
    pub(crate) async fn new(
        message: &MessageDescriptor,
        Chunked { bytes, chunks, share, .. }: Chunked,
        is_repeated: bool,
    ) -> Result<Self, Error> {
        let mut chunks = into_stream(chunks).map_ok(|(chunk, _)| chunk).boxed();
        let mut text_bytes = None;
        if is_repeated {
            let (counted, rest) = count_text(message, bytes, &mut chunks).await?;
            text_bytes = Some(counted);
            chunks = stream::iter([Ok(rest)]).chain(chunks).boxed();
        }

        let mut text = String::new();
        let mut transcoder = Transcoder::new(message, bytes, &mut text);
        let render = move |chunk: Result<Bytes, Error>| {
            let chunk = chunk?;
            text.reserve(chunk.len() / 2 * 3);
            transcoder.push(&chunk, &mut text).ok_or_else(malformed)?;
            Ok(share.attach(std::mem::take(&mut text).into()))
        };
        Ok(Self { text: chunks.map(render).boxed(), bytes: text_bytes })
    }
}

/// Takes a message of `bytes` from the chunks. Returns the length of its JSON, and the rest of the
/// last chunk that it took.
async fn count_text(
    message: &MessageDescriptor,
    bytes: usize,
    chunks: &mut (impl Stream<Item = Result<Bytes, Error>> + Unpin),
) -> Result<(u64, Bytes), Error> {
    let mut text = String::new();
    let mut transcoder = Transcoder::new(message, bytes, &mut text);
    let mut counted = 0;
    let mut left = bytes;

    loop {
        let mut chunk = chunks.try_next().await?.ok_or_else(malformed)?;
        let piece = chunk.split_to(left.min(chunk.len()));
        left -= piece.len();

        transcoder.push(&piece, &mut text).ok_or_else(malformed)?;
        counted += text.len() as u64;
        text.clear();
        if left == 0 {
            return Ok((counted, chunk));
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use proto::etcdserverpb::RangeResponse;
    use proto::mvccpb::KeyValue;

    use super::*;
    use crate::{Route, json};

    #[tokio::test]
    async fn text_is_counted_wherever_the_chunks_are_cut() {
        let message = Route::find("/v3/kv/range").unwrap().descriptor().output();
        let kv = |bytes| KeyValue { value: vec![7; bytes].into(), ..KeyValue::default() };
        let kvs = (0..9).map(kv).collect();
        let encoded = RangeResponse { kvs, count: 9, ..RangeResponse::default() }.encode_to_vec();
        let mut text = String::new();
        json::from_protobuf(&message, &encoded, &mut text).unwrap();

        let twice = encoded.repeat(2);
        for size in 1..=twice.len() {
            let chunks = twice.chunks(size).map(|chunk| Ok(Bytes::copy_from_slice(chunk)));
            let mut chunks = stream::iter(chunks);
            let (counted, rest) = count_text(&message, encoded.len(), &mut chunks).await.unwrap();

            let later: Vec<Bytes> = chunks.try_collect().await.unwrap();
            assert_eq!(counted, text.len() as u64, "{size}");
            assert_eq!([&rest[..], &later.concat()].concat(), encoded, "{size}");
        }

        let mut cut = stream::iter([Ok(Bytes::copy_from_slice(&encoded[..20]))]);
        assert!(count_text(&message, encoded.len(), &mut cut).await.is_err());
    }
}
