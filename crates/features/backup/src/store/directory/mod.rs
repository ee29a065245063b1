//! A store in a directory, which may be on a network file system.
//!
//! It needs only sequential writes, `rename` and `unlink`: no `chmod`, link or lock, and a sync only
//! where the file system has one. Every operation runs on a blocking thread, since a mount can hang.

mod listing;
mod replacement;

use std::fs::{self, DirBuilder, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use env::{Disk as _, RealDisk};
use futures_util::{StreamExt as _, stream};
use rustix::io::Errno;
use types::locked;

use self::listing::Reader;
use super::Query;
use super::backend::{Backend, Body, Call, Listing, Pages, Parts};
use super::retry::{COMPLETE_TIMEOUT, Kind, TIMEOUT};
use crate::layout::Object;

/// The temporary file of an upload that has not grown for this long belongs to a killed process.
const ABANDONED_AFTER: Duration = Duration::from_hours(1);
/// The size of one read, which must finish within [`TIMEOUT`] also on a slow mount.
const CHUNK_BYTES: u64 = 128 << 10;
/// What a network file system returns while its server is away, or after a file was replaced.
const TRANSIENT: [Errno; 8] = [
    Errno::STALE,
    Errno::IO,
    Errno::TIMEDOUT,
    Errno::AGAIN,
    Errno::BUSY,
    Errno::NOTCONN,
    Errno::HOSTDOWN,
    Errno::HOSTUNREACH,
];

const NOT_MOUNTED: &str = "does not exist; is it mounted?";

/// The store at this path.
pub struct Directory(pub PathBuf);

fn blocking<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Call<'static, T> {
    let run = move || {
        work(&path).map_err(|error| {
            let kind = match Errno::from_io_error(&error) {
                Some(Errno::NOENT) => Kind::Missing,
                Some(errno) if TRANSIENT.contains(&errno) => Kind::Transient,
                _ => Kind::Refused,
            };
            kind.error(format!("{}: {error}", path.display()))
        })
    };
    Box::pin(async {
        tokio::task::spawn_blocking(run).await.map_err(|it| Kind::Refused.error(it.to_string()))?
    })
}

/// Another member may remove a file at any time.
fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl Backend for Directory {
    fn get<'a>(&'a self, path: &'a str, offset: u64) -> Call<'a, Body> {
        blocking(self.0.join(path), move |path| {
            let mut file = replacement::open(path)?;
            let path = path.to_owned();
            let metadata = file.metadata()?;
            if metadata.is_dir() {
                return Err(Errno::NOENT.into());
            }

            let version = format!("{:?}", metadata.modified().ok());
            let size = metadata.len();
            file.seek(SeekFrom::Start(offset))?;

            let chunks = stream::try_unfold(file, move |file| {
                blocking(path.clone(), move |_| {
                    let mut chunk = Vec::with_capacity(size.min(CHUNK_BYTES) as usize);
                    let len = (&file).take(CHUNK_BYTES).read_to_end(&mut chunk)?;
                    Ok((len > 0).then(|| (chunk.into(), file)))
                })
            });
            Ok(Body { offset, version, size, chunks: chunks.boxed() })
        })
    }

    fn create<'a>(&'a self, path: &str) -> Box<dyn Parts + 'a> {
        // Random, since `O_EXCL` is not atomic on every network file system.
        let temporary = self.0.join(format!("{path}#{}", RandomState::new().hash_one(())));
        let is_full = path.contains("/full/");
        Box::new(Arc::new(Staged {
            root: self.0.clone(),
            path: self.0.join(path),
            temporary,
            is_full,
            file: Mutex::default(),
        }))
    }

    fn list<'a>(&'a self, query: &'a Query, of: Listing) -> Box<dyn Pages + 'a> {
        Box::new(Reader::new(&self.0, query, of))
    }

    /// Some mounts fetch all names before they return the first.
    fn page_timeout(&self, of: Listing) -> Duration {
        if of == Listing::Objects { COMPLETE_TIMEOUT } else { TIMEOUT }
    }

    /// Each file gets its own timeout.
    fn delete_objects_max(&self) -> usize {
        1
    }

    fn delete<'a>(&'a self, paths: &'a [String]) -> Call<'a, ()> {
        Box::pin(async move {
            for path in paths {
                blocking(self.0.join(path), |path| if_present(fs::remove_file(path))).await?;
            }
            Ok(())
        })
    }

    fn check_exists(&self) -> Call<'_, ()> {
        blocking(self.0.clone(), |root| match if_present(fs::read_dir(root))? {
            Some(_) => Ok(()),
            None => Err(io::Error::other(format!("the directory {NOT_MOUNTED}"))),
        })
    }
}

