//! Tests of rotation and cleanup on real files.

use std::fs::Permissions;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use harness::Folder;

use super::*;

const KEEP_ALL: Rotation = Rotation {
    bytes_max: 10,
    age_max: None,
    backups_max: None,
    local_time: false,
    compress: false,
};

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names: Vec<_> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// The contents of the backups from oldest to newest, then of the log file.
fn contents(folder: &Path) -> Vec<String> {
    names(folder).iter().map(|name| fs::read_to_string(folder.join(name)).unwrap()).collect()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().mode() & 0o777
}

#[test]
fn whole_lines_are_rotated_in_order_across_restarts() {
    let folder = Folder::new("rotation").unwrap();
    let logs = folder.path().join("new");
    let path = logs.join("etcd.log");
    RotatingFile::open(&path, KEEP_ALL).unwrap().write_all(b"aaaa\n").unwrap();
    assert_eq!(mode(&path), 0o600);
    fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
    let mut file = RotatingFile::open(&path, KEEP_ALL).unwrap();
    for line in ["bbbb\n", "c\n", "larger than a file\n", "d\n"] {
        file.write_all(line.as_bytes()).unwrap();
    }
    assert_eq!(contents(&logs), ["aaaa\nbbbb\n", "c\n", "larger than a file\n", "d\n"]);
    let shape = names(&logs)[0].replace(|c: char| c.is_ascii_digit(), "0");
    assert_eq!(shape, "etcd-0000-00-00T00-00-00.000.log");
    assert_eq!(mode(&path), 0o640);
}

#[test]
fn a_failed_rotation_loses_no_line_and_is_retried() {
    let folder = Folder::new("rotation-fails").unwrap();
    let logs = folder.path().join("logs");
    let moved = folder.path().join("moved");
    let mut file = RotatingFile::open(&logs.join("etcd.log"), KEEP_ALL).unwrap();
    file.write_all(b"12345678\n").unwrap();
    fs::rename(&logs, &moved).unwrap();
    fs::write(&logs, "not a directory").unwrap();
    file.write_all(b"kept\n").unwrap();
    fs::remove_file(&logs).unwrap();
    file.write_all(b"new\n").unwrap();
    assert_eq!(contents(&moved), ["12345678\nkept\n"]);
    assert_eq!(contents(&logs), ["new\n"]);
}

#[test]
fn cleanup_applies_the_limits_to_backups_only() {
    let folder = Folder::new("rotation-cleanup").unwrap();
    let at = |name: &str| folder.path().join(name);
    let clean_up = |settings| Backups::new(&at("e.log"), settings).clean_up();
    let others = [
        "e-2001-01-01T00-00-00.000.log.bak",
        "e-2001-1-1T00-00-00.000.log",
        "e-2001-13-01T00-00-00.000.log",
        "e-peer-2001-01-01T00-00-00.000.log",
        "e.log",
    ];
    let interrupted = "e-2003-01-01T00-00-00.000.log";
    let compressed = format!("{interrupted}.gz");
    let oldest = ["e-2001-01-01T00-00-00.000.log", "e-2002-01-01T00-00-00.000.log.gz"];
    for name in others.iter().chain(&oldest).chain(&[interrupted, &compressed]) {
        fs::write(at(name), name).unwrap();
    }
    fs::write(Backups::new(&at("e.log"), KEEP_ALL).next_path(), "recent").unwrap();
    let backups = || {
        let mut names = names(folder.path());
        names.retain(|name| !others.contains(&name.as_str()));
        names
    };
    clean_up(KEEP_ALL);
    assert_eq!(backups().len(), 5);
    let recent = backups().pop().unwrap() + ".gz";

    clean_up(Rotation { backups_max: Some(2), compress: true, ..KEEP_ALL });
    assert_eq!(backups(), [&*compressed, &*recent]);
    let mut text = String::new();
    let mut decoder = flate2::read::GzDecoder::new(File::open(at(&compressed)).unwrap());
    decoder.read_to_string(&mut text).unwrap();
    assert_eq!(text, interrupted);

    clean_up(Rotation { age_max: Some(Duration::from_hours(24)), ..KEEP_ALL });
    assert_eq!(backups(), [recent]);
    assert!(others.iter().all(|name| at(name).exists()));
}

#[test]
#[cfg(debug_assertions)]
fn cleanup_runs_again_after_a_panic() {
    let folder = Folder::new("cleanup-panic").unwrap();
    for name in ["etcd-2026-01-01T00-00-00.000.log", "etcd-2026-01-02T00-00-00.000.log"] {
        fs::write(folder.path().join(name), "line\n").unwrap();
    }
    let settings = Rotation { backups_max: Some(1), ..KEEP_ALL };
    let backups = Backups::new(&folder.path().join("etcd.log"), settings);
    let job = jobs::Jobs::new(std::sync::Arc::new(env::RealClock::new())).get(CLEANUP_JOB);
    let (rotated, wakeups) = sync_channel(1);
    rotated.send(()).unwrap();
    drop(rotated);

    job.inject_panic();
    run_cleanups(&backups, wakeups, &job);
    assert_eq!(job.status().panics, 1);
    assert_eq!(names(folder.path()), ["etcd-2026-01-02T00-00-00.000.log"]);
}

#[test]
fn each_rotation_wakes_the_idle_cleanup() {
    let folder = Folder::new("cleanup-wakes").unwrap();
    let settings = Rotation { backups_max: Some(1), ..KEEP_ALL };
    let mut file = RotatingFile::open(&folder.path().join("etcd.log"), settings).unwrap();

    // The cleanup at the start can serve only one of these rotations.
    for _ in 0..6 {
        file.write_all(b"full line\n").unwrap();
        harness::poll::until("one backup is left", || names(folder.path()).len() <= 2);
    }
    assert_eq!(names(folder.path()).len(), 2);
}
