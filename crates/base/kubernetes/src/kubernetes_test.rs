//! Objects in both encodings, Secrets, and malformed values.

use super::*;

fn field(number: u64, content: impl AsRef<[u8]>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for mut value in [number << 3 | 2, content.as_ref().len() as u64] {
        while value >= 0x80 {
            bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        bytes.push(value as u8);
    }
    [&bytes[..], content.as_ref()].concat()
}

fn entry(number: u64, key: &str, value: &str) -> Vec<u8> {
    field(number, [field(1, key), field(2, value)].concat())
}

fn object(kind: &str, body: &[Vec<u8>]) -> Vec<u8> {
    [b"k8s\0".to_vec(), entry(1, "v1", kind), field(2, body.concat())].concat()
}

fn secrets(password: &str) -> [Vec<u8>; 2] {
    let metadata = field(1, [field(1, "db"), entry(12, "applied", password)].concat());
    let body = [metadata, entry(2, "password", password), entry(2, "user", "admin")];
    let json = serde_json::json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": "db", "annotations": { "applied": password } },
        "data": { "password": password, "user": "admin" },
    });
    [object("Secret", &body), json.to_string().into_bytes()]
}

#[test]
fn metadata_has_names_and_other_fields_have_numbers() {
    let created = field(8, b"\x08\x80\xa4\xa7\xda\x06\x10\x00");
    let labels = [entry(11, "app", "web"), entry(11, "a\nb", "\x1b")].concat();
    let metadata = [field(1, "web"), field(2, ""), created, labels].concat();
    // "pi" is also a valid message.
    let container = [field(1, "pi"), field(3, "a\nb\n"), field(4, b"\xff\0")].concat();
    let spec = [field(2, container), b"\x20\x1e".to_vec()].concat();
    let expected = r#"apiVersion: v1
kind: Pod
metadata:
  name: "web"
  creationTimestamp: 2027-01-15T08:00:00Z
  labels:
    app: "web"
    a\nb: "\u001b"
spec:
  2:
    1: "pi"
    3: |
      a
      b
    4: 0xff00 (2 B)
  4: 30"#;
    let pod = object("Pod", &[field(1, metadata), field(2, spec)]);
    assert_eq!(text(&pod, Secrets::Hidden).unwrap(), expected);
}

#[test]
fn secret_is_hidden_until_requested_and_its_changes_are_marked() {
    for (old, new) in secrets("hunter2").iter().zip(secrets("hunter3")) {
        let (before, after) = texts(old, &new, Secrets::Hidden).unwrap();
        let both = format!("{before}{after}");
        assert!(!both.contains("hunter") && !both.contains("admin"), "{both}");
        assert!(after.contains("\"db\"") && after.contains("(hidden, 5 B)"), "{after}");
        assert_eq!(both.matches("(hidden, 7 B, changed)").count(), 2, "{both}");
        assert!(!texts(old, b"plain", Secrets::Hidden).unwrap().0.contains("hunter"));
        assert_eq!(text(&new, Secrets::Shown).unwrap().matches("hunter3").count(), 2);
    }
}

