//! Writes files and folders that only their owner can read.

use std::fs::{self, DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use offline::access::Access;
use offline::error::{IoContext as _, Result, failure};

pub fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).context("read", path)
}

fn create_dir(dir: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).context("mkdir", dir)
}

/// Creates or replaces files in `dir`. All are written before the first is renamed, so a full disk
/// separates no certificate from its key. A replaced file keeps its owner and mode.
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

/// Replaces the text of a file by the result of `change`. The operator may have moved the file away.
pub fn edit(dir: &Path, name: &str, change: impl FnOnce(&str) -> String) -> Result<()> {
    if !dir.join(name).exists() {
        return Ok(());
    }
    let old = read(&dir.join(name))?;
    let new = change(&old);
    if new == old { Ok(()) } else { write(dir, &[(name.to_owned(), new)]) }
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
