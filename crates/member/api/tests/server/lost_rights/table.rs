//! Every way to lose a right, and what each credential is then refused.

use proto::error::Error::{
    self, AuthFailed, AuthOldRevision, InvalidAuthToken, PermissionDenied, UserNotFound,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Credential {
    SimpleToken,
    Jwt,
    Certificate,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    AddUnrelatedRole,
    RevokePermission,
    MakeReadOnly,
    MakeWriteOnly,
    RevokeRole,
    DeleteRole,
    /// Another role gets the same name and the same permission.
    ReplaceRole,
    ChangePassword,
    RemovePassword,
    DeleteUser,
    /// Another user gets the same name and the same role.
    ReplaceUser,
    DisableAndEnableAuth,
    ExpireToken,
    RetireSigningKey,
}

/// What a user still has after a loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kept {
    Read,
    Write,
    RootRole,
    Password,
    SimpleToken,
}

pub const TABLE: [(Loss, &[Kept]); 14] = {
    use Kept::{Password, Read, RootRole, SimpleToken, Write};
    [
        (Loss::AddUnrelatedRole, &[Read, Write, RootRole, Password, SimpleToken]),
        (Loss::RevokePermission, &[RootRole, Password, SimpleToken]),
        (Loss::MakeReadOnly, &[Read, RootRole, Password, SimpleToken]),
        (Loss::MakeWriteOnly, &[Write, RootRole, Password, SimpleToken]),
        (Loss::RevokeRole, &[Password, SimpleToken]),
        (Loss::DeleteRole, &[RootRole, Password, SimpleToken]),
        (Loss::ReplaceRole, &[RootRole, Password, SimpleToken]),
        (Loss::ChangePassword, &[Read, Write, RootRole]),
        (Loss::RemovePassword, &[Read, Write, RootRole]),
        (Loss::DeleteUser, &[]),
        (Loss::ReplaceUser, &[Read, Write, RootRole]),
        (Loss::DisableAndEnableAuth, &[Read, Write, RootRole, Password]),
        (Loss::ExpireToken, &[Read, Write, RootRole, Password]),
        (Loss::RetireSigningKey, &[Read, Write, RootRole, Password, SimpleToken]),
    ]
};

/// What becomes of an open watcher.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Watcher {
    Continues,
    Pauses,
    IsCanceled,
}

/// A row of the table for one credential. Its methods return the expected error of a use.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub credential: Credential,
    pub loss: Loss,
    pub kept: &'static [Kept],
}

impl Case {
    /// Whether the loss is an entry in the raft log.
    pub fn is_replicated(self) -> bool {
        !matches!(self.loss, Loss::ExpireToken | Loss::RetireSigningKey)
    }

    fn without(self, needed: Kept, error: Error) -> Option<Error> {
        if self.kept.contains(&needed) { None } else { Some(error) }
    }

    /// Any call at all.
    fn any_call(self) -> Option<Error> {
        match self.credential {
            Credential::SimpleToken => self.without(Kept::SimpleToken, InvalidAuthToken),
            Credential::Jwt if !self.is_replicated() => Some(InvalidAuthToken),
            Credential::Jwt => self.without(Kept::Password, AuthOldRevision),
            Credential::Certificate => None,
        }
    }

    /// A call on keys. Any change of users or roles outdates a JWT.
    pub fn call(self, right: Kept) -> Option<Error> {
        self.any_call().or(match self.credential {
            Credential::Jwt => Some(AuthOldRevision),
            Credential::SimpleToken | Credential::Certificate => self.after_new_login(right),
        })
    }

    /// A script keeps its JWT while it changes users and roles.
    pub fn administration(self) -> Option<Error> {
        let error = if self.loss == Loss::DeleteUser { UserNotFound } else { PermissionDenied };
        self.any_call().or(self.without(Kept::RootRole, error))
    }

    /// Needs an existing user, but no permission.
    pub fn lease_grant(self) -> Option<Error> {
        if self.loss == Loss::DeleteUser { self.call(Kept::Write) } else { self.any_call() }
    }

    /// A monitor's certificate need not name a user.
    pub fn status(self) -> Option<Error> {
        if self.credential == Credential::Certificate { None } else { self.lease_grant() }
    }

    /// A stream outlives its token, but not its password.
    pub fn open_stream(self, right: Kept) -> Option<Error> {
        let of_login = match self.credential {
            Credential::SimpleToken => self.without(Kept::Password, InvalidAuthToken),
            Credential::Jwt => self.without(Kept::Password, AuthOldRevision),
            Credential::Certificate => None,
        };
        of_login.or(self.after_new_login(right))
    }

    pub fn watcher(self) -> Watcher {
        match self.loss {
            Loss::DeleteUser | Loss::ReplaceUser => Watcher::IsCanceled,
            _ if self.kept.contains(&Kept::Read) => Watcher::Continues,
            _ => Watcher::Pauses,
        }
    }

    /// A login with the old password.
    pub fn login(self) -> Option<Error> {
        self.without(Kept::Password, AuthFailed)
    }

    pub fn after_new_login(self, right: Kept) -> Option<Error> {
        self.without(right, PermissionDenied)
    }
}
