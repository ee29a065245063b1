//! The flags of `snapshot restore` for a continuous backup.

use cli::failure::Failure;
use cli::{Arguments, FlagSpec};
use offline::continuous::Restore;
use offline::error::Result;

use super::arguments::{self, IDENTITY_FILE, TIMELINE, TO_INDEX, TO_REVISION, TO_TIME};
use crate::flags::path_of;

/// The flags that only a restore from a URL has.
pub fn flags() -> Vec<FlagSpec> {
    cli::flags![TO_REVISION, TO_TIME, TO_INDEX, TIMELINE, IDENTITY_FILE]
}

/// Whether the command's argument is a URL. An existing file is not, whatever its name.
pub fn is_url(word: &[u8]) -> bool {
    word.windows(3).any(|part| part == b"://") && !path_of(word).exists()
}

/// Fails if one of [`flags`] is set, which a restore from a file would ignore.
pub fn refuse_flags(arguments: &Arguments) -> Result<()> {
    match flags().into_iter().find(|flag| arguments.changed(*flag)) {
        None => Ok(()),
        Some(FlagSpec { name, .. }) => Err(Failure::arguments(format!(
            "--{name} needs the URL of a continuous backup, such as file:///var/backups/etcd"
        ))),
    }
}

/// Reads the flags, and finds the timeline.
pub fn open(url: &[u8], arguments: &Arguments) -> Result<Restore> {
    let target = arguments::target(arguments)?;
    let source = arguments::source(url, arguments)?;
    let catalogs = arguments::catalogs(&source, arguments)?;
    Restore::new(source, catalogs, target)
}
