//! The body of `GET /members/space`: the fields of [`SpaceReport`], separated by spaces.

use fitness::SpaceReport;

use super::transport::{PeerResponse, TEXT};
use super::wire::{Malformed, Response, ok};

/// The encoding that earlier releases poll for. The earliest omit the last two fields.
pub struct SpaceText(pub SpaceReport);

impl Response for SpaceText {
    fn write(self) -> PeerResponse {
        let SpaceReport { has_room, entry_bytes, is_serving, claims_alarm } = self.0;
        ok(Some(TEXT), format!("{has_room} {entry_bytes} {is_serving} {claims_alarm}"))
    }

    fn read(response: PeerResponse) -> Result<Self, Malformed> {
        let mut words = str::from_utf8(&response.body)?.split(' ');
        Ok(Self(SpaceReport {
            has_room: words.next().unwrap_or_default().parse()?,
            entry_bytes: words.next().unwrap_or_default().parse()?,
            is_serving: words.next() != Some("false"),
            claims_alarm: words.next() == Some("true"),
        }))
    }
}
