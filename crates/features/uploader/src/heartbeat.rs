//! Decides how an uploader shows that it is alive while one log takes long, without I/O.
//!
//! The head can advance only after the log is stored. Meanwhile the uploader rewrites it with a higher
//! [`Head::heartbeats`]. That ends with the log's timeout, so a stuck uploader is still replaced.

use backup::layout::Head;
use env::Monotonic;

use super::role::Mode;

/// The heartbeats during one log.
pub struct Heartbeat {
    /// The head that the round has read.
    pub found: Head,
    /// The head that the log extends, as this member writes it.
    pub own: Head,
    pub mode: Mode,
    /// False after a failed log, so that another member can take over.
    pub may_write: bool,
    pub due: Monotonic,
    pub has_given_way: bool,
}

impl Heartbeat {
    /// Takes the head that the store has now. Returns the one to write, if any.
    pub fn beat(&mut self, stored: Head) -> Option<Head> {
        let Self { found, own, mode, .. } = *self;
        self.has_given_way = match mode {
            Mode::Regular => stored != found && stored.member != own.member,
            Mode::Invited => stored.link != found.link || stored.member != found.member,
            Mode::Required(_) => false,
        };

        // A heartbeat must not undo what another member has added.
        let has_moved = stored.link.index > own.link.index || stored.full != own.full;
        if self.has_given_way || has_moved || !self.may_write || mode == Mode::Invited {
            return None;
        }
        self.own.heartbeats = own.heartbeats.wrapping_add(1);
        Some(self.own)
    }
}
