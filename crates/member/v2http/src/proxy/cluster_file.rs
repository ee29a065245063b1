//! The file `proxy/cluster`, in Go's format: `{"PeerURLs":["http://10.0.0.1:2380"]}`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Disk, OpenMode};
use go_format::go_error_text;
use serde::{Deserialize, Serialize};

/// The most bytes that are read: room for thousands of URLs.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Serialize, Deserialize)]
struct Contents {
    #[serde(rename = "PeerURLs")]
    peer_urls: Vec<String>,
}

/// The peer URLs that a proxy last saw, from which it finds the cluster after a restart.
#[derive(Clone)]
pub struct ClusterFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    path: PathBuf,
}

impl ClusterFile {
    /// The file under `data_dir`. It need not exist.
    pub fn new(disk: Arc<dyn Disk>, data_dir: &Path) -> Self {
        Self {
            disk,
            dir: data_dir::proxy_dir(data_dir),
            path: data_dir::proxy_cluster_file(data_dir),
        }
    }

    /// Creates `proxy/` if it is missing, which marks the data directory as a proxy's.
    ///
    /// # Errors
    /// If the directory cannot be created.
    pub fn create_dir(&self) -> Result<(), String> {
        let created = self.disk.create_dir_all(&self.dir).and_then(|()| {
            self.dir.parent().map_or(Ok(()), |parent| self.disk.sync_dir_if_permitted(parent))
        });
        created.map_err(|error| format!("mkdir {}: {}", self.dir.display(), go_error_text(&error)))
    }

    /// `<data-dir>/proxy/cluster`.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.path.clone()
    }

    /// The stored peer URLs, at least one; `None` if there is no file.
    ///
    /// # Errors
    /// If the file is unreadable or malformed.
    pub fn load(&self) -> Result<Option<Vec<String>>, String> {
        let path = self.path();
        let bytes = match self.read() {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                return Err(format!("read {}: {}", path.display(), go_error_text(&error)));
            }
        };

        let cause = match serde_json::from_slice::<Contents>(&bytes) {
            Ok(Contents { peer_urls }) if !peer_urls.is_empty() => return Ok(Some(peer_urls)),
            Ok(_) => "no peer URLs".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(format!(
            "invalid cluster file {}: {cause}; remove it to find the cluster from the flags",
            path.display()
        ))
    }

    fn read(&self) -> io::Result<Vec<u8>> {
        let file = self.disk.open(&self.path(), OpenMode::Read)?;
        let mut bytes = vec![0; file.len()?.min(FILE_BYTES_MAX) as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Replaces the file atomically and durably.
    pub(super) fn store(&self, peer_urls: Vec<String>) -> io::Result<()> {
        let temporary = self.path.with_added_extension("bak");
        let file = self.disk.open(&temporary, OpenMode::Truncate)?;
        file.write_at(&serde_json::to_vec(&Contents { peer_urls })?, 0)?;
        file.sync_all()?;
        self.disk.rename(&temporary, &self.path())?;
        self.disk.sync_dir(&self.dir)
    }
}
