//! Errors of auth requests and permission checks.

use proto::error::Error as EtcdError;

macro_rules! refusals {
    ($($(#[$doc:meta])* $variant:ident,)+) => {
        /// Why a request is rejected. `Display` prints the text that clients see.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
        pub enum Error {
            $($(#[$doc])* #[error("{}", EtcdError::$variant)] $variant,)+
        }

        impl From<Error> for EtcdError {
            fn from(error: Error) -> Self {
                match error {
                    $(Error::$variant => Self::$variant,)+
                }
            }
        }
    };
}

refusals! {
    /// Enabling authentication requires the user `root`.
    RootUserNotExist,
    /// Enabling authentication requires the user `root` to have the role `root`.
    RootRoleNotExist,
    /// The user already exists.
    UserAlreadyExist,
    /// A user name is required but empty.
    UserEmpty,
    /// There is no such user.
    UserNotFound,
    /// The role already exists.
    RoleAlreadyExist,
    /// There is no such role.
    RoleNotFound,
    /// A role name is required but empty.
    RoleEmpty,
    /// A grant without a permission.
    PermissionNotGiven,
    /// The user is unknown, the password is wrong, or the user has no password.
    AuthFailed,
    /// The user is a no-password user, or the supplied password or hash is unusable.
    NoPasswordUser,
    /// The user lacks the required permission.
    PermissionDenied,
    /// The user does not have the role.
    RoleNotGranted,
    /// The role does not have the permission.
    PermissionNotGranted,
    /// A name that is longer than [`NAME_BYTES_MAX`](crate::NAME_BYTES_MAX).
    RequestTooLarge,
    /// A login was attempted while authentication is off.
    AuthNotEnabled,
    /// The auth state changed after the caller was authenticated. Retry at the new revision.
    AuthOldRevision,
    /// The token is unknown, expired or malformed.
    InvalidAuthToken,
    /// The change would remove root access, or a permission's range is invalid.
    InvalidAuthMgmt,
}
