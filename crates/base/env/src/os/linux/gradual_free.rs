//! Frees a large, removed file in steps, unless another process may still read it.
//!
//! The file is watched for other `readers` from the time that it is large.
//!
//! Invariant: in any doubt the file is merely closed, and its last reader frees it at once.

use std::fs::File;
use std::io;
use std::sync::OnceLock;
use std::time::Instant;

use super::readers::{Watch, is_last_descriptor};

/// The size up to which a file is freed at once.
const AT_ONCE_BYTES_MAX: u64 = 128 << 20;
/// The bytes of a larger file that are freed in one step.
const STEP_BYTES: u64 = 8 << 20;

/// Frees a file when it is dropped, which must follow closing the file.
#[derive(Default)]
pub(crate) struct GradualFree {
    watch: OnceLock<Option<Watch>>,
    /// A second descriptor of a file that is no longer needed.
    doomed: OnceLock<File>,
}

impl GradualFree {
    /// Starts to notice other readers, if `len` is large.
    pub(crate) fn watch(&self, file: &File, len: u64) {
        if len > AT_ONCE_BYTES_MAX {
            self.watch.get_or_init(|| Watch::start(file));
        }
    }

    /// Declares that the content is no longer needed.
    pub(crate) fn arm(&self, file: &File) {
        if self.watch.get().is_some()
            && let Ok(file) = file.try_clone()
        {
            let _ = self.doomed.set(file);
        }
    }

    /// Ends the watch. Returns whether it is certain that the file was not opened meanwhile.
    fn unwatch(&mut self) -> bool {
        self.watch.take().flatten().is_some_and(Watch::finish)
    }
}

impl Drop for GradualFree {
    fn drop(&mut self) {
        let is_unopened = self.unwatch();
        let Some(file) = self.doomed.take() else { return };

        // The thread is needed even without the steps, because closing the file takes long too.
        let free = move || {
            if is_unopened {
                let _ = shrink_if_unused(&file);
            }
        };
        let _ = std::thread::Builder::new().name("free".into()).spawn(free);
    }
}

/// Truncates a file to nothing in steps, and leaves the device idle for half of the time.
fn shrink_if_unused(file: &File) -> io::Result<()> {
    if !is_last_descriptor(file) {
        return Ok(());
    }

    let mut len = file.metadata()?.len();
    while len > 0 {
        let start = Instant::now();
        len = len.saturating_sub(STEP_BYTES);
        file.set_len(len)?;
        // Otherwise the file system would free the blocks of many steps in one journal commit.
        file.sync_all()?;
        std::thread::sleep(start.elapsed());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use super::*;

    const LEN: u64 = AT_ONCE_BYTES_MAX + 1;

    fn large_file(name: &str) -> (PathBuf, File) {
        let path = std::env::temp_dir().join(format!("oxetcd-env-{}-{name}", std::process::id()));
        let file = File::create(&path).unwrap();
        file.set_len(LEN).unwrap();
        (path, file)
    }

    #[test]
    fn watch_notices_a_reader_but_not_the_removal() {
        for is_opened in [false, true] {
            let (path, file) = large_file("watched");
            let mut free = GradualFree::default();
            free.watch(&file, LEN);
            let _reader = is_opened.then(|| File::open(&path).unwrap());
            fs::remove_file(path).unwrap();
            assert_eq!(free.unwatch(), !is_opened);
        }
    }

    #[test]
    fn only_a_file_without_a_name_or_a_reader_is_shrunk() {
        let (path, file) = large_file("shrunk");
        let left = || shrink_if_unused(&file).and_then(|()| file.metadata()).unwrap().len();
        assert_eq!(left(), LEN);
        let reader = File::open(&path).unwrap();
        fs::remove_file(path).unwrap();
        assert_eq!(left(), LEN);
        drop(reader);
        // Another test's child process may have the descriptor until it executes its program.
        harness::poll::until("the file is empty", || left() == 0);
    }
}
