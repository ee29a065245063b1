//! Decodes bytes captured from Go etcd (`testdata/golden.tsv`, extracted from the archives in
//! `testdata/golden/`), compares the result with an independent decoder, and re-encodes it.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{Message as _, Name};

use crate::testing::unhex;
use crate::{authpb, decode, etcdserverpb, leasepb, mvccpb, raftpb, raw, reference, snappb, walpb};

/// The empty snapshot that 3.5 writes as field 9 of every message without a snapshot.
const EMPTY_SNAPSHOT: &[u8] = &[0x4a, 0x0a, 0x12, 0x08, 0x0a, 0x02, 0x28, 0, 0x10, 0, 0x18, 0];

fn rows(version: &str) -> impl Iterator<Item = (&'static str, Bytes)> {
    include_str!("../testdata/golden.tsv").lines().skip(1).filter_map(move |line| {
        let mut columns = line.split('\t');
        let of = columns.next()?;
        let kind = columns.next()?;
        let hex = columns.next()?;
        (of == version).then(|| (kind, Bytes::from(unhex(hex))))
    })
}

/// Decodes and re-encodes a message.
fn reencoded<M: prost::Message + Name + Default>(bytes: &Bytes) -> Vec<u8> {
    decode::<M>(bytes.clone()).unwrap().encode_to_vec()
}

/// Decodes and re-encodes one of the generated message types that are stored or proposed.
fn reencoded_generated(kind: &str, bytes: &Bytes) -> Option<Vec<u8>> {
    Some(match kind {
        "KeyValue" => reencoded::<mvccpb::KeyValue>(bytes),
        "Lease" => reencoded::<leasepb::Lease>(bytes),
        "User" => reencoded::<authpb::User>(bytes),
        "Role" => reencoded::<authpb::Role>(bytes),
        "AlarmMember" => reencoded::<etcdserverpb::AlarmMember>(bytes),
        "Metadata" => reencoded::<etcdserverpb::Metadata>(bytes),
        "Request" => reencoded::<etcdserverpb::Request>(bytes),
        "InternalRaftRequest" => reencoded::<etcdserverpb::InternalRaftRequest>(bytes),
        _ => return None,
    })
}

fn reencoded_custom(kind: &str, bytes: Bytes) -> Vec<u8> {
    match kind {
        "Record" => walpb::Record::decode(bytes).unwrap().encode_to_vec(),
        "walSnapshot" => walpb::Snapshot::decode(bytes).unwrap().encode_to_vec(),
        "snapshot" => snappb::Snapshot::decode(bytes).unwrap().encode_to_vec(),
        "Entry" => raftpb::Entry::decode(bytes).unwrap().encode_to_vec(),
        "HardState" => raftpb::HardState::decode(bytes).unwrap().encode_to_vec(),
        "ConfChange" => raftpb::ConfChange::decode(bytes).unwrap().encode_to_vec(),
        "Message" => raftpb::Message::decode(bytes).unwrap().encode_to_vec(),
        _ => panic!("no check for {kind}"),
    }
}

fn without_empty_snapshot(message: &[u8]) -> Vec<u8> {
    let at = message.windows(EMPTY_SNAPSHOT.len()).rposition(|window| window == EMPTY_SNAPSHOT);
    match at {
        Some(at) => [&message[..at], &message[at + EMPTY_SNAPSHOT.len()..]].concat(),
        None => message.to_vec(),
    }
}

fn counted<'a>(kinds: impl Iterator<Item = &'a str>) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    kinds.for_each(|kind| *counts.entry(kind).or_default() += 1);
    counts
}

#[test]
fn bytes_of_3_5_round_trip_exactly() {
    for (kind, bytes) in rows("3.5.1") {
        let expected = match kind {
            "Message" => without_empty_snapshot(&bytes),
            _ => bytes.to_vec(),
        };
        let again = reencoded_generated(kind, &bytes)
            .unwrap_or_else(|| reencoded_custom(kind, bytes.clone()));
        assert_eq!(again, expected, "{kind} {bytes:02x?}");
    }
    let counts = counted(rows("3.5.1").map(|(kind, _)| kind));
    assert_eq!(counts.len(), 15, "{counts:?}");
    assert!(counts["InternalRaftRequest"] > 40 && counts["Message"] > 30, "{counts:?}");
}

#[test]
fn stored_and_proposed_bytes_of_3_7_round_trip_exactly() {
    let mut checked = 0;
    for (kind, bytes) in rows("3.7.1") {
        if let Some(again) = reencoded_generated(kind, &bytes) {
            assert_eq!(again, bytes, "{kind} {bytes:02x?}");
            checked += 1;
        }
    }
    assert!(checked > 50, "{checked}");
}

