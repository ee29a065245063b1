//! Temporary directories for tests, under the workspace's `target`.

use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

static NEXT: AtomicU32 = AtomicU32::new(0);

/// The workspace's root directory.
#[must_use]
pub fn workspace_folder() -> PathBuf {
    let crate_folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let workspace = crate_folder.ancestors().nth(2).expect("the crate is in testing/harness");
    workspace.to_owned()
}

/// The workspace's own `target`, regardless of cargo's target directory, so that all builds share
/// the tools installed there.
#[must_use]
pub fn target_folder() -> PathBuf {
    workspace_folder().join("target")
}

/// A temporary directory. It is removed on drop, unless the test is panicking.
#[derive(Debug)]
pub struct Folder {
    path: PathBuf,
}

impl Folder {
    /// Creates a directory whose name starts with `name`.
    ///
    /// # Errors
    /// If the directory cannot be created.
    pub fn new(name: &str) -> Result<Self> {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path =
            target_folder().join("tmp").join(format!("{name}-{}-{number}", std::process::id()));
        if path.exists() {
            remove(&path).context("remove a folder of an earlier process")?;
        }
        std::fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
        Ok(Self { path })
    }

    /// The directory's absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let _ = remove(&self.path);
        }
    }
}

/// Removes a directory tree, also if a test has taken away the owner's permissions in it.
fn remove(path: &Path) -> std::io::Result<()> {
    std::fs::remove_dir_all(path).or_else(|_| {
        Command::new("chmod").args(["-R", "u+rwX"]).arg(path).output()?;
        std::fs::remove_dir_all(path)
    })
}
