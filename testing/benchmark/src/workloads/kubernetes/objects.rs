//! The keys and values of the objects, and the revisions at which they were last written.

use std::fs::File;
use std::io::{BufWriter, Read, Write};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use env::{Rng, SeededRng};

pub const PREFIX: &str = "/registry/pods/";
pub const PREFIX_END: &str = "/registry/pods0";
const NAMESPACES: u64 = 5000;

/// A value starts with the nanoseconds from the start of the run until its write was due.
const STAMP_BYTES: usize = 8;
/// A record of the revisions file: an object's number and its revision, both little-endian.
const RECORD_BYTES: usize = 16;

/// The parameters that the runs on one store share.
#[derive(Args, Clone, Debug)]
#[group(id = "store")]
pub struct Options {
    /// Number of objects in the store.
    #[arg(long, default_value_t = 100_000)]
    objects: u64,
    /// Value size in bytes, at least 8. With a comma-separated list, objects take the sizes at random.
    #[arg(long, value_delimiter = ',', default_value = "2000")]
    val_size: Vec<usize>,
    /// File that passes the objects' revisions from one run to the next. Without it, the first
    /// update of each object fails its compare and is repeated.
    #[arg(long)]
    revisions: Option<PathBuf>,
}

/// The objects of a store, numbered from 0.
pub struct Objects {
    sizes: Vec<usize>,
    /// Random bytes, of which each value is a prefix.
    contents: Vec<u8>,
    /// The last known `mod_revision` of each object; 0 if it is unknown.
    revisions: Vec<i64>,
    /// Only appended to, so that a run writes little to the servers' disk. The last record wins.
    file: Option<BufWriter<File>>,
}

impl Objects {
    pub fn open(options: &Options) -> Result<Self> {
        let sizes = options.val_size.clone();
        ensure!(options.objects > 0, "--objects must be at least 1");
        ensure!(sizes.iter().all(|size| *size >= STAMP_BYTES), "--val-size must be at least 8");
        let mut contents = vec![0; sizes.iter().copied().max().context("--val-size is empty")?];
        SeededRng::new(0).fill(&mut contents);
        let revisions = vec![0; options.objects as usize];
        let mut objects = Self { sizes, contents, revisions, file: None };
        if let Some(path) = &options.revisions {
            let file = File::options().read(true).append(true).create(true).open(path);
            let loaded = file.and_then(|file| objects.load(file));
            loaded.with_context(|| format!("read {}", path.display()))?;
        }
        Ok(objects)
    }

    fn load(&mut self, mut file: File) -> std::io::Result<()> {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        for [object, revision] in bytes.as_chunks::<8>().0.as_chunks::<2>().0 {
            if let Some(known) = self.revisions.get_mut(u64::from_le_bytes(*object) as usize) {
                *known = i64::from_le_bytes(*revision);
            }
        }
        // A run that was killed may have left a partial record.
        file.set_len((bytes.len() - bytes.len() % RECORD_BYTES) as u64)?;
        self.file = Some(BufWriter::new(file));
        Ok(())
    }

    pub fn count(&self) -> u64 {
        self.revisions.len() as u64
    }

    /// The size of the largest value.
    pub fn value_bytes_max(&self) -> u64 {
        self.contents.len() as u64
    }

    /// The key of `object`. Keys are distinct, because the generator's first number is a
    /// permutation of its seed.
    pub fn key(object: u64) -> Bytes {
        let name = SeededRng::new(object).next_u64();
        format!("{PREFIX}ns-{:04}/pod-{name:016x}", name % NAMESPACES).into()
    }

    /// A value for `object`, for a write that is due at `due`.
    pub fn value(&self, object: u64, due: Duration) -> Bytes {
        let size = self.sizes[SeededRng::new(!object).below(self.sizes.len() as u64) as usize];
        let stamp = (due.as_nanos() as u64).to_be_bytes();
        [&stamp, &self.contents[STAMP_BYTES..size]].concat().into()
    }

    /// The time at which the write of `value` was due.
    pub fn due(value: &[u8]) -> Option<Duration> {
        Some(Duration::from_nanos(u64::from_be_bytes(*value.first_chunk()?)))
    }

    pub fn revision(&self, object: u64) -> i64 {
        self.revisions[object as usize]
    }

    pub fn set_revision(&mut self, object: u64, revision: i64) -> Result<()> {
        self.revisions[object as usize] = revision;
        let Some(file) = &mut self.file else { return Ok(()) };
        let record = [object.to_le_bytes(), revision.to_le_bytes()];
        file.write_all(record.as_flattened()).context("write the revisions file")
    }

    /// Syncs the revisions file, so that its writeback does not disturb a later run.
    pub fn close(self) -> Result<()> {
        let Some(file) = self.file else { return Ok(()) };
        file.into_inner()?.sync_data().context("sync the revisions file")
    }
}
