//! The body of `GET /members/space`: the fields of [`SpaceReport`], separated by spaces.

/// A member's free disk space, as it reports it to its peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SpaceReport {
    /// False if a disk is nearly full.
    pub(crate) has_room: bool,
    /// The bytes of entries that the member is sure to be able to store.
    pub(crate) entry_bytes: u64,
    /// False while the member is out of service. Earlier releases omit it.
    pub(crate) is_serving: bool,
    /// Whether it has raised NOSPACE for lack of disk space. Earlier releases omit it.
    pub(crate) claims_alarm: bool,
}

impl SpaceReport {
    pub(super) fn encode(self) -> String {
        format!("{} {} {} {}", self.has_room, self.entry_bytes, self.is_serving, self.claims_alarm)
    }

    pub(super) fn decode(body: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(body).ok()?.split(' ');
        Some(Self {
            has_room: words.next()?.parse().ok()?,
            entry_bytes: words.next()?.parse().ok()?,
            is_serving: words.next() != Some("false"),
            claims_alarm: words.next() == Some("true"),
        })
    }
}
