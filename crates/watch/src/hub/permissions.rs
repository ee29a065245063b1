//! Cancels the watchers whose users have lost the permission to read their ranges.
//!
//! Invariant: every watcher, synced or lagging, is allowed by the newest permissions.

use std::fmt::Debug;
use std::sync::Arc;

use proto::error::Error;
use proto::raw::WatchResponse;
use types::KeyRange;

use super::Hub;
use crate::change::History;
use crate::event::{Action, StreamId};
use crate::response;

/// The users' read permissions at one time.
pub trait Permissions: Debug + Send + Sync {
    /// The error for a user that may not read all of `range`.
    fn denial(&self, user: &str, range: &KeyRange) -> Option<Error>;
}

impl<H: History> Hub<H> {
    /// Replaces the permissions, and cancels the watchers that they do not allow.
    pub(super) fn set_permissions(&mut self, permissions: Arc<dyn Permissions>) -> Vec<Action> {
        self.permissions = Some(permissions);
        let mut denied = Vec::new();
        for (stream, entry) in &self.streams {
            if self.denial(*stream, &KeyRange::All).is_some() {
                let check = |id: &u64| Some((*id, self.denial(*stream, &self.watchers[id].range)?));
                denied.extend(entry.watchers.values().filter_map(check));
            }
        }
        let mut actions = Vec::new();
        for (id, denial) in &denied {
            let watcher = &self.watchers[id];
            // A client may resume after the header's revision.
            let sent = if watcher.synced { self.revision } else { watcher.next.max(1) - 1 };
            let (stream, canceled) = (watcher.stream, response::canceled(sent, watcher.watch_id));
            let cancel_reason = denial.text().to_owned();
            self.remove(*id);
            self.send(stream, WatchResponse { cancel_reason, ..canceled }, &mut actions);
            self.respond_to_progress(stream, &mut actions);
        }
        actions
    }

    pub(super) fn denial(&self, stream: StreamId, range: &KeyRange) -> Option<Error> {
        self.permissions.as_ref()?.denial(self.streams.get(&stream)?.user.as_ref()?, range)
    }
}
