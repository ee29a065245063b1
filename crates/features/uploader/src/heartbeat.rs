//! Shows the other members that an uploader is alive while one log takes long.
//!
//! The head can advance only after the log is stored. Meanwhile the uploader rewrites it with a higher
//! [`Head::heartbeats`]. That ends with the log's timeout, so a stuck uploader is still replaced. Of two
//! members that upload at once, the one that finds the other's head gives its log up.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use backup::layout::{Head, Ledger, Timeline};
use backup::store::Store;
use env::Monotonic;

use super::Source;
use super::handover::Trial;

/// A round is slow after this time. Other members take over after twice as long.
pub fn slow_after(log_interval: Duration) -> Duration {
    log_interval / 4
}

/// The heartbeats during one log.
pub struct Heartbeat {
    pub timeline: Timeline,
    /// The head that the round has read.
    pub found: Head,
    /// The head that the log extends, as this member writes it.
    pub own: Cell<Head>,
    pub ledger: Ledger,
    pub due: Cell<Monotonic>,
    /// False if the member must upload even though another one does.
    pub may_yield: bool,
    /// False after a failed log, so that another member gets its turn.
    pub may_write: bool,
    pub has_yielded: Cell<bool>,
    pub trial: Option<Trial>,
    pub has_trial_expired: Cell<bool>,
    /// The size of the log's entries, once the log is stored.
    pub stored_bytes: Cell<u64>,
}

impl Heartbeat {
    /// Rewrites the head if that is due. Fails only if another member has taken over or a trial has
    /// expired: a failure of the store is no reason to discard what the log has sent.
    pub fn tick(&self, source: &Source, store: &dyn Store) -> io::Result<()> {
        let now = source.clock.now();
        if now < self.due.get() {
            return Ok(());
        }
        self.due.set(now + source.settings.log_interval);

        let Ok(stored) = Head::read(store, self.timeline) else { return Ok(()) };
        let mut own = self.own.get();
        if self.may_yield && stored != self.found && stored.member != own.member {
            self.has_yielded.set(true);
            return Err(io::Error::other("another member uploads the backup"));
        }

        if self.trial.is_some_and(|trial| now >= trial.deadline) {
            self.has_trial_expired.set(true);
            return Err(io::Error::other("another member uploads faster"));
        }

        // A heartbeat must not undo what another member has added.
        let has_moved = stored.link.index > own.link.index || stored.full != own.full;
        if self.may_write && !has_moved && source.check_trusted().is_ok() {
            own.heartbeats = own.heartbeats.wrapping_add(1);
            self.own.set(own);
            let clock = Some(source.stamp(self.ledger.clock));
            let _ = own.write_with_ledger(
                store,
                self.timeline,
                &Ledger { clock, ..self.ledger.clone() },
            );
        }
        Ok(())
    }
}
