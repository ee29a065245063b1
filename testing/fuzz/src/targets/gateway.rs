//! The JSON gateway's parsers: the stream splitter, and the transcoders between JSON and protobuf.

use bytes::Bytes;
use json_gateway::ROUTES;
use json_gateway::json::{self, Splitter, Value};
use prost::{Message, Name};
use proto::etcdserverpb as pb;
use serde_json::de::Deserializer;

use crate::features::Features;
use crate::target::Target;

pub(super) const TARGETS: &[Target] = &[
    Target::new("gateway-splitter", splitter, seeds, 2000).with_words(WORDS),
    Target::new("gateway-request", request, seeds, 1000).with_words(WORDS),
];

const VALUE_BYTES_MAX: usize = 1 << 16;

#[rustfmt::skip]
const WORDS: &[&str] = &[
    "{", "}", "[", "]", ",", ":", "\"", "\\", "\\u00e9", "\\ud800", "\\n", "\n", " ", "null", "true",
    "false", "-", "0", "1.0", "e3", "E-2", "9223372036854775808", "\"YQ==\"", "\"-_8\"", "\"key\":",
    "\"rangeEnd\":", "\"lease\":", "\"version\":", "\"value\":", "\"target\":", "\"MOD\"", "\"ID\":",
    "\"filters\":", "\"password\":", "\"unknown\":", "\"success\":[{\"request_txn\":{",
];

fn seeds() -> Vec<Vec<u8>> {
    let nested =
        format!("{}{{}}{}", r#"{"success":[{"request_txn":"#.repeat(299), "}]}".repeat(299));
    let texts = [
        r#"{"key":"YQ==","range_end":"Yg","limit":1e1,"sort_order":"DESCEND","keysOnly":true}"#,
        r#"{"compare":[{"key":"YQ==","target":2,"mod_revision":"0"}],"failure":null,
            "success":[{"request_put":{"key":"YQ==","lease":"-7"}},{"request_txn":{}}]}"#,
        r#"{"create_request":{"key":"YQ==","filters":["NOPUT",1]}} {"progress_request":{}}"#,
        r#"{"name":"r\u00f6ot","password":"\"","options":{"no_password":false},"x":[{"y":[1.5]}]}"#,
        r#"{"ID":"18446744073709551615","peerURLs":["a","b"]}12 "x"[]null"#,
        &nested,
    ];
    texts.map(|text| text.as_bytes().to_vec()).into()
}

/// Splits the input, fed in chunks of `chunk_bytes`, into values up to the first error.
fn split(input: &[u8], chunk_bytes: usize) -> (Vec<Value>, Result<(), json::Error>) {
    let mut splitter = Splitter::new(VALUE_BYTES_MAX);
    let mut values = Vec::new();
    for chunk in input.chunks(chunk_bytes) {
        let mut chunk = Bytes::copy_from_slice(chunk);
        loop {
            match splitter.next(&mut chunk) {
                Ok(Some(value)) => values.push(value),
                Ok(None) => break,
                Err(error) => return (values, Err(error)),
            }
        }
        assert!(chunk.is_empty(), "the splitter left input unread");
    }
    let end = splitter.finish().map(|last| values.extend(last));
    (values, end)
}

/// The result does not depend on chunk boundaries, and agrees with `serde_json` on what is valid.
fn splitter(input: &[u8]) -> u64 {
    let (values, end) = split(input, usize::MAX);
    let (chunked_values, chunked_end) = split(input, input.len() % 7 + 1);
    assert!(values == chunked_values && end == chunked_end, "chunk boundaries change the result");
    for value in &values {
        let parsed = serde_json::from_slice::<serde::de::IgnoredAny>(value.as_bytes());
        assert!(parsed.is_ok(), "invalid JSON was accepted");
    }
    if matches!(end, Err(json::Error::Invalid(_))) {
        let mut parsed = Deserializer::from_slice(input).into_iter::<serde::de::IgnoredAny>();
        assert!(parsed.any(|value| value.is_err()), "valid JSON was rejected");
    }
    let mut features = Features::default();
    features.outcome(end.map(|()| values.len()));
    features.number()
}

/// Whatever the transcoder accepts is a valid message, and survives a round trip through JSON.
fn request(input: &[u8]) -> u64 {
    let mut features = Features::default();
    for value in split(input, usize::MAX).0.iter().take(2) {
        features.outcome(round_trip::<pb::TxnRequest>("Txn", value));
        features.outcome(round_trip::<pb::RangeRequest>("Range", value));
        features.outcome(round_trip::<pb::WatchRequest>("Watch", value));
        features.outcome(round_trip::<pb::AuthUserAddRequest>("UserAdd", value));
        features.outcome(round_trip::<pb::MemberUpdateRequest>("MemberUpdate", value));
    }
    features.number()
}

fn round_trip<M>(method: &str, value: &Value) -> Result<usize, json::Error>
where
    M: Message + Name + Default,
{
    let route = ROUTES.iter().find(|route| route.method.name() == method).expect("a route");
    let descriptor = route.descriptor().input();
    let canonical = |encoded: Vec<u8>| proto::decode::<M>(encoded).expect("valid").encode_to_vec();
    let encoded = canonical(json::to_protobuf(&descriptor, value)?);
    let mut text = String::new();
    json::from_protobuf(&descriptor, &encoded, &mut text).expect("a message has a JSON form");
    let value = Splitter::new(usize::MAX).next(&mut text.into()).expect("valid").expect("complete");
    let again = canonical(json::to_protobuf(&descriptor, &value).expect("the output is accepted"));
    assert!(again == encoded, "the round trip changed the message");
    Ok(encoded.len())
}
