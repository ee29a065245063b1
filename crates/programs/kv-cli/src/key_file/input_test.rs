//! The format's text, and the inputs that are accepted and refused.

use proptest::collection::btree_map;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use proto::mvccpb::KeyValue;
use std::collections::BTreeSet;

use super::parser::Error;
use super::{Export, Header, Input, Order};

/// Version 1 of the format, which every later release must read.
const EXPORT: &str = r#"{"oxetcd_export":1,"prefix":"a","revision":9,"leases":[{"id":"fffffffffffffffe","ttl":60}]}
{"key":"a","value":"","create_revision":2,"mod_revision":7,"version":3}
{"key":"aü","value":"<\"\r\n\u0000","create_revision":2,"mod_revision":7,"version":3}
{"key_base64":"Yf8=","value_base64":"gA==","create_revision":2,"mod_revision":7,"version":3,"lease":"fffffffffffffffe"}
{"end":true}
"#;

const VALUES_ONLY: &str = r#"{"oxetcd_export":1,"prefix":"a"}
{"key":"a","value":""}
{"key":"aü","value":"<\"\r\n\u0000"}
{"key_base64":"Yf8=","value_base64":"gA==","leased":true}
{"end":true}
"#;

fn sample() -> Vec<KeyValue> {
    let kv = |key: &'static [u8], value: &'static [u8], lease| {
        let key = key.into();
        let value = value.into();
        KeyValue { key, value, lease, create_revision: 2, mod_revision: 7, version: 3 }
    };
    vec![kv(b"a", b"", 0), kv("aü".as_bytes(), b"<\"\r\n\0", 0), kv(b"a\xff", b"\x80", -2)]
}

fn read(text: impl AsRef<[u8]>) -> Result<(Option<Header>, Vec<KeyValue>), String> {
    let input = Input::read(&mut text.as_ref(), &|_, _| Ok(())).map_err(|error| match error {
        Error::Invalid(line, problem) => format!("{line}: {problem}"),
        _ => panic!("reading from memory failed"),
    })?;
    let mut keys = input.keys(Order::Key, "Read").unwrap();
    Ok((input.header, std::iter::from_fn(|| keys.pop().unwrap()).collect()))
}

