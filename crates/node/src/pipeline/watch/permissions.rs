//! The auth state as the watch hub's permissions. A stream has proved its user, so no token counts.

use std::fmt;
use std::sync::Arc;

use auth::Identity;
use proto::error::Error;
use types::KeyRange;
use watch::Permissions;

struct ReadPermissions(auth::View);

pub(super) fn of(auth: &auth::View) -> Arc<dyn Permissions> {
    Arc::new(ReadPermissions(auth.clone()))
}

impl Permissions for ReadPermissions {
    fn denial(&self, user: &str, range: &KeyRange) -> Option<Error> {
        let identity = match user {
            "" => Identity::default(),
            user => Identity { user: user.to_owned(), revision: self.0.revision() },
        };
        self.0.access(&identity).read(range).err().map(Error::from)
    }
}

impl fmt::Debug for ReadPermissions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "permissions at auth revision {}", self.0.revision())
    }
}
