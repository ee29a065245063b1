//! Renames a file over another, on file systems where that can fail or lose both.
//!
//! SFTP does not replace a file. An SMB server refuses to while another client reads it, and Linux
//! then unlinks the file and fails. There the old file first moves aside, to `<name>#0`.
//!
//! Invariants: where a rename replaces a file, the name never disappears; `<name>#0` is removed only
//! while `<name>` exists.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use super::if_present;

/// Lets tests play other file systems.
type Rename<'a> = &'a dyn Fn(&Path, &Path) -> io::Result<()>;

fn aside(path: &Path) -> PathBuf {
    path.with_file_name(format!("{}#0", path.file_name().unwrap_or_default().display()))
}

/// Opens a file, also while it is being replaced.
pub fn open(path: &Path) -> io::Result<File> {
    if let Some(file) = if_present(File::open(path))? {
        return Ok(file);
    }
    // The replacement may have finished meanwhile. If not, an unreadable file is not a missing one.
    File::open(aside(path)).or_else(|error| if_present(File::open(path))?.ok_or(error))
}

/// Gives the file `new` the name `path`, which may exist.
pub fn put_in_place(new: &Path, path: &Path) -> io::Result<()> {
    replace(new, path, is_on_smb, &|from, to| fs::rename(from, to))
}

fn replace(
    new: &Path,
    path: &Path,
    is_on_smb: fn(&Path) -> bool,
    rename: Rename,
) -> io::Result<()> {
    let existed = path.is_file();
    if existed && is_on_smb(new) {
        in_two_steps(new, path, rename)?;
    } else if let Err(error) = rename(new, path) {
        if is_refused_replacement(&error, path) {
            in_two_steps(new, path, rename)?;
        } else if existed && !path.exists() {
            after_unlink(new, path, rename)?;
        } else {
            return Err(error);
        }
    }

    // Another member may be between its two steps. After a failure, the next upload tries again.
    let aside = aside(path);
    if aside.exists() && path.is_file() {
        let _ = fs::remove_file(aside);
    }
    Ok(())
}

fn is_refused_replacement(error: &io::Error, target: &Path) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::EXIST | Errno::PERM)) && target.is_file()
}

fn in_two_steps(new: &Path, path: &Path, rename: Rename) -> io::Result<()> {
    let aside = aside(path);
    match rename(path, &aside) {
        Err(error) if is_refused_replacement(&error, &aside) && path.is_file() => {
            if_present(fs::remove_file(&aside))?;
            rename(path, &aside)?;
        }
        moved => moved?,
    }
    rename(new, path)
}

/// For an SMB share that is not recognized, as behind FUSE. The name is blocked until its reader
/// closes it. Meanwhile readers find the new file aside, but listings do not, so the upload fails.
fn after_unlink(new: &Path, path: &Path, rename: Rename) -> io::Result<()> {
    rename(new, path).inspect_err(|_| _ = rename(new, &aside(path)))
}

#[cfg(target_os = "linux")]
fn is_on_smb(path: &Path) -> bool {
    /// `CIFS_MAGIC_NUMBER` and `SMB2_MAGIC_NUMBER` of `statfs(2)`.
    const TYPES: [u32; 2] = [0xff53_4d42, 0xfe53_4d42];

    nix::sys::statfs::statfs(path).is_ok_and(|it| TYPES.contains(&(it.filesystem_type().0 as u32)))
}

#[cfg(not(target_os = "linux"))]
fn is_on_smb(_: &Path) -> bool {
    false
}

#[cfg(test)]
#[path = "replacement_test.rs"]
mod tests;