#[test]
fn malformed_secret_reveals_nothing() {
    let deep = ["[".repeat(200), "]".repeat(200)].join("\"hunter2\"");
    let json = |rest: &str| format!(r#"{{"apiVersion":"v1","kind":"Secret",{rest}}}"#).into_bytes();
    for value in [
        object("Secret", &[entry(2, "password", "hunter2"), vec![0xff]]),
        object("Secret", &[field(2, "hunter2"), field(9, "hunter2")]),
        json(r#""data":"hunter2","other":["hunter2"]"#),
        json(&format!(r#""data":{deep}"#)),
    ] {
        let text = text(&value, Secrets::Hidden).unwrap();
        assert!(text.contains("(hidden, ") && !text.contains("hunter"), "{text}");
    }
}

#[test]
fn text_of_a_deep_or_large_object_is_bounded() {
    let deep = (0..2000).fold(vec![8, 1], |inner, _| field(1, inner));
    assert!(text(&object("A", &[field(2, deep)]), Secrets::Hidden).unwrap().len() < 2000);
    let text = text(&object("A", &[[0x10, 1].repeat(700_000)]), Secrets::Hidden).unwrap();
    assert!(text.len() < 300_000 && text.ends_with("(the rest is not shown)"));
}

#[test]
fn only_objects_are_recognized() {
    let custom = br#"{"spec":{"kind":"no"},"apiVersion":"a.io/v2","kind":"Widget"}"#;
    let object = Object::parse(custom).unwrap();
    assert_eq!((&*object.api_version, &*object.kind), ("a.io/v2", "Widget"));
    let nested = [&b"{\"a\":"[..], &[b'['; 100_000]].concat();
    let groups = [&b"k8s\0\x0a\xa0\x8d\x06"[..], &[0x1b; 100_000]].concat();
    let cut = b"k8s\0\x0a\x09\x0a\x02v1";
    for value in [&b""[..], b"k8s\0", cut, b"k8s:enc:", br#"{"kind":"A"}"#, &nested, &groups] {
        assert!(Object::parse(value).is_none() && Metadata::parse(value).is_none());
    }
}

#[test]
fn secret_after_the_compression_header_is_hidden() {
    for plain in secrets("hunter2") {
        let stored = [b"\0k8s\0CRC.", &plain[..]].concat();
        for secrets in [Secrets::Hidden, Secrets::Shown] {
            assert_eq!(text(&stored, secrets), text(&plain, secrets));
        }
    }
}

#[test]
fn compressed_value_is_hidden_since_it_may_be_a_secret() {
    // Deflate copies the bytes that do not shrink.
    for value in [&b"\0k8s\x01\xffhunter2"[..], b"\0k8s\x02hunter2", b"\0k8s\0\xffhunter2"] {
        let hidden = text(value, Secrets::Hidden).unwrap();
        assert!(hidden.contains("hidden") && !hidden.contains("hunter"), "{hidden}");
        assert_eq!(text(value, Secrets::Shown), None);
        assert!(may_be_secret(value));
    }
}

#[test]
fn both_encodings_have_the_same_metadata() {
    let time = |number, seconds: u8| field(number, [8, seconds, 16, 0]);
    let manager = |name, seconds, subresource| {
        field(17, [field(1, name), time(4, seconds), field(8, subresource)].concat())
    };
    let owner = [field(1, "Job"), field(3, "j"), field(4, "u0"), field(5, "batch/v1")];
    let meta = [
        field(5, "u1"),
        time(9, 30),
        field(13, owner.concat()),
        field(14, "a.io/f"),
        manager("old", 1, "status"),
        manager("kubelet", 2, "status"),
        manager("creator", 2, ""),
    ];
    let json = serde_json::json!({ "apiVersion": "v1", "kind": "Pod", "metadata": {
        "uid": "u1",
        "deletionTimestamp": "1970-01-01T00:00:30Z",
        "ownerReferences": [{ "kind": "Job", "name": "j", "uid": "u0", "apiVersion": "batch/v1" }],
        "finalizers": ["a.io/f"],
        "managedFields": [
            { "manager": "old", "time": "1970-01-01T00:00:01Z", "subresource": "status" },
            { "manager": "kubelet", "time": "1970-01-01T00:00:02Z", "subresource": "status" },
            { "manager": "creator", "time": "1970-01-01T00:00:02Z" },
        ],
    }});

    let metadata = Metadata::parse(&object("Pod", &[field(1, meta.concat())])).unwrap();
    assert_eq!(Stored::parse(json.to_string().as_bytes()), Stored::Plain(metadata.clone()));
    assert_eq!((&*metadata.kind, &*metadata.uid, metadata.deletion_time), ("Pod", "u1", Some(30)));
    assert_eq!(metadata.owners[0].uid, "u0");
    for value in [object("Pod", &[field(1, meta.concat())]), json.to_string().into_bytes()] {
        assert_eq!(newest_manager(&value).as_deref(), Some("kubelet"));
    }

    let unmarked = object("Pod", &[field(1, field(9, ""))]);
    assert_eq!(Metadata::parse(&unmarked).unwrap().deletion_time, None);
    assert_eq!(newest_manager(&unmarked), None);
}

#[test]
fn unreadable_objects_are_still_objects() {
    assert!(matches!(Stored::parse(b"k8s:enc:aescbc:v1:key1:\x80:"), Stored::Encrypted(_)));
    assert_eq!(Stored::parse(b"\0k8s\x01abc"), Stored::Unreadable);

    for value in [&b"k8s:enc:aescbc:v1:key1:"[..], b"\0k8s\x01abc", b"\xd9\xd9\xf7\xa0"] {
        assert!(is_object(value));
    }
    assert!(secrets("a").iter().all(|secret| is_object(secret)));
    assert!(!is_object(b"k8s") && !is_object(br#"{"kind":"A"}"#));
}

/// An object in both encodings. Each entry is a manager, its second or 0, and its fields.
fn managed(entries: &[(&str, u8, &str)]) -> [Vec<u8>; 2] {
    let fields = entries.iter().map(|&(manager, second, fields)| {
        let time = if second == 0 { Vec::new() } else { field(4, [8, second]) };
        field(17, [field(1, manager), time, field(7, fields)].concat())
    });
    let list = entries.iter().map(|&(manager, second, fields)| {
        let time = (second > 0).then(|| format!("1970-01-01T00:00:{second:02}Z"));
        serde_json::json!({ "manager": manager, "time": time, "fieldsV1": { fields: {} } })
    });
    let metadata = serde_json::json!({ "managedFields": Vec::from_iter(list) });
    let json = serde_json::json!({ "apiVersion": "v1", "kind": "A", "metadata": metadata });
    [object("A", &[field(1, fields.collect::<Vec<_>>().concat())]), json.to_string().into_bytes()]
}

#[test]
fn writer_is_named_only_if_its_entry_shows_the_revision() {
    let before = [("helm", 10, "a,replicas"), ("argo", 5, "b")];
    for (after, time, expected) in [
        (&[("helm", 10, "a,replicas"), ("argo", 20, "b")][..], None, Some("argo")),
        (&[("helm", 10, "a"), ("argo", 5, "b"), ("kubectl", 0, "replicas")], None, Some("kubectl")),
        (&[("helm", 10, "a"), ("argo", 5, "b")], Some(20), None),
        (&[("helm", 10, "a"), ("argo", 5, "b")], Some(10), None),
        (&before, None, None),
        (&before, Some(11), None),
        (&before, Some(10), Some("helm")),
    ] {
        for (old, new) in managed(&before).iter().zip(managed(after)) {
            let found = writer(Previous::Value(old), &new, time);
            assert_eq!(found.as_deref(), expected, "{after:?} at {time:?}");
        }
    }

    for value in managed(&before) {
        assert_eq!(writer(Previous::Missing, &value, None).as_deref(), Some("helm"));
        assert_eq!(writer(Previous::Unknown, &value, None), None);
        assert_eq!(writer(Previous::Unknown, &value, Some(5)).as_deref(), Some("argo"));
    }
}

#[test]
fn diff_leaves_out_what_repeats_the_change() {
    let metadata = [entry(12, LAST_APPLIED, "old"), entry(12, "note", "kept"), field(17, "")];
    let json = serde_json::json!({ "apiVersion": "v1", "kind": "A", "metadata": {
        "annotations": { LAST_APPLIED: "old", "note": "kept" },
        "managedFields": [],
    }});
    for value in [object("A", &[field(1, metadata.concat())]), json.to_string().into_bytes()] {
        let (compared, _) = texts(&value, &value, Secrets::Hidden).unwrap();
        let whole = text(&value, Secrets::Hidden).unwrap();
        assert!(compared.contains("annotations") && compared.contains("kept"), "{compared}");
        for name in ["managedFields", LAST_APPLIED] {
            assert!(whole.contains(name) && !compared.contains(name), "{compared}");
        }
    }
}
