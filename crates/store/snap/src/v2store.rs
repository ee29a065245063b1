//! The membership in the data of a raft snapshot, which is the JSON of a v2 store
//! (docs/dev/formats/v2store.md).

use std::path::Path;

use bytes::Bytes;
use v2store::{Malformed, Store};
pub use v2store::{Member, Membership};

use crate::error::{Error, Result};

/// Encodes the membership as JSON. For the same members in the same order, this matches etcd 3.6
/// and 3.7 byte for byte.
#[must_use]
pub fn encode(membership: &Membership) -> Bytes {
    Store::of_membership(membership).save().into()
}

/// Decodes the membership from the data of a raft snapshot. Empty data is an empty store.
///
/// # Errors
/// [`Error::Corrupted`] if the data is not JSON or a member is malformed.
pub fn decode(json: &[u8]) -> Result<Membership> {
    load(json)?.membership().map_err(corrupted)
}

/// Decodes the whole store from the data of a raft snapshot.
///
/// # Errors
/// [`Error::Corrupted`] if the data is not the JSON of a store.
pub fn load(json: &[u8]) -> Result<Store> {
    Store::load(json).map_err(corrupted)
}

fn corrupted(malformed: Malformed) -> Error {
    Error::corrupted(Path::new(""), malformed.expected, malformed.found)
}

#[cfg(test)]
mod tests {
    use types::MemberId;

    use super::*;

    fn member(id: u64) -> Member {
        Member {
            id: MemberId(id),
            peer_urls: vec![format!("http://10.0.0.{id}:2380"), "http://a&b:1".into()],
            is_learner: id == 3,
            name: format!("m{id}"),
            client_urls: vec![format!("http://10.0.0.{id}:2379")],
        }
    }

    #[test]
    fn membership_round_trips() {
        let unstarted = Member { name: String::new(), client_urls: Vec::new(), ..member(4) };
        let membership = Membership {
            members: vec![member(1), member(2), member(3), unstarted],
            removed: vec![MemberId(0xabc), MemberId(u64::MAX)],
            version: Some("3.5.0".into()),
        };
        let json = encode(&membership);
        assert_eq!(decode(&json).expect("decode"), membership);
        assert!(!load(&json).expect("load").has_custom_content());
    }

    #[test]
    fn stores_that_go_rejects_are_rejected() {
        for (json, part) in [
            ("{", "EOF"),
            (
                r#"{"Root":{"Children":{"0":{"Children":{"members":{"Children":{"1":{}}}}}}}}"#,
                "none",
            ),
            (
                r#"{"Root":{"Children":{"0":{"Children":{"members":{"Children":{"1":{"Children":{"x":{}}}}}}}}}}"#,
                "x",
            ),
            (
                r#"{"Root":{"Children":{"0":{"Children":{"removed_members":{"Children":{"zz":{}}}}}}}}"#,
                "zz",
            ),
        ] {
            let error = decode(json.as_bytes()).expect_err(json).to_string();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn v2_keys_and_users_are_custom_content() {
        for (children, expected) in [
            (r#""1":{"Children":{}}"#, false),
            (r#""1":{"Children":{"foo":{"Value":"bar"}}}"#, true),
            (r#""1":{"Children":{"_hidden":{"Value":"bar"}}}"#, false),
            (r#""2":{"Children":{"enabled":{"Value":"false"},"users":{"Children":{}}}}"#, false),
            (r#""2":{"Children":{"users":{"Children":{"root":{"Value":"x"}}}}}"#, true),
            (r#""3":{"Children":{"x":{"Children":{}}}}"#, true),
        ] {
            let json = format!(r#"{{"Root":{{"Children":{{{children}}}}}}}"#);
            assert_eq!(
                load(json.as_bytes()).expect("load").has_custom_content(),
                expected,
                "{json}"
            );
        }
    }

    #[test]
    fn deep_nesting_is_rejected_without_a_stack_overflow() {
        let mut json = String::from(r#"{"Root":"#);
        json.push_str(&r#"{"Children":{"a":"#.repeat(100_000));
        assert!(decode(json.as_bytes()).is_err());
    }

    #[test]
    fn strings_are_escaped_as_go_does() {
        let version = Some("a<b>&\u{2028}\"\\\n\u{1}é".to_owned());
        let data = encode(&Membership { version, ..Membership::default() });
        let expected = r#""Value":"a\u003cb\u003e\u0026\u2028\"\\\n\u0001é""#;
        assert!(String::from_utf8_lossy(&data).contains(expected));
    }

    #[test]
    fn an_empty_membership_is_an_empty_store() {
        let text = String::from_utf8(encode(&Membership::default()).to_vec()).expect("UTF-8");
        assert!(text.starts_with(
            r#"{"Root":{"Path":"/","CreatedIndex":0,"ModifiedIndex":0,"ExpireTime":"0001-01-01T00:00:00Z","Value":"","Children":{"0":{"Path":"/0""#
        ));
        assert_eq!(decode(text.as_bytes()).expect("decode"), Membership::default());
    }

    /// With more events than slots, the ring holds the newest 1000, with the oldest at its front.
    #[test]
    fn event_ring_wraps_around() {
        let removed = (1..=1203).map(MemberId).collect();
        let membership = Membership { removed, ..Membership::default() };
        let value: serde_json::Value =
            serde_json::from_slice(&encode(&membership)).expect("it is JSON");
        let history = &value["WatcherHub"]["EventHistory"];
        assert_eq!(history["StartIndex"], 204);
        assert_eq!(history["LastIndex"], 1203);
        let queue = &history["Queue"];
        assert_eq!((&queue["Front"], &queue["Back"]), (&203.into(), &203.into()));
        let events = queue["Events"].as_array().expect("an array");
        assert_eq!(events.len(), 1000);
        let index_at = |slot: usize| events[slot]["node"]["modifiedIndex"].clone();
        assert_eq!(index_at(203), 204);
        assert_eq!(index_at(999), 1000);
        assert_eq!(index_at(0), 1001);
        assert_eq!(index_at(202), 1203);
    }
}
