//! Replacements on file systems that refuse them in different ways.

use std::cell::Cell;
use std::io::ErrorKind;

use super::*;

struct Share {
    dir: tempfile::TempDir,
    head: PathBuf,
}

impl Share {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let head = dir.path().join("head");
        fs::write(&head, "old").unwrap();
        Self { dir, head }
    }

    fn upload(&self, is_on_smb: fn(&Path) -> bool, rename: Rename) -> io::Result<()> {
        let new = self.dir.path().join("head#1");
        fs::write(&new, "new").unwrap();
        replace(&new, &self.head, is_on_smb, rename)
    }

    #[track_caller]
    fn read(&self) -> String {
        io::read_to_string(open(&self.head).unwrap()).unwrap()
    }

    #[track_caller]
    fn assert_replaced(&self) {
        assert_eq!(fs::read_to_string(&self.head).unwrap(), "new");
        assert_eq!(fs::read_dir(self.dir.path()).unwrap().count(), 1);
    }
}

fn posix(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

fn sftp(from: &Path, to: &Path) -> io::Result<()> {
    if to.exists() { Err(Errno::EXIST.into()) } else { posix(from, to) }
}

/// Another client reads the head.
fn smb(from: &Path, to: &Path) -> io::Result<()> {
    if to.ends_with("head") && fs::remove_file(to).is_ok() {
        return Err(Errno::NOENT.into());
    }
    posix(from, to)
}

#[test]
fn name_never_disappears_where_a_rename_replaces_a_file() {
    let share = Share::new();
    let rename =
        |from: &Path, to: &Path| posix(from, to).inspect(|()| assert!(share.head.exists()));
    share.upload(is_on_smb, &rename).unwrap();
    share.assert_replaced();
}

#[test]
fn head_is_readable_at_every_step_and_after_any_two_failures() {
    type FileSystem = (fn(&Path) -> bool, Rename<'static>);
    let file_systems: [FileSystem; 2] = [(|_| true, &smb), (|_| false, &sftp)];
    for (is_on_smb, rename) in file_systems {
        for failing_steps in (0..16).map(|number| [number / 4, number % 4]) {
            let share = Share::new();
            for failing_step in failing_steps.into_iter().chain([usize::MAX]) {
                let step = Cell::new(0);
                let result = share.upload(is_on_smb, &|from, to| {
                    let fails = step.replace(step.get() + 1) == failing_step;
                    let result = if fails { Err(Errno::IO.into()) } else { rename(from, to) };
                    share.read();
                    result
                });
                assert_eq!(result.is_err(), step.get() > failing_step);
            }
            share.assert_replaced();
        }
    }
}

#[test]
fn head_that_another_member_has_moved_aside_is_kept() {
    for moved_after_renames in 1..=3 {
        let share = Share::new();
        fs::write(aside(&share.head), "older").unwrap();
        let renames = Cell::new(0);
        let _ = share.upload(|_| true, &|from, to| {
            share.read();
            let result = sftp(from, to);
            renames.set(renames.get() + 1);
            if renames.get() == moved_after_renames {
                let _ = posix(&share.head, &aside(&share.head));
            }
            result
        });
        share.read();
    }
}

#[test]
fn head_that_a_refused_rename_has_unlinked_is_put_back() {
    let share = Share::new();
    share.upload(|_| false, &smb).unwrap();
    share.assert_replaced();
}

#[test]
fn head_waits_aside_while_its_name_is_blocked() {
    let share = Share::new();
    let blocked = |from: &Path, to: &Path| {
        if to != share.head {
            return posix(from, to);
        }
        if_present(fs::remove_file(to))?;
        Err(Errno::NOENT.into())
    };
    share.upload(|_| false, &blocked).unwrap_err();
    assert_eq!(share.read(), "new");

    share.upload(|_| false, &smb).unwrap();
    share.assert_replaced();
}

#[test]
fn unreadable_head_aside_is_not_taken_for_a_missing_one() {
    let share = Share::new();
    fs::remove_file(&share.head).unwrap();
    assert_eq!(open(&share.head).unwrap_err().kind(), ErrorKind::NotFound);

    std::os::unix::fs::symlink("head#0", aside(&share.head)).unwrap();
    assert_ne!(open(&share.head).unwrap_err().kind(), ErrorKind::NotFound);
}
