//! The body of `GET /members/space`: the fields of [`SpaceReport`], separated by spaces.

use super::transport::{PeerResponse, TEXT};
use super::wire::{Malformed, Response, ok};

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

impl Response for SpaceReport {
    fn write(self) -> PeerResponse {
        let Self { has_room, entry_bytes, is_serving, claims_alarm } = self;
        ok(Some(TEXT), format!("{has_room} {entry_bytes} {is_serving} {claims_alarm}"))
    }

    fn read(response: PeerResponse) -> Result<Self, Malformed> {
        let mut words = str::from_utf8(&response.body)?.split(' ');
        Ok(Self {
            has_room: words.next().unwrap_or_default().parse()?,
            entry_bytes: words.next().unwrap_or_default().parse()?,
            is_serving: words.next() != Some("false"),
            claims_alarm: words.next() == Some("true"),
        })
    }
}
