//! Derivation of member and cluster ids (`docs/dev/formats/peer.md`).

use env::WallTime;
use sha1::{Digest, Sha1};
use types::{ClusterId, MemberId};

use crate::{Member, Url};

/// The id of an initial member, derived from its peer URLs and the cluster token.
#[must_use]
pub fn initial_member_id(peer_urls: &[Url], token: &str) -> MemberId {
    member_id(peer_urls, token)
}

/// The id of a member added at runtime, derived from its peer URLs and the time in seconds.
#[must_use]
pub fn added_member_id(peer_urls: &[Url], now: WallTime) -> MemberId {
    member_id(peer_urls, &now.unix_seconds().to_string())
}

/// The id of a restored member, derived from its initial id and the digest of its data.
#[must_use]
pub fn restored_member_id(initial: MemberId, digest: u64) -> MemberId {
    let hash = Sha1::new().chain_update(initial.0.to_be_bytes()).chain_update(digest.to_be_bytes());
    MemberId(first_bytes(hash))
}

fn member_id(peer_urls: &[Url], suffix: &str) -> MemberId {
    let mut texts: Vec<String> = peer_urls.iter().map(Url::to_string).collect();
    texts.sort();
    MemberId(first_bytes(Sha1::new().chain_update(texts.concat()).chain_update(suffix)))
}

/// The id of the cluster bootstrapped with these members.
#[must_use]
pub fn cluster_id(members: &[Member]) -> ClusterId {
    let mut ids: Vec<u64> = members.iter().map(|member| member.id.0).collect();
    ids.sort_unstable();
    let digest = ids.iter().fold(Sha1::new(), |digest, id| digest.chain_update(id.to_be_bytes()));
    ClusterId(first_bytes(digest))
}

fn first_bytes(digest: Sha1) -> u64 {
    let digest = digest.finalize();
    digest.iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Parses a printed id: hexadecimal in either case, at most 64 bits.
#[must_use]
pub fn parse(text: &str) -> Option<u64> {
    // `from_str_radix` would accept a sign.
    if !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u64::from_str_radix(text, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(texts: &[&str]) -> Vec<Url> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn member_and_cluster_ids_match_go() {
        // golden/traffic-m1 bootstraps a cluster of three members, and its WAL holds these ids.
        let member = |port| {
            let url = format!("http://127.0.0.1:{port}");
            initial_member_id(&urls(&[&url]), "golden-traffic")
        };
        let ids = [23312, 23322, 23332].map(member);
        let expected = [0x4ab5_1af7_6208_9dbc, 0x96cc_6e99_f5e2_d4e1, 0x2b23_c2af_3da3_6039];
        assert_eq!(ids, expected.map(MemberId));
        let members = ids.map(|id| Member { id, ..Member::default() });
        assert_eq!(cluster_id(&members), ClusterId(0xd8bb_c09f_40c3_9333));
    }

    #[test]
    fn member_id_ignores_url_order_and_depends_on_the_time() {
        let one = urls(&["http://b:1", "http://a:1"]);
        let two = urls(&["http://a:1", "http://b:1"]);
        assert_eq!(initial_member_id(&one, "t"), initial_member_id(&two, "t"));
        let at = |seconds: u64| added_member_id(&one, WallTime(seconds * 1_000_000_000 + 5));
        assert_ne!(at(1), at(2));
        // There is no separator between the URLs and the seconds, so a cluster token can produce
        // the same id.
        assert_eq!(at(1), initial_member_id(&one, "1"));
    }

    #[test]
    fn ids_are_parsed_as_hexadecimal() {
        assert_eq!(parse("b8542dd57c78f06"), Some(0x0b85_42dd_57c7_8f06));
        assert_eq!(parse("FFffFFffFFffFFff"), Some(u64::MAX));
        assert_eq!(parse("000000000000000001"), Some(1));
        for text in ["", "+1", "-1", "0x1", "1ffffffffffffffff", "g", " 1"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