#[test]
fn export_has_the_text_of_version_1() {
    for (values_only, expected) in [(false, EXPORT), (true, VALUES_ONLY)] {
        let mut export = Export::new(values_only);
        let mut out = Vec::new();
        sample().iter().for_each(|kv| export.push(kv).unwrap());
        export.leases.values_mut().for_each(|ttl| *ttl = 60);
        export.finish(b"a", 9, &mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}

#[test]
fn hidden_characters_are_escaped_and_read_in_both_forms() {
    let text = "<\u{7f}\u{9b}\u{202e}ü\u{e0041}";
    let escaped = r"<\u007f\u009b\u202eü\udb40\udc41";
    let kv = KeyValue { key: text.into(), value: text.into(), ..KeyValue::default() };
    let mut export = Export::new(true);
    export.push(&kv).unwrap();
    let mut out = Vec::new();
    export.finish(text.as_bytes(), 9, &mut out).unwrap();

    let out = String::from_utf8(out).unwrap();
    assert_eq!(out.matches(escaped).count(), 3, "{out}");
    for file in [out.replace(escaped, text), out] {
        assert_eq!(read(file).unwrap().1, std::slice::from_ref(&kv));
    }
}

#[test]
fn lines_of_an_export_are_text_even_if_they_are_valid_base64() {
    for line in [
        r#"{"key":"Yw==","value":"MQ==","create_revision":2,"mod_revision":2,"version":1}"#,
        r#"{"key":"Yw==","value_base64":"gA==","create_revision":2,"mod_revision":2,"version":1}"#,
        r#"{"create_revision":2,"key":"Yw==","mod_revision":2,"value":"MQ==","version":1}"#,
        r#"{"key":"Yw==","value":"MQ=="}"#,
    ] {
        assert_eq!(read(line).unwrap().1[0].key, "Yw==", "{line}");
    }
}

#[test]
fn editors_and_jq_do_not_change_the_result() {
    let pretty = |line: &str| format!("{:#}\n", line.parse::<serde_json::Value>().unwrap());
    let mut reordered: Vec<&str> = EXPORT.lines().collect();
    reordered.swap(1, 3);
    for text in [
        EXPORT.to_owned(),
        format!("\u{feff}{EXPORT}"),
        EXPORT.replace('\n', "\r\n"),
        format!("\n{}", EXPORT.replace('\n', " \n\n\t")),
        EXPORT.lines().map(pretty).collect(),
        reordered.join("\n"),
    ] {
        let header = Header { prefix: "a".into(), revision: 9, leases: vec![(-2, 60)] };
        assert_eq!(read(&text), Ok((Some(header), sample())), "{text}");
    }
}

#[test]
fn input_that_is_cut_at_any_byte_is_refused() {
    let range = r#"{"header":{"revision":2},"kvs":[{"key":"YQ==","value":"MQ=="}],"count":1}"#;
    for text in [EXPORT, VALUES_ONLY, range].map(|text| text.trim_end().as_bytes()) {
        assert!(read(text).is_ok());
        for len in 0..text.len() {
            let error = read(&text[..len]).unwrap_err();
            assert!(error.contains(if len == 0 { "is empty" } else { "is cut" }), "{len}: {error}");
        }
    }
}

#[test]
fn keys_in_any_order_are_all_returned_unless_one_is_repeated() {
    for keys in "aa aab abb aba bba baa bab abc acb bac bca cab cba".split(' ') {
        let lines = keys.chars().map(|key| format!(r#"{{"key":"{key}","value":""}}"#));
        let distinct = BTreeSet::from_iter(keys.bytes());

        match read(Vec::from_iter(lines).join("\n")) {
            Ok((_, kvs)) => {
                assert_eq!(distinct.len(), keys.len(), "{keys}");
                assert!(kvs.iter().map(|kv| kv.key[0]).eq(distinct), "{keys}");
            }
            Err(error) => assert!(distinct.len() < keys.len(), "{keys}: {error}"),
        }
    }
}

#[test]
fn mistakes_are_refused_with_their_line() {
    for (third_line, expected) in [
        (r#"{"key":"b","value":"2"}"#, r#"the key "b" is already on line 1"#),
        (r#"{"key_base64":"Yg==","value":""}"#, "already on line 1"),
        (r#"{"key":"","value":"1"}"#, "the key is empty"),
        (r#"{"key":"c","Value":"secret"}"#, r#""value" is missing"#),
        (r#"{"key":"c","value":1.10}"#, "must be a string"),
        (r#"{"key":"c","value":null}"#, "must be a string"),
        (r#"{"key":"c","value":{"a":["secret"]}}"#, "must be a string"),
        (r#"{"key":"Yw==","mod_revision":2,"version":1,"value":"MQ=="}"#, "in base64"),
        (r#"{"key":"Yw==","mod_revision":2,"version":1,"lease":7}"#, "in base64"),
        (r#"{"key":"c","value":"secret","value":"2"}"#, "appears twice"),
        (r#"{"key":"c","value":"1","value_base64":""}"#, r#"unexpected field "value_base64""#),
        (r#"{"key":"c","value":"1","ttl":5}"#, r#"unexpected field "ttl""#),
        (r#"{"key":"c","value_base64":"secret!"}"#, "not valid base64"),
        (r#"{"key":"c","value":"1","lease":"x"}"#, "hexadecimal"),
        (r#"{"key":"c","value":"secret""#, "not valid JSON"),
        ("c=secret", "expected one object"),
        (r#"{"end":false}"#, r#"expected {"end":true}"#),
        (r#"{"end":true}{"end":true}"#, "nothing may follow"),
        (r#"{"oxetcd_export":1,"prefix":""}"#, "must be the first line"),
        (r#"{"oxetcd_export":1,"leases":[{"id":"1"}]}"#, "a lease needs"),
        (r#"{"oxetcd_export":1,"leases":[{"id":"1","ttl":9000000001}]}"#, "a lease needs"),
        (r#"{"oxetcd_export":2}"#, "has version 2"),
        (r#"{"header":{},"kvs":[{"key":"Yw=="}],"count":1}"#, "--keys-only"),
        (r#"{"header":{},"kvs":[{"key":"Yw==","value":"MQ=="}],"more":true}"#, "--limit"),
    ] {
        let [first, last] = ["b", "a"].map(|key| format!(r#"{{"key":"{key}","value":"1"}}"#));
        let error = read(format!("{first}\r\n\n{third_line}\n{last}")).unwrap_err();
        assert!(error.starts_with("3: ") && error.contains(expected), "{third_line}: {error}");
        assert!(!error.contains("secret"), "{error}");
    }
    assert_eq!(
        read(b"\xff\xfe\n\0{\0\"\0\x3d\xd8\"\0").unwrap_err(),
        "2: the text is not UTF-16LE"
    );
    assert!(read(b"{\"key\":\"a\",\"value\":\"\xfc\"}").unwrap_err().contains("UTF-8"));
}

/// Text and binary data, which the format writes differently.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![any::<Vec<u8>>(), "(?s).*".prop_map(String::into_bytes)]
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn any_export_is_read_back(
        prefix in bytes(),
        keys in btree_map(bytes(), (bytes(), 1..i64::MAX, prop_oneof![Just(0), any::<i64>()]), 0..6),
    ) {
        let kvs = Vec::from_iter(keys.into_iter().map(|(name, (value, revision, lease))| KeyValue {
            key: [&prefix[..], b"/", &name].concat().into(),
            value: value.into(),
            lease,
            create_revision: revision,
            mod_revision: revision,
            version: 1,
        }));

        let mut export = Export::new(false);
        kvs.iter().for_each(|kv| export.push(kv).unwrap());
        export.leases.values_mut().for_each(|ttl| *ttl = 60);
        let mut text = Vec::new();
        export.finish(&prefix, i64::MAX, &mut text).unwrap();

        prop_assert_eq!(read(text).map(|(_, kvs)| kvs), Ok(kvs));
    }
}
