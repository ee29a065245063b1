//! Gives a rewritten file the owner, group and mode of the file that it replaces, so that the server
//! can still open it after another user has run a command.

use std::fs::{File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use crate::error::{IoContext as _, Result, failure};

/// The bits of a mode that let the owner read and write.
const OWNER_READ_WRITE: u32 = 0o600;
const GROUP_BITS: u32 = 0o070;

/// The ownership and mode of a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Access {
    user: u32,
    group: u32,
    mode: u32,
}

impl Access {
    /// The owner, group and permission bits in `metadata`.
    pub fn of(metadata: &Metadata) -> Self {
        Self { user: metadata.uid(), group: metadata.gid(), mode: metadata.mode() & 0o777 }
    }

    /// Applies the access to a new file, which is or will be at `path`.
    ///
    /// Only a privileged user can give a file away. For any other user, it is enough that the mode
    /// lets the former owner use the file through its group, as on a pod's volume with `fsGroup`.
    pub fn apply(self, file: &File, path: &Path) -> Result<()> {
        let Self { user, group, mode } = self;
        let keeps_group = is_permitted(fchown(file, None, Some(group))).context("chown", path)?;
        // Another group must not inherit the permissions.
        let mode = if keeps_group { mode } else { mode & !GROUP_BITS };
        file.set_permissions(Permissions::from_mode(mode)).context("chmod", path)?;
        if is_permitted(fchown(file, Some(user), None)).context("chown", path)? {
            return Ok(());
        }

        if !is_usable_without_ownership(mode) {
            return Err(failure(format!(
                "chown {}: operation not permitted; the file must belong to user {user} and group \
                 {group}, so run the command as that user or as root",
                path.display()
            )));
        }
        tracing::warn!(
            path = %path.display(),
            "former-owner" = user,
            group,
            "cannot keep the owner of the file; the former owner now needs the group to use it"
        );
        Ok(())
    }
}

/// Whether the group or all users may read and write as the owner may.
fn is_usable_without_ownership(mode: u32) -> bool {
    let needed = mode & OWNER_READ_WRITE;
    let granted_to_group_or_others = mode << 3 | mode << 6;
    needed & !granted_to_group_or_others == 0
}

/// Whether a change of ownership was allowed. A user namespace refuses an unmapped ID as invalid.
fn is_permitted(changed: io::Result<()>) -> io::Result<bool> {
    match changed {
        Ok(()) => Ok(true),
        Err(error) => match error.kind() {
            ErrorKind::PermissionDenied | ErrorKind::InvalidInput => Ok(false),
            _ => Err(error),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_owner_needs_its_permissions_from_the_group_or_from_all_users() {
        for mode in [0o660, 0o606, 0o760, 0o440] {
            assert!(is_usable_without_ownership(mode), "{mode:o}");
        }
        for mode in [0o600, 0o644, 0o622] {
            assert!(!is_usable_without_ownership(mode), "{mode:o}");
        }
    }
}
