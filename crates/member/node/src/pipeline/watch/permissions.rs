//! The auth state as the watch hub's permissions. A stream has proved its user, so no token counts.

use std::fmt;
use std::sync::Arc;

use auth::Identity;
use types::KeyRange;
use watch::{Denial, Permissions};

struct ReadPermissions(auth::View);

pub(super) fn of(auth: &auth::View) -> Arc<dyn Permissions> {
    Arc::new(ReadPermissions(auth.clone()))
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
