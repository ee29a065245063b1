//! A dry run finds the errors of a start, and changes no file.

use env::{OpenMode, RealDisk};
use harness::{Folder, Port};

use super::*;

#[test]
fn dry_disk_refuses_every_change() {
    let folder = Folder::new("dry-disk").unwrap();
    let existing = folder.path().join("existing");
    let new = folder.path().join("new");
    std::fs::write(&existing, "data").unwrap();
    let disk = DryDisk::new(Arc::new(RealDisk));
    let file = disk.open(&existing, OpenMode::Read).unwrap();

    let results = [
        disk.open(&existing, OpenMode::Write).map(drop),
        disk.open(&existing, OpenMode::Truncate).map(drop),
        disk.open(&new, OpenMode::Create).map(drop),
        disk.open(&new, OpenMode::CreateNew).map(drop),
        disk.create_dir_all(&new),
        disk.rename(&existing, &new),
        disk.remove_file(&existing),
        disk.remove_dir_all(folder.path()),
        file.write_at(b"x", 0),
        file.set_len(0),
        file.allocate(10),
    ];
    for (row, result) in results.into_iter().enumerate() {
        assert_eq!(result.map_err(|it| it.kind()), Err(io::ErrorKind::ReadOnlyFilesystem), "{row}");
    }
    assert_eq!(std::fs::read(&existing).unwrap(), b"data");
    assert!(!new.exists());
}

#[test]
fn check_finds_the_missing_files_of_a_proxy_and_of_a_joining_member() {
    let folder = Folder::new("dry-run").unwrap();
    let dir = folder.path().display();
    let port = Port::take().unwrap();
    let join = format!("--join={}", port.url());
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let errors = |flags: &[&str]| {
        let data_dir = format!("--data-dir={dir}/data");
        let config = config::from_flags(flags.iter().copied().chain([&*data_dir])).unwrap();
        check_config(&config, &disk).errors.join("; ")
    };

    assert_eq!(errors(&["--proxy=on", "--peer-auto-tls"]), "");
    assert_eq!(errors(&["--name=a", &join]), "");

    let certificate = format!("--cert-file={dir}/missing");
    let key = format!("--key-file={dir}/missing");
    let password = format!("--join-password-file={dir}/missing");
    let found = [
        errors(&["--proxy=on", &certificate, &key]),
        errors(&["--name=a", &join, "--join-user=root", &password]),
    ];
    assert!(found.iter().all(|error| error.contains("/missing")), "{found:?}");
    assert!(disk.list(folder.path()).unwrap().is_empty());
}
