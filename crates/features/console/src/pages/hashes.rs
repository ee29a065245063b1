//! The Overview's result of "Compare hashes".

use doctor::{Facts, Hash};
use maud::{Markup, html};

pub(super) fn card(facts: &Facts) -> Markup {
    html! {
        section.card #hashes {
            header { h2 { "Hashes" } }
            div.body {
                @match &facts.hashes {
                    Err(reason) => p { b { "The hashes were not compared: " (reason) "." } }
                    Ok(hashes) => {
                        p { b { (summary(hashes, facts.members.len())) } }
                        ul.gaps { @for hash in hashes { li { (line(hash)) } } }
                    }
                }
            }
        }
    }
}

fn line(hash: &Hash) -> String {
    let member = &hash.member;
    match &hash.response {
        Ok(it) if it.compact_revision > 0 => {
            format!("{member}: {}, compacted to revision {}", it.hash, it.compact_revision)
        }
        Ok(it) => format!("{member}: {}", it.hash),
        Err(reason) => format!("{member}: {reason}"),
    }
}

fn summary(hashes: &[Hash], members: usize) -> String {
    let revision = hashes.first().map_or(0, |hash| hash.revision);
    let responses = || hashes.iter().flat_map(|hash| &hash.response);

    let mut most_equal = 0;
    for own in responses() {
        // A hash depends on the compact revision.
        let comparable = responses().filter(|it| it.compact_revision == own.compact_revision);
        if comparable.clone().any(|other| other.hash != own.hash) {
            return format!("The hashes differ at revision {revision}.");
        }
        most_equal = most_equal.max(comparable.count());
    }

    match most_equal {
        0 | 1 => "No two members returned hashes that can be compared.".to_owned(),
        _ => {
            format!("{most_equal} of {members} members have the same hash at revision {revision}.")
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::HashKvResponse;

    use super::*;

    #[test]
    fn only_hashes_of_one_compact_revision_agree_or_differ() {
        let hash = |response| Hash { member: String::new(), revision: 9, response };
        let of = |value, compact_revision| {
            hash(Ok(HashKvResponse { hash: value, compact_revision, ..Default::default() }))
        };
        let failed = || hash(Err("timed out".to_owned()));

        for (hashes, expected) in [
            ([of(7, 1), of(7, 1), of(7, 1)], "3 of 3 members have the same hash at revision 9."),
            ([of(7, 1), of(7, 1), of(8, 1)], "The hashes differ at revision 9."),
            ([of(8, 2), of(7, 1), of(7, 1)], "2 of 3 members"),
            ([of(7, 1), of(7, 1), failed()], "2 of 3 members"),
            ([of(7, 1), of(7, 2), failed()], "No two members"),
        ] {
            assert!(summary(&hashes, 3).starts_with(expected), "{hashes:?}");
        }
    }
}
