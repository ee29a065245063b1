//! Finds the lines of revisions in the audit file, its backups, and the files that logrotate or
//! an operator has made of it in the same directory.
//!
//! The first search in a file notes the revisions of each block, so later ones read only the blocks
//! that can match. A file is known by its first line, which rotation and compression keep.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use audit::{LINE_BYTES_MAX, Log, RevisionField};
use flate2::read::MultiGzDecoder;
use proto::oxetcd::v1::Author;
use serde_json::Value;
use telemetry::Rotation;

use crate::rotation::Backups;

const BLOCK_BYTES: u64 = 256 << 10;
/// The part of the first line that identifies a file. It starts with the time in microseconds,
/// and has the member's name.
const IDENTITY_BYTES: usize = 1024;

/// The audit files of one member.
pub struct AuditSearch {
    log: Arc<Log>,
    backups: Backups,
    index: HashMap<Vec<u8>, FileIndex>,
}

#[derive(Default)]
struct FileIndex {
    blocks: Vec<Block>,
    /// The file is a backup, and was read to its end.
    is_complete: bool,
}

/// A series of whole lines.
#[derive(Clone, Copy, Default)]
struct Block {
    start: u64,
    end: u64,
    /// The lowest and the highest revision. Lines are only roughly in order.
    revisions: Option<(i64, i64)>,
    has_start: bool,
}

enum Hit {
    Author(Author),
    Start(i64),
}

impl AuditSearch {
    /// Reads nothing yet.
    #[must_use]
    pub fn new(log: &Arc<Log>, path: &Path, rotation: Rotation) -> Self {
        Self { log: Arc::clone(log), backups: Backups::new(path, rotation), index: HashMap::new() }
    }

    /// The authors of those revisions that have a line.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn authors(&mut self, mut wanted: BTreeSet<i64>) -> io::Result<Vec<Author>> {
        // Opened before the listing, so that a rotation between the two hides no file.
        let current = Lines::open(&self.backups.log, Form::Current).transpose()?;
        let mut rotated = self.rotated_files()?;
        if let Some(current) = &current {
            // A copy, as `copytruncate` makes it, has the same first line.
            rotated.remove(&current.identity);
        }

        // Forgets the removed files.
        self.index.retain(|identity, _| {
            rotated.contains_key(identity)
                || current.as_ref().is_some_and(|it| it.identity == *identity)
        });

        // Search from the newest line back, because a restore can make the member use a revision
        // again.
        let backups = rotated.values().rev().filter_map(|path| Lines::open_rotated(path));
        let mut authors = Vec::new();
        for lines in current.map(Ok).into_iter().chain(backups) {
            let mut lines = lines?;
            let index = self.index.entry(lines.identity.clone()).or_default();
            for hit in index.search(&mut lines, &wanted)?.into_iter().rev() {
                match hit {
                    Hit::Author(author) => {
                        if wanted.remove(&author.revision) {
                            authors.push(author);
                        }
                    }
                    // Earlier lines with higher revisions were undone by a restore.
                    Hit::Start(revision) => wanted.retain(|it| *it <= revision),
                }
            }

            // Stop once the wanted revisions are all above this file's. The current file does not
            // count: lines are only roughly in order, and its few lines may all be late ones.
            let highest = match index.blocks.iter().filter_map(|it| Some(it.revisions?.1)).max() {
                Some(highest) if index.is_complete => highest,
                _ => i64::MAX,
            };
            if wanted.first().is_none_or(|lowest| *lowest > highest) {
                break;
            }
        }
        Ok(authors)
    }

    /// The earlier files by their first lines, and so oldest first.
    fn rotated_files(&self) -> io::Result<BTreeMap<Vec<u8>, PathBuf>> {
        let log = &self.backups.log;
        let stem = log.file_stem().unwrap_or_default().as_encoded_bytes();
        let mut names = BTreeSet::new();
        for entry in std::fs::read_dir(log.parent().unwrap_or(log))? {
            let name = entry?.file_name();
            if name.as_encoded_bytes().starts_with(stem) && Some(&*name) != log.file_name() {
                names.insert(name);
            }
        }

        let mut files = BTreeMap::new();
        // In this order a file comes before its compressed copy, which may be unfinished.
        for name in names {
            let is_backup = name.to_str().is_some_and(|name| self.backups.has_name(name));
            let path = log.with_file_name(name);
            match Lines::open_rotated(&path) {
                // Other members and programs may log to the same directory.
                Some(Ok(lines)) if is_backup || self.log.is_own_line(&lines.identity) => {
                    files.entry(lines.identity).or_insert(path);
                }
                Some(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                Some(Err(error)) if is_backup => return Err(error),
                Some(Err(error)) => {
                    tracing::warn!(path = %path.display(), %error, "failed to search an audit file");
                }
                Some(Ok(_)) | None => {}
            }
        }
        Ok(files)
    }
}

