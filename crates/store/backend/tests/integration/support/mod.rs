//! Helpers shared by this crate's tests: disks, a model of a file's contents, and Go etcd's files.

pub mod database;
pub mod golden;
pub mod state;

use std::path::Path;

use simenv::SimDisk;

/// The path of the database file.
pub const PATH: &str = "/data/member/snap/db";

/// A disk with only the database's directory.
pub fn disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.put_dir(Path::new("/data/member/snap"));
    disk
}

/// A disk with a database file of the given content.
pub fn disk_with(content: &[u8]) -> SimDisk {
    let disk = SimDisk::new();
    disk.put_file(Path::new(PATH), content);
    disk
}