/// An object that is written under a temporary name.
struct Staged {
    /// The store's directory.
    root: PathBuf,
    path: PathBuf,
    temporary: PathBuf,
    is_full: bool,
    file: Mutex<Option<File>>,
}

impl Staged {
    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        match &mut *locked(&self.file) {
            Some(file) => file.write_all(bytes),
            none => none.insert(self.create()?).write_all(bytes),
        }
    }

    fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    fn create(&self) -> io::Result<File> {
        let missing: Vec<_> = self.dir().ancestors().take_while(|dir| !dir.exists()).collect();
        let created = DirBuilder::new().recursive(true).mode(0o700).create(self.dir());
        created.map_err(|error| match self.root.try_exists() {
            Ok(false) => {
                io::Error::other(format!("{error}: {} {NOT_MOUNTED}", self.root.display()))
            }
            _ => error,
        })?;

        // A new directory is durable only once its parent is synced.
        let mut changed = missing.into_iter().filter_map(Path::parent);
        changed.try_for_each(|dir| RealDisk.sync_dir_if_permitted(dir))?;

        let file =
            File::options().write(true).create_new(true).mode(0o600).open(&self.temporary)?;
        if self.is_full {
            // The upload does not depend on this cleanup.
            let _ = remove_abandoned(self.dir(), &file);
        }
        Ok(file)
    }

    fn publish(&self) -> io::Result<()> {
        let file = locked(&self.file).take().ok_or(ErrorKind::NotFound)?;
        match file.sync_all() {
            Err(error)
                if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {}
            synced => synced?,
        }
        // Some file systems upload a file when it is closed, and only then report an error.
        nix::unistd::close(file)?;
        replacement::put_in_place(&self.temporary, &self.path)?;
        RealDisk.sync_dir_if_permitted(self.dir())
    }

    /// A failed write or sync leaves the file's content unknown, so it is never repeated.
    fn run(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> io::Result<()> + Send + 'static,
    ) -> Call<'static, ()> {
        let staged = Arc::clone(self);
        blocking(self.path.clone(), move |_| work(&staged).map_err(io::Error::other))
    }
}

impl Parts for Arc<Staged> {
    fn put(&self, content: Bytes) -> Call<'_, ()> {
        self.run(move |staged| staged.write(&content).and_then(|()| staged.publish()))
    }

    fn append(&self, part: Bytes) -> Call<'_, ()> {
        self.run(move |staged| staged.write(&part))
    }

    fn complete(&self) -> Call<'_, ()> {
        self.run(Staged::publish)
    }

    fn are_cached(&self) -> bool {
        true
    }

    fn abort(&self) -> Call<'_, ()> {
        self.run(|staged| {
            // Closes the file, if `publish` has not done so.
            drop(locked(&staged.file).take());
            fs::remove_file(&staged.temporary)
        })
    }
}

/// Removes what killed uploads of full snapshots left. A `new` file gives the file server's time.
fn remove_abandoned(dir: &Path, new: &File) -> io::Result<()> {
    let now = new.metadata()?.modified()?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let is_old = |age: Duration| age > ABANDONED_AFTER;
        let name = entry.file_name();
        let Some((name, _)) = name.to_str().and_then(|name| name.split_once('#')) else { continue };
        let is_upload = Object::parse(&format!("full/{name}")).is_some();
        if is_upload && now.duration_since(entry.metadata()?.modified()?).is_ok_and(is_old) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
