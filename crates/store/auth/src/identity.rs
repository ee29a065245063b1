//! The authenticated identity of a request.

use proto::etcdserverpb::RequestHeader;

use crate::ROOT;

/// The user that makes a request, and the auth revision at which the user was authenticated.
///
/// The default is anonymous: no user and revision 0.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Identity {
    /// The user's name; empty if anonymous.
    pub user: String,
    /// The auth revision; 0 if anonymous. A request applied at a later revision is rejected.
    pub revision: u64,
}

impl Identity {
    /// The root identity, which the server uses for its own proposals.
    #[must_use]
    pub fn root(revision: u64) -> Self {
        Self { user: ROOT.to_owned(), revision }
    }

    /// The identity in an entry's request header. Entries without a header predate authentication
    /// and are anonymous.
    #[must_use]
    pub fn of(header: Option<&RequestHeader>) -> Self {
        header.map_or_else(Self::default, |header| Self {
            user: header.username.clone(),
            revision: header.auth_revision,
        })
    }
}
