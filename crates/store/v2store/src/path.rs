//! Paths in the store. A clean path starts with `/` and has no empty, `.` or `..` component.

use crate::error::{Code, Error};

/// The directory of the cluster's members and version.
pub const CLUSTER_PREFIX: &str = "/0";

/// The directory of the clients' keys.
pub const KEYS_PREFIX: &str = "/1";

/// The most components of a client's path. Go etcd cannot load a snapshot with more than 5000.
pub const DEPTH_MAX: usize = 1000;

/// The limit on a path's length times its depth. A snapshot repeats the full path of each ancestor.
const EXPANDED_BYTES_MAX: usize = 4 << 20;

/// Checks a client's path before it is proposed. Entries in the raft log are applied unchecked, as
/// on Go members.
///
/// # Errors
/// [`Code::InvalidField`] if the path is too deep, or too long for its depth.
pub fn check_path(path: &str) -> Result<(), Error> {
    let depth = components(path).count();
    let cause = if depth > DEPTH_MAX {
        format!("the key has more than {DEPTH_MAX} path components")
    } else if depth.saturating_mul(path.len()) > EXPANDED_BYTES_MAX {
        format!("the key's length times its depth exceeds {EXPANDED_BYTES_MAX}")
    } else {
        return Ok(());
    };
    Err(Error::new(Code::InvalidField, cause, 0))
}

pub(crate) fn components(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|name| !name.is_empty())
}

/// Each component of a clean path, with the path up to and including it.
pub(crate) fn steps(path: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut end = 0;
    components(path).map(move |name| {
        end += 1 + name.len();
        (name, &path[..end])
    })
}

/// Splits a clean path into its directory, which is empty for the root, and its last component.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or_default()
}

/// Whether listings leave out a node of this name.
pub(crate) fn is_hidden(name: &str) -> bool {
    name.starts_with('_')
}
