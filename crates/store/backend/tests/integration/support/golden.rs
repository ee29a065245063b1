//! Go etcd's files in `testdata/golden`, whose README describes each archive.

use harness::{Folder, golden};

/// The single-member archives. Each includes the `Maintenance.Hash` response for its database.
pub const SINGLE: [&str; 10] = [
    "single-sigterm",
    "single-sigkill",
    "single-sigkill-lagging",
    "single-sigterm-nosnap",
    "v3.6.14/single-sigterm",
    "v3.6.14/single-sigkill-lagging",
    "v3.7.1/single-sigterm",
    "v3.7.1/single-sigkill",
    "v3.7.1/single-sigkill-lagging",
    "v3.7.1/single-sigterm-nosnap",
];

/// Files unpacked from an archive into a temporary directory.
pub struct Archive {
    folder: Folder,
}

impl Archive {
    /// Unpacks the given files of an archive; their paths are relative to its folder.
    pub fn unpack(name: &str, files: &[&str]) -> Self {
        let short = name.rsplit('/').next().unwrap_or(name);
        let paths = Vec::from_iter(files.iter().map(|file| format!("{short}/{file}")));
        let mut arguments = vec!["--strip-components=1"];
        arguments.extend(paths.iter().map(String::as_str));
        Self { folder: golden::unpack(name, &arguments) }
    }

    /// One of the unpacked files.
    pub fn file(&self, file: &str) -> Vec<u8> {
        std::fs::read(self.folder.path().join(file)).expect("an unpacked file")
    }
}
