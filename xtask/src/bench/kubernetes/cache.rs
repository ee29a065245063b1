//! Controls and measures how much of a member's files is in the OS cache.

use std::fs::File;
use std::io::{self, BufReader, ErrorKind};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

/// The size of the reads that warm the cache.
const READ_BYTES: usize = 1 << 20;

/// The state of the OS cache at the start of a row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cache {
    /// Every file was just read. The OS decides how much of it to keep.
    Warm,
    /// Every file was synced and dropped. Pages that a running server has mapped stay.
    Evicted,
}

impl Cache {
    pub const ALL: [Self; 2] = [Self::Warm, Self::Evicted];

    pub fn name(self) -> &'static str {
        ["warm", "evicted"][self as usize]
    }

    /// Brings the files under `path` into this state.
    pub fn prepare(self, path: &Path) -> Result<()> {
        each_file(path, &mut |file| {
            file.sync_data()?;
            match self {
                Self::Warm => {
                    io::copy(&mut BufReader::with_capacity(READ_BYTES, file), &mut io::sink())?;
                }
                Self::Evicted => env::os::forget_cached(&file, 0, None)?,
            }
            Ok(())
        })
    }
}

/// Opens each file under `path`, and skips those that a running server removes meanwhile.
pub fn each_file(path: &Path, visit: &mut dyn FnMut(File) -> io::Result<()>) -> Result<()> {
    let describe = || format!("read {}", path.display());
    if path.is_dir() {
        let mut entries = std::fs::read_dir(path).with_context(describe)?;
        return entries.try_for_each(|entry| each_file(&entry?.path(), visit));
    }
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        file => file.and_then(visit).with_context(describe),
    }
}

/// The percentage of `file` that is cached; `None` without util-linux's `fincore`.
pub fn cached_percent(file: &Path) -> Option<f64> {
    let flags = ["--bytes", "--noheadings", "--output=RES,SIZE"];
    let output = Command::new("fincore").args(flags).arg(file).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let (cached, size) = text.trim().split_once(' ')?;
    Some(100.0 * cached.parse::<f64>().ok()? / size.trim().parse::<f64>().ok()?)
}
