//! A real file system of a few megabytes, visible to one server only.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// A file system in a private mount namespace. Removed on drop.
pub struct SmallDisk {
    /// Keeps the namespace alive; exits when its standard input is closed.
    holder: Child,
    dir: PathBuf,
}

impl SmallDisk {
    /// Mounts a tmpfs at `dir`. Needs root.
    pub fn mount(dir: &Path, megabytes: u32) -> Self {
        Self::mount_with("mount -t tmpfs -o size=$0m tmpfs \"$1\"", dir, megabytes)
    }

    /// Mounts an ext4 image at `dir`, with half of its blocks reserved for root.
    pub fn mount_ext4(dir: &Path, megabytes: u32) -> Self {
        let mount =
            "mkfs.ext4 -q -m 50 \"$1.img\" $0m >/dev/null && mount -o loop \"$1.img\" \"$1\"";
        Self::mount_with(mount, dir, megabytes)
    }

    /// Mounts the existing [image](Self::image_of) of `dir`.
    pub(crate) fn mount_image(dir: &Path) -> Self {
        Self::mount_with("mount -o loop \"$1.img\" \"$1\"", dir, 0)
    }

    /// The file that holds the file system of the mount point `dir`, unless that is a tmpfs.
    pub(crate) fn image_of(dir: &Path) -> PathBuf {
        format!("{}.img", dir.display()).into()
    }

    pub(crate) fn image(&self) -> PathBuf {
        Self::image_of(&self.dir)
    }

    /// Unmounts and mounts an image, which replays its journal.
    pub fn mount_again(&self) {
        // The kernel releases a loop device in the background, and other tests compete for them.
        for script in ["umount $0", "mount -o loop $0.img $0"] {
            harness::poll::until(script, || self.succeeds(script));
        }
    }

    fn mount_with(mount: &str, dir: &Path, megabytes: u32) -> Self {
        std::fs::create_dir_all(dir).unwrap();
        let script = format!("{mount} && echo mounted && exec cat");
        let mut holder = Command::new("unshare")
            .args(["--mount", "sh", "-c", &script, &megabytes.to_string()])
            .arg(dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("unshare of util-linux is there");
        let mut line = String::new();
        BufReader::new(holder.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "mounted\n", "a mount in a namespace of its own; this needs root");
        Self { holder, dir: dir.to_owned() }
    }

    fn inside(&self) -> String {
        format!("nsenter --mount=/proc/{}/ns/mnt", self.holder.id())
    }

    /// The path of the mount point for processes outside its namespace.
    pub fn outside_path(&self) -> PathBuf {
        format!("/proc/{}/root{}", self.holder.id(), self.dir.display()).into()
    }

    /// Writes a script that runs `program` in this disk's mount namespace.
    pub fn program(&self, program: &Path, script: &Path) -> PathBuf {
        let text = format!("#!/bin/sh\nexec {} {} \"$@\"\n", self.inside(), program.display());
        crate::script(script, &text)
    }

    /// Remounts the file system with another size.
    pub fn resize(&self, megabytes: u32) {
        self.run(&format!("mount -o remount,size={megabytes}m $0"));
    }

    /// Fills the file system as another program would, until `megabytes` are left for any user.
    pub fn leave(&self, megabytes: u32) {
        self.run(&format!(
            "fallocate -l $(($(stat -fc %a*%S $0) - ({megabytes} << 20))) $0/filler"
        ));
    }

    /// Removes what [`leave`](Self::leave) wrote.
    pub fn clear(&self) {
        self.run("rm $0/filler");
    }

    /// Remounts a tmpfs so that `count` inodes are free.
    pub fn leave_inodes(&self, count: u32) {
        self.run(&format!("mount -o remount,nr_inodes=$(($(stat -fc %c-%d $0) + {count})) $0"));
    }

    /// Runs a script in the namespace, with the mount point as `$0`.
    fn run(&self, script: &str) {
        assert!(self.succeeds(script), "{script} on {}", self.dir.display());
    }

    fn succeeds(&self, script: &str) -> bool {
        let command = format!("{} sh -c '{script}' {}", self.inside(), self.dir.display());
        Command::new("sh").args(["-c", &command]).status().unwrap().success()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(self.holder.stdin.take());
        let _ = self.holder.wait();
    }
}
