//! Pauses, resumes and cancels watchers as their users lose and regain the permission to read.
//!
//! Tools edit a role by revoking a permission and granting another, and several clients ignore a
//! cancellation. So a watcher first pauses, and a cancellation that leaves a stream without
//! watchers also ends the stream.
//!
//! Invariants: every synced or lagging watcher is allowed by the newest permissions; a paused
//! watcher keeps its position; no stream with a permitted or paused watcher is ended.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use proto::error::Error;
use proto::raw::WatchResponse;
use types::KeyRange;

use super::{Hub, TICK_INTERVAL};
use crate::change::History;
use crate::event::{Action, StreamId};
use crate::response;

/// How long a watcher waits for its permission to return. The next tick cancels it.
pub const PAUSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The users' read permissions at one time.
pub trait Permissions: Debug + Send + Sync {
    /// Why a user may not read all of `range`; `None` if it may.
    fn denial(&self, user: &str, range: &KeyRange) -> Option<Denial>;
}

/// Why a watcher may not read its range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Denial {
    /// The user's roles do not cover the range. The watcher pauses.
    NotGranted,
    /// The user does not exist. The watcher is canceled, so that a later user of the same name
    /// does not revive it.
    UnknownUser,
    /// The stream has no user. It ends without a cancellation, so that the client logs in and
    /// resumes its watches.
    Anonymous,
    /// Another user may have taken the name. The stream ends like an anonymous one.
    OutdatedLogin,
}

impl Denial {
    pub(super) const fn error(self) -> Error {
        match self {
            Self::NotGranted | Self::UnknownUser => Error::PermissionDenied,
            Self::Anonymous => Error::UserEmpty,
            Self::OutdatedLogin => Error::InvalidAuthToken,
        }
    }
}

impl<H: History> Hub<H> {
    /// Replaces the permissions, and applies them to all watchers.
    pub(super) fn set_permissions(&mut self, permissions: Arc<dyn Permissions>) -> Vec<Action> {
        self.permissions = Some(permissions);

        // A user who may read all keys needs no check of each watcher, unless some are paused.
        let mut affected: Vec<(StreamId, Vec<u64>)> = Vec::new();
        for (stream, entry) in &self.streams {
            if !entry.paused.is_empty() || self.denial(*stream, &KeyRange::All).is_some() {
                affected.push((*stream, entry.watchers.values().copied().collect()));
            }
        }

        let mut actions = Vec::new();
        for (stream, ids) in affected {
            for id in ids {
                match self.denial(stream, &self.watchers[&id].range) {
                    None => self.resume(stream, id),
                    Some(Denial::NotGranted) => self.pause(stream, id),
                    Some(Denial::UnknownUser) => self.cancel_denied(stream, id, &mut actions),
                    Some(denial @ (Denial::Anonymous | Denial::OutdatedLogin)) => {
                        self.remove(id);
                        self.end_if_empty(stream, denial.error(), &mut actions);
                    }
                }
            }

            // A progress request may have been waiting for a watcher that is now synced or gone.
            self.update_ready(stream);
            self.respond_to_progress(stream, &mut actions);
        }
        actions
    }

    pub(super) fn denial(&self, stream: StreamId, range: &KeyRange) -> Option<Denial> {
        let permissions = self.permissions.as_ref()?;
        let user = self.streams.get(&stream)?.user.as_ref()?;
        permissions.denial(user, range)
    }

    /// Counts a tick against each paused watcher, and cancels those whose time is up.
    pub(super) fn expire_pauses(&mut self, actions: &mut Vec<Action>) {
        let mut expired = Vec::new();
        for (stream, entry) in &mut self.streams {
            for (id, ticks) in &mut entry.paused {
                // The first tick may directly follow the start of the pause.
                if TICK_INTERVAL * *ticks >= PAUSE_TIMEOUT {
                    expired.push((*stream, *id));
                }
                *ticks += 1;
            }
        }

        for (stream, id) in expired {
            self.cancel_denied(stream, id, actions);
            self.respond_to_progress(stream, actions);
        }
    }

    pub(super) fn end_if_empty(&self, stream: StreamId, reason: Error, actions: &mut Vec<Action>) {
        if self.streams[&stream].watchers.is_empty() {
            actions.push(Action::End(stream, reason));
        }
    }

    /// Pauses a watcher. One that is paused already keeps its deadline.
    fn pause(&mut self, stream: StreamId, id: u64) {
        if self.watchers[&id].synced {
            self.mark_lagging(id, self.revision + 1);
        }

        self.scans.index.remove(&self.watchers[&id].range, id);
        let entry = self.streams.get_mut(&stream).expect("a watcher's stream is open");
        // From its older `next`, the watcher could be cancelled for history that it does not need.
        if let Some(position) = entry.lagging.remove(id) {
            self.watchers.entry(id).and_modify(|watcher| watcher.next = position);
        }
        entry.overflowed.remove(&id);
        entry.paused.entry(id).or_default();
    }

    /// Lets a watcher continue from its position, if it is paused.
    fn resume(&mut self, stream: StreamId, id: u64) {
        let entry = self.streams.get_mut(&stream).expect("a watcher's stream is open");
        if entry.paused.remove(&id).is_none() {
            return;
        }

        let watcher = self.watchers.get_mut(&id).expect("a paused watcher exists");
        env::planted!("slow-watch-loses", { watcher.next = watcher.next.max(self.revision + 1) });
        if watcher.next > self.revision {
            self.mark_synced(id);
        } else {
            watcher.lags_after_pause = true;
            entry.lagging.insert(id, watcher.next);
        }
    }

    fn cancel_denied(&mut self, stream: StreamId, id: u64, actions: &mut Vec<Action>) {
        let watcher = &self.watchers[&id];
        // A client may resume after the header's revision.
        let next = self.streams[&stream].lagging.position(id).unwrap_or(watcher.next);
        let sent = if watcher.synced { self.revision } else { next.max(1) - 1 };
        let canceled = response::canceled(sent.min(self.revision), watcher.watch_id);
        let cancel_reason = Error::PermissionDenied.text().to_owned();

        self.remove(id);
        self.send(stream, WatchResponse { cancel_reason, ..canceled }, actions);
        self.end_if_empty(stream, Error::PermissionDenied, actions);
    }
}
