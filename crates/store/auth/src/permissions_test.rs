//! Tests merged permissions against a key-by-key check.

use env::{Rng, SeededRng};
use proto::authpb::{Role, User};

use super::*;
use crate::view::State;

fn permission(kind: Type, key: &[u8], range_end: &[u8]) -> Permission {
    Permission {
        perm_type: kind.into(),
        key: Bytes::copy_from_slice(key),
        range_end: Bytes::copy_from_slice(range_end),
    }
}

fn range(key: &[u8], range_end: &[u8]) -> KeyRange {
    KeyRange::parse(Bytes::copy_from_slice(key), Bytes::copy_from_slice(range_end))
}

fn read(permissions: &[(&str, &str)]) -> Ranges {
    let permissions: Vec<Permission> = permissions
        .iter()
        .map(|(key, end)| permission(Type::Read, key.as_bytes(), end.as_bytes()))
        .collect();
    Permissions::merge(&permissions).read
}

#[test]
fn adjacent_and_overlapping_ranges_are_merged() {
    let ranges = read(&[("c", "d"), ("a", "b"), ("b", "c"), ("x", ""), ("x\0", "z")]);
    assert_eq!(ranges.parts[0].len(), 2);
    assert!(ranges.cover(&range(b"a", b"d")));
    assert!(ranges.cover(&range(b"x", b"z")));
    assert!(!ranges.cover(&range(b"a", b"d\0")));
    assert!(!ranges.cover(&range(b"c", b"x")));
    assert!(!ranges.cover(&range(b"d", b"")));
}

#[test]
fn open_ended_ranges_cover_all_later_keys() {
    let ranges = read(&[("m", "\0"), ("b", "n")]);
    assert_eq!(ranges.to_key_ranges(), [range(b"b", b"\0")]);
    assert!(ranges.cover(&range(b"b", b"\0")));
    assert!(ranges.cover(&range(b"zzz", b"")));
    assert!(!ranges.cover(&range(b"a", b"\0")));
    assert!(!ranges.cover(&KeyRange::All));
    assert!(read(&[("\0", "\0")]).cover(&KeyRange::All));
    // Two adjacent ranges together cover all keys.
    let pieces = read(&[("m", "\0"), ("\0", "m")]);
    assert!(pieces.cover(&KeyRange::All));
    assert!(pieces.cover(&range(b"\0", b"")));
}

#[test]
fn empty_range_requires_permission_on_its_start() {
    let ranges = read(&[("b", "c")]);
    assert!(ranges.cover(&range(b"b", b"a")));
    assert!(ranges.cover(&range(b"bb", b"bb")));
    assert!(!ranges.cover(&range(b"c", b"b")));
}

#[test]
fn invalid_permissions_grant_nothing() {
    let ranges = read(&[("", ""), ("", "\0"), ("", "z"), ("c", "b"), ("c", "c")]);
    assert_eq!(ranges, Ranges::default());
    let odd = Permission { perm_type: 7, key: "k".into(), range_end: Bytes::new() };
    assert_eq!(Permissions::merge([&odd]), Permissions::default());
}

#[test]
fn read_and_write_permissions_are_separate() {
    let permissions = [
        permission(Type::Read, b"r", b""),
        permission(Type::Write, b"w", b""),
        permission(Type::Readwrite, b"x", b""),
    ];
    let merged = Permissions::merge(&permissions);
    let allowed = |key: &[u8]| (merged.read.contain(key), merged.write.contain(key));
    assert_eq!(allowed(b"r"), (true, false));
    assert_eq!(allowed(b"w"), (false, true));
    assert_eq!(allowed(b"x"), (true, true));
    assert_eq!(allowed(b"y"), (false, false));
}

/// All keys of up to two letters from an alphabet of four, in order. The set is small enough to
/// test exhaustively, and every interval between such bounds contains some of its keys.
fn universe() -> Vec<Vec<u8>> {
    let letters = [0_u8, b'a', b'b', b'c'];
    let mut keys: Vec<Vec<u8>> = letters.iter().map(|letter| vec![*letter]).collect();
    keys.extend(letters.iter().flat_map(|one| letters.map(|two| vec![*one, two])));
    // Keys between one two-letter bound and the next.
    keys.extend(letters.iter().flat_map(|one| letters.map(|two| vec![*one, two, 0])));
    keys.extend(letters.iter().flat_map(|one| letters.map(|two| vec![*one, two, b'z'])));
    keys.push(vec![b'z']);
    keys.sort();
    keys
}

