//! Tests of the splitter and both transcoders. The comparison with Go etcd is in `harness`.

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{TxnRequest, WatchRequest};

use super::*;
use crate::Route;

fn split(text: &str, chunk_bytes: usize, bytes_max: usize) -> Result<Vec<String>, Error> {
    let mut splitter = Splitter::new(bytes_max);
    let mut values = Vec::new();
    for chunk in text.as_bytes().chunks(chunk_bytes) {
        let mut chunk = Bytes::copy_from_slice(chunk);
        while let Some(value) = splitter.next(&mut chunk)? {
            values.push(value);
        }
    }
    values.extend(splitter.finish()?);
    Ok(values.into_iter().map(|value| String::from_utf8(value.0).expect("UTF-8")).collect())
}

fn transcode(path: &str, text: &str) -> Result<Vec<u8>, Error> {
    let message = Route::find(path).expect("a route").descriptor().input();
    let value = split(text, text.len(), usize::MAX)?.remove(0);
    to_protobuf(&message, &Value(value.into_bytes()))
}

#[test]
fn values_are_found_at_any_chunk_size() {
    let values = [r#"{"a":"}\"\u00e9"}"#, "[1.5e+3,{}]", "true", "-0", r#""x""#, "12"];
    let text = format!(
        " {}{}\n{} {}{}\r\n{}",
        values[0], values[1], values[2], values[3], values[4], values[5]
    );
    for chunk_bytes in 1..=text.len() {
        assert_eq!(split(&text, chunk_bytes, 100).expect("valid"), values);
    }
}

#[test]
fn the_length_limit_applies_to_each_value() {
    for chunk_bytes in 1..20 {
        assert!(split("[1,2]    [3,4] 12345 ", chunk_bytes, 5).is_ok());
        assert_eq!(split("[1,2] [3,45]", chunk_bytes, 5), Err(Error::TooLong { limit: 5 }));
    }
}

#[test]
fn integers_are_exact() {
    for (text, expected) in [
        ("9223372036854775807", Some(i64::MAX)),
        ("\"-9223372036854775808\"", Some(i64::MIN)),
        ("9.223372036854775807e18", Some(i64::MAX)),
        ("1200e-2", Some(12)),
        ("0.05e2", Some(5)),
        ("-0.0e99999999999999999999", Some(0)),
        ("9223372036854775808", None),
        ("1e400", None),
        ("1.5", None),
        ("\"+1\"", None),
        ("\"01\"", None),
        ("\" 1\"", None),
        ("\"\"", None),
    ] {
        assert_eq!(scalar::integer::<i64>(text), expected, "{text}");
    }
}

#[test]
fn a_request_survives_a_round_trip() {
    let text = r#"{"create_request":{"key":"YQ==","start_revision":"-1","filters":["NOPUT",7]}}"#;
    let request: WatchRequest =
        proto::decode(transcode("/v3/watch", text).expect("valid")).expect("decodes");
    let message = Route::find("/v3/watch").expect("a route").descriptor().input();
    let mut output = String::new();
    from_protobuf(&message, &request.encode_to_vec(), &mut output).expect("valid");
    assert_eq!(output, text);
}

#[test]
fn nesting_is_bounded_like_protobuf() {
    // The outermost transaction is one level and each nested transaction is two more.
    let nested = |count: usize, innermost: &str| {
        let open = r#"{"success":[{"request_txn":"#;
        let close = "}]}";
        transcode(
            "/v3/kv/txn",
            &format!("{}{innermost}{}", open.repeat(count), close.repeat(count)),
        )
    };
    let count = proto::NESTING_MAX as usize / 2 - 1;
    let deepest = nested(count, r#"{"success":[{}]}"#).expect("at the limit");
    assert!(proto::decode::<TxnRequest>(deepest).is_ok());
    assert_eq!(nested(count + 1, "{}"), Err(Error::TooDeep));
    assert_eq!(split(&"[".repeat(1 << 20), 4096, usize::MAX), Err(Error::TooDeep));
}

#[test]
fn errors_do_not_repeat_passwords() {
    for text in [
        r#"{"password":31337}"#,
        r#"{"password":"31337\ud800"}"#,
        r#"{"hashedPassword":31337}"#,
        r#""{\"password\":\"31337\"}""#,
    ] {
        let error = transcode("/v3/auth/user/add", text).expect_err("invalid");
        assert!(!error.to_string().contains("31337"), "{error}");
    }
}

#[test]
fn pieces_that_are_cut_anywhere_give_the_same_json() {
    let text = r#"{"compare":[{"key":"YWJjZGVmZ2hpamtsbW5vcHFyc3R1dnd4eXo=","value":""}],"success":[{},{"request_txn":{"failure":[{"request_range":{"key":"YQ==","revision":"-1"}}]}}]}"#;
    let request: TxnRequest =
        proto::decode(transcode("/v3/kv/txn", text).expect("valid")).expect("decodes");
    let message = Route::find("/v3/kv/txn").expect("a route").descriptor().input();
    let encoded = request.encode_to_vec();
    for bytes in 1..=encoded.len() {
        let mut output = String::new();
        let mut transcoder = Transcoder::new(&message, encoded.len(), &mut output);
        encoded.chunks(bytes).for_each(|piece| transcoder.push(piece, &mut output).expect("valid"));
        assert_eq!(output, text, "pieces of {bytes}");
    }
    assert_eq!(from_protobuf(&message, &encoded[..encoded.len() - 1], &mut String::new()), None);
}

#[test]
fn unknown_name_that_would_change_a_guard_is_refused() {
    for (text, cause) in [
        (r#"{"compares":[{"key":"YQ=="}]}"#, r#"1:2): unknown field "compares", expected one of"#),
        (r#"{"success":[{"request_txn":{"Compare":[{}]}}]}"#, r#"unknown field "Compare""#),
        (r#"{"compare":[{"target":"MOD","revision":"7"}]}"#, r#"unknown field "revision""#),
        (r#"{"compare":[{"result":"NOTEQUAL"}]}"#, "EQUAL, GREATER, LESS, NOT_EQUAL"),
        (r#"{"compare":[{"target":"value","value":""}]}"#, r#"unknown target "value""#),
        (r#"{"compare":[{"target":"mod","mod_revision":7}]}"#, r#"unknown target "mod""#),
    ] {
        let error = transcode("/v3/kv/txn", text).expect_err(text).to_string();
        assert!(error.contains(cause), "{text}: {error}");
    }
}

#[test]
fn unknown_name_that_changes_no_guard_is_dropped() {
    for text in [
        r#"{"compares":[ ],"retry":null,"options":{}}"#,
        r#"{"compare":[{"result":"equal","target":"version","version":3}]}"#,
        r#"{"compare":[{"result":"=","target":"create","create_revision":"0"}]}"#,
        r#"{"compare":[{"result":0,"target":1,"key":"Zm9v","TargetUnion":null}]}"#,
        r#"{"success":[{"request_range":{"sort_order":"none","timeout":5},"Request":{"a":1}}]}"#,
    ] {
        assert!(transcode("/v3/kv/txn", text).is_ok(), "{text}");
    }
}