impl FileIndex {
    /// Returns the hits in the file's order, and indexes the lines that are new.
    fn search(&mut self, lines: &mut Lines, wanted: &BTreeSet<i64>) -> io::Result<Vec<Hit>> {
        let mut hits = Vec::new();
        // The last block may have grown.
        let mut tail = None;
        if !self.is_complete {
            tail = Some(self.blocks.pop().unwrap_or_default().start);
        }

        for block in &self.blocks {
            let is_wanted = |(low, high): (i64, i64)| wanted.range(low..=high).next().is_some();
            if block.has_start || block.revisions.is_some_and(is_wanted) {
                lines.scan(block.start, wanted, &mut hits)?;
            }
        }

        if let Some(mut start) = tail {
            loop {
                let block = lines.scan(start, wanted, &mut hits)?;
                self.blocks.push(block);
                if block.end - start < BLOCK_BYTES {
                    break;
                }
                start = block.end;
            }
            self.is_complete = lines.form != Form::Current;
        }
        Ok(hits)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Current,
    Backup,
    Gzip,
}

/// An open file, which is read forwards.
struct Lines {
    file: File,
    form: Form,
    reader: Box<dyn BufRead>,
    /// The reader's offset in the uncompressed text.
    offset: u64,
    identity: Vec<u8>,
}

impl Lines {
    /// `None` for a missing file, a pipe or a device.
    fn open(path: &Path, form: Form) -> Option<io::Result<Self>> {
        if !path.is_file() {
            return None;
        }

        let open = || -> io::Result<Self> {
            let file = File::open(path)?;
            let mut identity = Vec::new();
            reader(&file, form, 0)?.take(IDENTITY_BYTES as u64).read_until(b'\n', &mut identity)?;
            Ok(Self { reader: reader(&file, form, 0)?, file, form, offset: 0, identity })
        };
        match open() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened),
        }
    }

    /// Opens an earlier file, which may have been compressed since it was listed.
    fn open_rotated(path: &Path) -> Option<io::Result<Self>> {
        if path.extension().is_some_and(|it| it == "gz") {
            return Self::open(path, Form::Gzip);
        }
        let mut compressed = path.as_os_str().to_owned();
        compressed.push(".gz");
        Self::open(path, Form::Backup).or_else(|| Self::open(compressed.as_ref(), Form::Gzip))
    }

    /// Reads the block at `start`.
    fn scan(
        &mut self,
        start: u64,
        wanted: &BTreeSet<i64>,
        hits: &mut Vec<Hit>,
    ) -> io::Result<Block> {
        if self.form == Form::Gzip {
            // A compressed file cannot seek, so the lines before the block are skipped.
            let gap = start.saturating_sub(self.offset);
            io::copy(&mut self.reader.by_ref().take(gap), &mut io::sink())?;
        } else if start != self.offset {
            self.reader = reader(&self.file, self.form, start)?;
        }

        let mut block = Block { start, end: start, ..Block::default() };
        let mut line = Vec::new();
        while block.end - start < BLOCK_BYTES {
            line.clear();
            self.reader.by_ref().take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line)?;
            // The end of the file, or a line that is still being written.
            if !line.ends_with(b"\n") && line.len() < LINE_BYTES_MAX {
                break;
            }
            block.end += line.len() as u64;
            match RevisionField::of(&line) {
                Some(RevisionField::Revision(revision)) => {
                    let (low, high) = block.revisions.unwrap_or((revision, revision));
                    block.revisions = Some((low.min(revision), high.max(revision)));
                    if wanted.contains(&revision) {
                        hits.extend(author(revision, &line).map(Hit::Author));
                    }
                }
                Some(RevisionField::Start(revision)) => {
                    block.has_start = true;
                    hits.push(Hit::Start(revision));
                }
                None => {}
            }
        }

        self.offset = block.end;
        Ok(block)
    }
}

fn reader(file: &File, form: Form, offset: u64) -> io::Result<Box<dyn BufRead>> {
    let mut file = file.try_clone()?;
    file.seek(SeekFrom::Start(offset))?;
    Ok(match form {
        Form::Gzip => Box::new(BufReader::new(MultiGzDecoder::new(file))),
        Form::Current | Form::Backup => Box::new(BufReader::with_capacity(LINE_BYTES_MAX, file)),
    })
}

/// `None` for a line that a crash has cut.
fn author(revision: i64, line: &[u8]) -> Option<Author> {
    let line: Value = serde_json::from_slice(line).ok()?;
    let text = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
    Some(Author {
        revision,
        time: text("time"),
        method: text("method"),
        user: text("user"),
        certificate: text("certificate"),
        address: text("address"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_keeps_any_number_of_files_until_they_are_removed() {
        const FILES: usize = 1100;
        let folder = harness::Folder::new("audit-search").unwrap();
        let backup = |number: usize| {
            folder.path().join(format!("audit-{}-01-01T00-00-00.000.log", 2000 + number))
        };
        for number in 0..FILES {
            std::fs::write(backup(number), format!("line {number}\n")).unwrap();
        }
        let log = Log::new(Arc::new(env::RealClock::new()), "m1", &[]);
        let path = folder.path().join("audit.log");
        let rotation = Rotation {
            bytes_max: 100 << 20,
            age_max: None,
            backups_max: None,
            local_time: false,
            compress: false,
        };
        let mut search = AuditSearch::new(&log, &path, rotation);

        // No file has this revision, so all are read.
        search.authors(BTreeSet::from([7])).unwrap();
        assert_eq!(search.index.len(), FILES);

        std::fs::remove_file(backup(0)).unwrap();
        search.authors(BTreeSet::new()).unwrap();
        assert_eq!(search.index.len(), FILES - 1);
    }
}