/// 3.7 omits the zero fields of raft's messages, so its bytes differ from oxetcd's.
#[test]
fn raft_messages_of_3_7_decode_like_the_reference() {
    let mut checked = 0;
    for (kind, bytes) in rows("3.7.1") {
        match kind {
            "Message" => {
                let read = raftpb::Message::decode(bytes.clone()).unwrap();
                assert_eq!(read, reference::raftpb::Message::decode(bytes).unwrap().into());
            }
            "Entry" => {
                let read = raftpb::Entry::decode(bytes.clone()).unwrap();
                assert_eq!(read, reference::raftpb::Entry::decode(bytes).unwrap().into());
            }
            "ConfChange" => {
                let read = raftpb::ConfChange::decode(bytes.clone()).unwrap();
                assert_eq!(read, reference::raftpb::ConfChange::decode(bytes).unwrap().into());
            }
            "Record" => {
                let read = walpb::Record::decode(bytes.clone()).unwrap();
                assert_eq!(read, reference::walpb::Record::decode(bytes).unwrap().into());
            }
            "HardState" => {
                let read = raftpb::HardState::decode(bytes.clone()).unwrap();
                assert_eq!(read, reference::raftpb::HardState::decode(bytes).unwrap().into());
            }
            _ => continue,
        }
        checked += 1;
    }
    assert!(checked > 50, "{checked}");
}

#[test]
fn stored_records_embed_in_raw_responses() {
    let kvs = || rows("3.5.1").filter(|(kind, _)| *kind == "KeyValue").map(|(_, bytes)| bytes);
    let raw = raw::RangeResponse { kvs: kvs().collect(), ..Default::default() };
    let generated = etcdserverpb::RangeResponse::decode(&raw.encode_to_vec()[..]).unwrap();
    let read: Vec<_> = kvs().map(|bytes| decode::<mvccpb::KeyValue>(bytes).unwrap()).collect();
    assert_eq!(generated.kvs, read);
    assert_eq!(generated.encode_to_vec(), raw.encode_to_vec());
}

#[test]
fn empty_snapshot_decodes_as_none() {
    let message = raftpb::Message::decode(Bytes::from_static(EMPTY_SNAPSHOT)).unwrap();
    assert_eq!(message, raftpb::Message::default());
}

#[test]
fn stored_messages_omit_empty_fields() {
    let tombstone = mvccpb::KeyValue { key: "a".into(), ..Default::default() };
    assert_eq!(tombstone.encode_to_vec(), unhex("0a0161"));
    let kv = mvccpb::KeyValue {
        key: "a".into(),
        create_revision: 2,
        mod_revision: 300,
        version: 1,
        value: Bytes::new(),
        lease: -1,
    };
    assert_eq!(kv.encode_to_vec(), unhex("0a0161100218ac02200130ffffffffffffffffff01"));
    let options = Some(authpb::UserAddOptions::default());
    let user = authpb::User { name: "u".into(), options, ..Default::default() };
    assert_eq!(user.encode_to_vec(), unhex("0a01752200"));
    let root = authpb::Role { name: "root".into(), ..Default::default() };
    assert_eq!(root.encode_to_vec(), unhex("0a04726f6f74"));
}

/// The hex strings in the section of `golden/vectors.txt` with this heading.
fn vectors(section: &str) -> Vec<&'static str> {
    let text = include_str!("../../../../testdata/golden/vectors.txt");
    let (_, rest) = text.split_once(section).expect("the section is there");
    let is_hex = |word: &&str| word.len() > 20 && word.bytes().all(|b| b.is_ascii_hexdigit());
    let body = rest.lines().skip(1);
    let until_next = body.take_while(|line| line.starts_with(' ') || !line.ends_with(':'));
    until_next.filter_map(|line| line.split(' ').next_back().filter(is_hex)).collect()
}

#[test]
fn each_message_type_round_trips() {
    let vectors = vectors("message stream frames");
    for hex in &vectors {
        let bytes = Bytes::from(unhex(hex));
        let message = raftpb::Message::decode(bytes.clone()).unwrap();
        assert_eq!(message.snapshot, None);
        assert_eq!(message.encode_to_vec(), without_empty_snapshot(&bytes));
        assert_eq!(message.encoded_len(), bytes.len() - EMPTY_SNAPSHOT.len());
    }
    assert_eq!(vectors.len(), 13);
}

/// Decodes a WAL frame's length field into the sizes of the record and its padding.
fn frame_lengths(field: [u8; 8]) -> (usize, usize) {
    let field = u64::from_le_bytes(field);
    let padding = if field >> 63 == 1 { field >> 56 & 7 } else { 0 };
    ((field & 0x00ff_ffff_ffff_ffff) as usize, padding as usize)
}

#[test]
fn first_wal_records_round_trip() {
    let mut head = Bytes::from(unhex(vectors("WAL head")[0]));
    let mut types = Vec::new();
    while head.len() >= 8 {
        let field = head.split_to(8);
        let (length, padding) = frame_lengths(field[..].try_into().unwrap());
        if length > head.len() {
            break;
        }
        let bytes = head.split_to(length);
        let record = walpb::Record::decode(bytes.clone()).unwrap();
        assert_eq!(record.encode_to_vec(), bytes);
        types.push(record.record_type);
        drop(head.split_to(padding.min(head.len())));
    }
    assert_eq!(types, [4, 1, 5, 2, 3, 2]);
}
