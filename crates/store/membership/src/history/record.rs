//! The text of `member/history` (`docs/dev/formats/side-files.md`).

use backend::Fingerprint;
use proto::oxetcd::v1::TermSpan;
use serde_json::{Value, json};

/// What a data directory remembers of its history. The fields are those of [`History`](super::History).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    pub(super) directory: u64,
    pub(super) members: Vec<u64>,
    pub(super) restore: Vec<u64>,
    pub(super) is_original: bool,
    /// A quorum of the voters has confirmed another history.
    pub is_superseded: bool,
    /// The restored directory has stored entries of a leader.
    pub(super) is_used: bool,
    /// The terms up to the newest snapshot.
    pub(super) terms: Vec<TermSpan>,
}

impl Record {
    /// `None` if the text is invalid. Unknown keys are ignored.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let value: Value = serde_json::from_str(text).ok()?;
        let numbers = |key: &str| -> Option<Vec<u64>> {
            value[key].as_array()?.iter().map(Value::as_u64).collect()
        };
        Some(Self {
            directory: value["directory"].as_u64()?,
            restore: numbers("restore")?,
            members: numbers("members")?,
            is_original: value["original"].as_bool()?,
            is_superseded: value["superseded"].as_bool()?,
            is_used: value["used"] == true,
            terms: parse_terms(&value).unwrap_or_default(),
        })
    }

    /// Whether the record can belong to a raft log that is still as a restore wrote it.
    #[must_use]
    pub const fn fits_unused_restore(&self) -> bool {
        self.directory != 0 && !(self.is_used || self.is_original || self.is_superseded)
    }

    /// One line of JSON.
    #[must_use]
    pub fn text(&self) -> String {
        let terms = Vec::from_iter(self.terms.iter().map(fields));
        let value = json!({
            "directory": self.directory,
            "members": self.members,
            "restore": self.restore,
            "original": self.is_original,
            "superseded": self.is_superseded,
            "used": self.is_used,
            "terms": terms,
            "terms_hash": hash(&terms),
        });
        format!("{value}\n")
    }
}

/// `None` if they are absent or corrupt. A changed digit would look like a conflict with every peer.
fn parse_terms(record: &Value) -> Option<Vec<TermSpan>> {
    let terms: Vec<[u64; 4]> = serde_json::from_value(record["terms"].clone()).ok()?;
    if record["terms_hash"] != hash(&terms) {
        return None;
    }

    let span =
        |[term, first, last, second_hash]: [u64; 4]| TermSpan { term, first, last, second_hash };
    Some(terms.into_iter().map(span).collect())
}

const fn fields(span: &TermSpan) -> [u64; 4] {
    [span.term, span.first, span.last, span.second_hash]
}

fn hash(terms: &[[u64; 4]]) -> u64 {
    terms.as_flattened().iter().copied().fold(Fingerprint::EMPTY, Fingerprint::number).finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrupt_or_absent_terms_leave_the_rest_of_the_record() {
        let span = TermSpan { term: 2, first: 4, last: 9, second_hash: u64::MAX };
        let without = Record { is_original: true, ..Record::default() };
        let record = Record { terms: vec![span], ..without.clone() };
        let text = record.text();

        assert_eq!(Record::parse(&text), Some(record));
        assert_eq!(Record::parse(&text.replace("[2,4,9,", "[2,4,8,")), Some(without.clone()));
        assert_eq!(Record::parse(&text.replace("terms", "other")), Some(without));
    }
}
