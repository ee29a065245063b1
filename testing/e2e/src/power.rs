//! Power cuts for a journaled file system on a loop device. Needs root.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use harness::Tool;
use rustix::fs::{major, minor};

use crate::SmallDisk;

/// A file system that can be shut down without a flush.
#[derive(Clone, Copy, Debug)]
pub enum FileSystem {
    /// ext4, with a journal.
    Ext4,
    /// XFS.
    Xfs,
}

impl FileSystem {
    /// Mounts a new, sparse image at `dir`.
    pub fn mount(self, dir: &Path, megabytes: u32) -> SmallDisk {
        let image = SmallDisk::image_of(dir);
        File::create(&image).unwrap().set_len(u64::from(megabytes) << 20).unwrap();
        let mut mkfs = match self {
            Self::Ext4 => Command::new("mkfs.ext4"),
            Self::Xfs => xfs_io().sibling("mkfs.xfs").command(None),
        };
        assert!(mkfs.arg("-q").arg(&image).status().unwrap().success(), "{mkfs:?}");
        SmallDisk::mount_image(dir)
    }
}

fn xfs_io() -> Tool {
    Tool::find("xfs_io", "xfsprogs").unwrap()
}

/// An `xfs_io` that waits for its command, so that a cut takes no process start.
pub struct PowerSwitch(Child);

impl PowerSwitch {
    /// # Panics
    /// Unless the mount point is on the disk's own loop device.
    pub fn new(disk: &SmallDisk) -> Self {
        let device = fs::metadata(disk.outside_path()).unwrap().dev();
        let backing =
            format!("/sys/dev/block/{}:{}/loop/backing_file", major(device), minor(device));
        let backing = fs::read_to_string(backing).expect("the mount point is on a loop device");
        assert_eq!(Path::new(backing.trim_end()), disk.image().canonicalize().unwrap());
        let mut command = xfs_io().command(None);
        command.arg("-x").arg(disk.outside_path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        Self(command.spawn().unwrap())
    }

    /// Shuts the file system down. Its unsynced data and journal are lost.
    pub fn cut(mut self, disk: &SmallDisk) {
        self.0.stdin.take().unwrap().write_all(b"shutdown\n").unwrap();
        assert!(self.0.wait_with_output().unwrap().status.success());
        let created = File::create(disk.outside_path().join("after-the-cut"));
        assert!(created.is_err(), "the file system was not shut down");
    }
}
