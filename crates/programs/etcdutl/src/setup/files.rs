//! Writes files and folders that only their owner can read.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use go_format::PemDefect;
use offline::access::Access;
use offline::error::{IoContext as _, Result, failure};

/// Reads a file as it is, to copy or compare it.
pub fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).context("read", path)
}

/// Reads a file that the operator may have edited.
pub fn read_text(path: &Path) -> Result<String> {
    fs::read(path).and_then(|bytes| display::decode_text(&bytes)).context("read", path)
}

/// Reads a PEM file with `parse`. If that returns `None`, the error says that the file `problem`.
pub fn read_pem<T>(path: &Path, problem: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<T> {
    let bytes = fs::read(path).context("read", path)?;
    let parsed = str::from_utf8(&bytes).ok().and_then(parse);
    parsed.ok_or_else(|| {
        failure(PemDefect::explain(&format!("{} {problem}", path.display()), &bytes))
    })
}

fn create_dir(dir: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).context("mkdir", dir)
}

/// Creates or replaces files in `dir`, each given as its name and its text. All are written before
/// the first is renamed, so a full disk separates no certificate from its key. A replaced file
/// keeps its owner and mode.
pub fn write(dir: &Path, files: &[(String, String)]) -> Result<()> {
    create_dir(dir)?;
    let staged = |name: &str| dir.join(format!(".{name}.tmp"));
    for (name, text) in files {
        let path = dir.join(name);
        // An interrupted command may have left it.
        let _ = fs::remove_file(staged(name));
        let created = File::options().write(true).create_new(true).mode(0o600).open(staged(name));
        let mut file = created.context("write", &path)?;
        if let Ok(old) = fs::metadata(&path) {
            Access::of(&old).apply(&file, &path)?;
        }
        file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).context("write", &path)?;
    }

    for (name, _) in files {
        fs::rename(staged(name), dir.join(name)).context("rename", &staged(name))?;
    }
    File::open(dir).and_then(|dir| dir.sync_all()).context("sync", dir)
}

/// The outcome of [`edit`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Edit {
    /// The file needs no change, or the operator has moved it away.
    Unneeded,
    Done,
    /// The file is unchanged, and the operator must edit it.
    Refused,
}

/// Replaces the text of a file by the result of `change`, which returns `None` to refuse.
/// A symbolic link stays, and its target is changed. UTF-16 is written back as UTF-8.
pub fn edit(path: &Path, change: impl FnOnce(&str) -> Option<String>) -> Result<Edit> {
    if !path.exists() {
        return Ok(Edit::Unneeded);
    }
    let path = fs::canonicalize(path).context("resolve", path)?;
    let bytes = fs::read(&path).context("read", &path)?;
    let Ok(old) = display::decode_text(&bytes) else {
        return Ok(Edit::Refused);
    };
    let Some(new) = change(&old) else {
        return Ok(Edit::Refused);
    };
    if new == old {
        return Ok(Edit::Unneeded);
    }

    let Some((dir, name)) = path.parent().zip(path.file_name().and_then(OsStr::to_str)) else {
        return Ok(Edit::Refused);
    };
    let mark = bytes.strip_suffix(old.as_bytes()).and_then(|mark| str::from_utf8(mark).ok());
    write(dir, &[(name.to_owned(), format!("{}{new}", mark.unwrap_or_default()))])?;
    Ok(Edit::Done)
}

/// Runs `fill` on a missing or empty directory, and removes the result if it fails.
pub fn fill_new(dir: &Path, fill: impl FnOnce() -> Result<()>) -> Result<()> {
    let existed = dir.exists();
    create_dir(dir)?;
    let _lock = lock(dir)?;
    if fs::read_dir(dir).context("open", dir)?.next().is_some() {
        return Err(failure(format!("{} is not empty; nothing was overwritten", dir.display())));
    }

    // The first error is the one to report.
    fill().inspect_err(|_| {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let _ = fs::remove_dir_all(entry.path()).or_else(|_| fs::remove_file(entry.path()));
        }
        if !existed {
            let _ = fs::remove_dir(dir);
        }
    })
}

/// Waits for other commands on `dir`, and excludes them until the result is dropped.
pub fn lock(dir: &Path) -> Result<File> {
    let file = File::open(dir).context("open", dir)?;
    file.lock().context("lock", dir)?;
    Ok(file)
}
