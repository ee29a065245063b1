//! The body of `GET /members/space`: `true` or `false`, a space, and a decimal number.

/// A member's free disk space, as it reports it to its peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SpaceReport {
    /// False if a disk is nearly full.
    pub(crate) has_room: bool,
    /// The bytes of entries that the member is sure to be able to store.
    pub(crate) entry_bytes: u64,
}

impl SpaceReport {
    pub(super) fn encode(self) -> String {
        format!("{} {}", self.has_room, self.entry_bytes)
    }

    pub(super) fn decode(body: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(body).ok()?.split(' ');
        Some(Self {
            has_room: words.next()?.parse().ok()?,
            entry_bytes: words.next()?.parse().ok()?,
        })
    }
}
