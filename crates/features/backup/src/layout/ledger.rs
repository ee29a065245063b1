//! What uploaders pass on to each other inside the head. A restore needs none of it.
//!
//! An earlier release drops the ledger when it rewrites the head, so every default is the safe value.

use serde::{Deserialize, Serialize};

use super::{Gaps, Head, LogSum, StoredFull, Timeline};

/// The most full snapshots whose checksums a head holds.
const STORED_MAX: usize = 64;

/// The uploaders' part of the head.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// Absent in the head of an early release.
    pub clock: Option<Stamp>,
    /// The fingerprint of the writer's recipients, which is empty for plain uploads.
    pub keys: Option<String>,
    /// Set until that snapshot is uploaded.
    pub needed_full: Option<NeededFull>,
    /// What retention has seen of the objects.
    pub ages: Ages,
    /// When and from which point the cluster was restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored: Option<String>,
    /// The timeline whose last requests this history lacks, since it began from an older copy of the
    /// data directories.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rolled_back: Option<Timeline>,
    /// Whether the writer's logs are slow, so that a faster member should take over.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub invites_takeover: bool,
    /// The same invitation from release 0.8.0 or earlier.
    #[serde(skip_serializing)]
    pub offer: Option<serde_json::Value>,
    /// The full snapshots that have not expired, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stored: Vec<StoredFull>,
    /// The logs up to the head's link, since the start of its full snapshot or as far as they are known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logs: Option<LogSum>,
    /// The spans that cannot be restored.
    #[serde(skip_serializing_if = "Gaps::is_empty")]
    pub gaps: Gaps,
    /// The voter that started the timeline, unless it missed an earlier one in the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub witness: Option<u64>,
}

impl Ledger {
    /// Records the newest full snapshot, and forgets the expired ones.
    pub fn add_stored(&mut self, full: StoredFull) {
        let (oldest_index, _) = self.ages.fulls.first().map_or(full.of, |oldest| oldest.of);
        self.stored.retain(|it| it.of != full.of && it.of.0 >= oldest_index);
        if self.stored.len() >= STORED_MAX {
            // Retention must still know the corrupt ones.
            self.stored.remove(self.stored.iter().position(|it| !it.corrupt).unwrap_or(0));
        }
        self.stored.push(full);
    }

    /// Whether the last uploader, of any release, invites a takeover.
    pub const fn is_inviting(&self) -> bool {
        self.invites_takeover || self.offer.is_some()
    }

    /// Whether the last uploader encrypted.
    pub fn is_encrypted(&self, head: &Head) -> bool {
        let by_name = head.log.max(head.full).is_some_and(|newest| newest.encrypted);
        self.keys.as_ref().map_or(by_name, |keys| !keys.is_empty())
    }
}

/// The writer's clock. Times are milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stamp {
    /// When the head was written.
    pub time_ms: u64,
    /// The last such time from a clock that had not just been started or set.
    pub settled_ms: u64,
    /// Whether the writer's wall clock showed another time.
    pub disputed: bool,
}

/// The timeline needs a new full snapshot, at this index or later.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NeededFull {
    /// The lowest index that will do.
    pub index: u64,
    /// The most important one, if there were several.
    pub reason: Reason,
}

/// Why a full snapshot is needed, by rising importance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The last objects have times in the future.
    Clock,
    /// The keys of the last full snapshot were not recorded.
    UnknownKeys,
    /// The recipients have changed since the last full snapshot.
    ChangedKeys,
}

impl Reason {
    /// The words for the log and the status.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Clock => "the last objects have times in the future",
            Self::UnknownKeys => "the keys of the last one were not recorded",
            Self::ChangedKeys => "the encryption of the last one differs from --backup-recipient",
        }
    }
}

/// Ages that no wall clock affects.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Ages {
    /// The monotonic time for which the timeline has had an uploader, in milliseconds.
    pub elapsed_ms: u64,
    /// Full snapshots, oldest first.
    pub fulls: Vec<Sighting>,
    /// The heads of the timelines that this one continues, directly or not.
    pub earlier: Vec<(Timeline, Sighting)>,
}

/// When a full snapshot or a head was first seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sighting {
    /// Its index and its time, which identify it.
    pub of: (u64, u64),
    /// [`Ages::elapsed_ms`] then.
    pub at_ms: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offer_of_an_earlier_release_is_an_invitation_that_is_not_passed_on() {
        let offer = r#"{"member":1,"bytes":9,"took_ms":9,"has_full":false,"declined":[]}"#;
        let ledger: Ledger = serde_json::from_str(&format!(r#"{{"offer":{offer}}}"#)).unwrap();
        assert!(ledger.is_inviting());

        let written = serde_json::to_string(&ledger).unwrap();
        assert_eq!(serde_json::from_str::<Ledger>(&written).unwrap(), Ledger::default());
    }
}