fn random_bounds(rng: &mut SeededRng) -> (Vec<u8>, Vec<u8>) {
    let letters = [0_u8, b'a', b'b', b'c'];
    let mut key =
        || -> Vec<u8> { (0..=rng.below(2)).map(|_| letters[rng.below(4) as usize]).collect() };
    let start = key();
    let end = key();
    match rng.below(4) {
        0 => (start, Vec::new()),
        1 => (start, vec![0]),
        _ => (start, end),
    }
}

#[test]
fn random_permissions_agree_with_key_by_key_checks() {
    let universe = universe();
    let rounds = std::env::var("AUTH_ROUNDS").ok().and_then(|text| text.parse().ok());
    for seed in 0..rounds.unwrap_or(3_000_u64) {
        let mut rng = SeededRng::new(seed);
        let permissions: Vec<Permission> = (0..rng.below(6))
            .map(|_| {
                let (start, end) = random_bounds(&mut rng);
                permission(Type::Write, &start, &end)
            })
            .collect();
        let granted: Vec<KeyRange> = permissions
            .iter()
            .map(|permission| range(&permission.key, &permission.range_end))
            .collect();
        // The permissions are spread over parts, as those of large roles are.
        let mut merged = Ranges::default();
        for role in permissions.chunks(1 + rng.below(5) as usize) {
            merged.parts.extend(Permissions::merge(role).write.parts);
        }
        assert_eq!(merged.to_key_ranges(), Permissions::merge(&permissions).write.to_key_ranges());
        for key in &universe {
            let expected = granted.iter().any(|range| range.contains(key));
            assert_eq!(merged.contain(key), expected, "seed {seed}, key {key:?}");
        }
        for _ in 0..10 {
            let (start, end) = random_bounds(&mut rng);
            let requested = range(&start, &end);
            let named = universe.iter().filter(|key| requested.contains(key));
            let named: Vec<&Vec<u8>> = named.collect();
            let expected = if named.is_empty() {
                merged.contain(&start)
            } else {
                named.iter().all(|key| granted.iter().any(|range| range.contains(key)))
            };
            assert_eq!(
                merged.cover(&requested),
                expected,
                "seed {seed}, {requested:?}, {granted:?}"
            );
        }
    }
}

/// A role that may read `count` ranges such as `[k000, k001)` and `[k002, k003)`, from `first` on.
fn striped_role(first: usize, count: usize) -> Role {
    let key = |number: usize| format!("k{number:03}");
    let stripe = |at| permission(Type::Read, key(at).as_bytes(), key(at + 1).as_bytes());
    Role {
        name: Bytes::new(),
        key_permission: (first..).step_by(2).take(count).map(stripe).collect(),
    }
}

#[test]
fn range_is_covered_by_large_and_small_roles_together() {
    let roles = [(0, 50), (1, 40), (81, 5), (91, 4)];
    let roles =
        roles.map(|(first, count)| Permissions::merge(&striped_role(first, count).key_permission));

    let all = Permissions::union(roles.iter()).read;
    assert_eq!(all.parts.len(), 3);
    assert_eq!(all.to_key_ranges(), [range(b"k000", b"k099")]);
    assert!(all.cover(&range(b"k000", b"k099")));
    assert!(!all.cover(&range(b"k000", b"k099\0")));
    assert!(!all.cover(&range(b"k000", b"\0")));

    for missing in 0..roles.len() {
        let others = roles[..missing].iter().chain(&roles[missing + 1..]);
        assert!(!Permissions::union(others).read.cover(&range(b"k000", b"k099")), "{missing}");
    }
}

#[test]
fn users_share_a_large_role_also_beside_their_own_and_after_a_grant() {
    let mut state = State::default();
    state.set_role("shared", Some(striped_role(0, 100)));
    for name in (0..20).map(|number| number.to_string()) {
        state.set_role(name.clone(), Some(striped_role(1, 1)));
        let roles = vec![name.clone(), "shared".to_owned()];
        state.set_user(User { name: name.into(), roles, ..User::default() });
    }
    state.set_role("shared", Some(striped_role(0, 101)));

    let shared = &state.role_permissions.get(&b"shared"[..]).unwrap().read.parts[0];
    for (_, account) in state.users.iter() {
        let readable = &account.permissions.read;
        assert!(readable.cover(&range(b"k000", b"k003")) && readable.contain(b"k200"));
        let copied = readable.parts.iter().filter(|part| !Arc::ptr_eq(part, shared));
        assert_eq!(copied.map(|part| part.len()).sum::<usize>(), 1);
    }
}
