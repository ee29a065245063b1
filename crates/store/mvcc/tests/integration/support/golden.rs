//! Access to Go etcd's files in `testdata/golden`. The README there describes each archive.

use harness::{Folder, golden};

/// An archive unpacked without its WAL files. The folder is removed on drop.
pub struct Archive {
    folder: Folder,
}

impl Archive {
    pub fn open(name: &str) -> Self {
        let arguments = ["--exclude=*.wal", "--exclude=*.tmp", "--strip-components=1"];
        Self { folder: golden::unpack(name, &arguments) }
    }

    /// Reads a file by its path below the archive's top folder.
    pub fn file(&self, path: &str) -> Vec<u8> {
        std::fs::read(self.folder.path().join(path))
            .unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    /// The names in a folder.
    pub fn names(&self, folder: &str) -> Vec<String> {
        let entries = std::fs::read_dir(self.folder.path().join(folder)).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    /// A JSON file.
    pub fn json(&self, path: &str) -> serde_json::Value {
        serde_json::from_slice(&self.file(path)).expect("golden JSON")
    }
}
