//! The auth state as the watch hub's permissions. A stream has proved its user, so no token counts.

use std::fmt;
use std::sync::Arc;

use auth::Identity;
use types::KeyRange;
use watch::{Denial, Permissions};

struct ReadPermissions(auth::View);

/// The permissions at the moment of a jump over several auth states, as in a received database.
/// A new password there cannot be told from a user that was deleted and added again.
struct AfterJump {
    before: auth::View,
    after: ReadPermissions,
}

pub(super) fn of(auth: &auth::View) -> Arc<dyn Permissions> {
    Arc::new(ReadPermissions(auth.clone()))
}

/// As [`of`], but also ends the watchers of each user whose password differs from `before`.
pub(super) fn after_jump(before: auth::View, after: &auth::View) -> Arc<dyn Permissions> {
    Arc::new(AfterJump { before, after: ReadPermissions(after.clone()) })
}

impl Permissions for AfterJump {
    fn denial(&self, user: &str, range: &KeyRange) -> Option<Denial> {
        let after = &self.after.0;
        match self.before.password_hash(user).zip(after.password_hash(user)) {
            Some((old, new)) if old != new && after.is_enabled() => Some(Denial::OutdatedLogin),
            _ => self.after.denial(user, range),
        }
    }
}

impl fmt::Debug for AfterJump {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}, after a jump from {}", self.after, self.before.revision())
    }
}

impl Permissions for ReadPermissions {
    fn denial(&self, user: &str, range: &KeyRange) -> Option<Denial> {
        if user.is_empty() {
            return self.0.is_enabled().then_some(Denial::Anonymous);
        }
        let identity = Identity { user: user.to_owned(), revision: self.0.revision() };
        if self.0.access(&identity).read(range).is_ok() {
            return None;
        }
        let exists = self.0.password_hash(user).is_some();
        Some(if exists { Denial::NotGranted } else { Denial::UnknownUser })
    }
}

impl fmt::Debug for ReadPermissions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "permissions at auth revision {}", self.0.revision())
    }
}
