//! Refuses an empty data or WAL directory whose path differs from the member's only by stray
//! characters.
//!
//! A shell keeps the carriage returns of an environment file, and a container runtime also its
//! quotes, spaces and comments. The member would create the directory, and serve an empty store.
//!
//! Invariant: a directory that holds a member is never refused, whatever its name.

use std::path::{Path, PathBuf};

use config::Config;
use data_dir::{MemberDir, Paths};
use env::Disk;

use crate::{Error, StartCause};

/// Follows the name in the default data directory.
const DEFAULT_SUFFIX: &str = ".etcd";

/// Fails if a directory is empty, and the one that the setting means is not.
pub fn check(config: &Config, disk: &dyn Disk) -> Result<(), Error> {
    let default = PathBuf::from(format!("{}{DEFAULT_SUFFIX}", config.name));
    let has_member = |dir: &Path| disk.exists(&MemberDir::inside(dir).0).ok();
    if let Some(meant) = find_meant(disk, &config.data_dir, &default, has_member) {
        let setting =
            if config.data_dir == default { "--name or --data-dir" } else { "--data-dir" };
        return Err(refusal(setting, "member", &config.data_dir, &meant));
    }

    let Some(wal_dir) = &config.wal_dir else { return Ok(()) };
    let default = Paths::new(&config.data_dir, None).wal;
    let has_wal = |dir: &Path| {
        // An unreadable directory is no first start either, but shows no WAL.
        let is_readable = disk.list(dir).is_ok();
        let is_empty = startup::is_first_start(disk, &Paths::new(&config.data_dir, Some(dir)));
        (is_readable || is_empty).then_some(!is_empty)
    };
    match find_meant(disk, wal_dir, &default, has_wal) {
        Some(meant) => Err(refusal("--wal-dir", "WAL", wal_dir, &meant)),
        None => Ok(()),
    }
}

fn refusal(setting: &str, content: &str, given: &Path, meant: &Path) -> Error {
    let [given, meant] = [given, meant].map(|path| go_format::quote(&*path.to_string_lossy()));
    StartCause::DataDir.of(format!(
        "{given} holds no {content}, but {meant} does: correct the quotes, white space or comment \
         in {setting}, its variable or its key. To start empty, first move {meant} away"
    ))
}

/// If `given` has no data: a directory with data that differs only by stray characters. `default`
/// is what an empty value means. `has_data` returns `None` if it cannot tell.
fn find_meant(
    disk: &dyn Disk,
    given: &Path,
    default: &Path,
    has_data: impl Fn(&Path) -> Option<bool>,
) -> Option<PathBuf> {
    if has_data(given) != Some(false) {
        return None;
    }

    let mut candidates = Vec::new();
    for text in cleaned(&given.to_string_lossy()) {
        candidates.push(if text.is_empty() { default.to_owned() } else { text.into() });
    }

    // The member may always have run with the stray characters, which an edit has now removed.
    if let (Some(parent), Some(name)) = (given.parent(), given.file_name()) {
        let listed = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        for entry in disk.list(listed).unwrap_or_default() {
            if cleaned(&entry.name).iter().any(|it| name == it.as_str()) {
                candidates.push(parent.join(&entry.name));
            }
        }
    }

    candidates.into_iter().find(|dir| has_data(dir) == Some(true))
}

/// The paths that `text` may mean. Each component is trimmed, since it may come from a variable of
/// its own.
fn cleaned(text: &str) -> Vec<String> {
    let trimmed = |text: &str| {
        Vec::from_iter(text.split('/').map(|part| part.trim_matches(is_stray))).join("/")
    };

    let mut paths = vec![trimmed(text), trimmed(without_comment(text))];
    if let Some(name) = text.strip_suffix(DEFAULT_SUFFIX) {
        paths.push(trimmed(without_comment(name)) + DEFAULT_SUFFIX);
    }
    paths
}

fn without_comment(text: &str) -> &str {
    let mut starts = text.match_indices('#').map(|(start, _)| &text[..start]);
    starts.find(|before| before.ends_with(is_stray)).unwrap_or(text)
}

fn is_stray(character: char) -> bool {
    let is_quote = matches!(character, '"' | '\'' | '\u{2018}'..='\u{201f}');
    let is_invisible = matches!(character, '\u{200b}' | '\u{feff}');
    is_quote || is_invisible || character.is_whitespace() || character.is_control()
}

#[cfg(test)]
mod tests {
    use env::OpenMode;
    use simenv::SimDisk;

    use super::*;

    /// The refusal of `flags`, beside members in `data_dirs` and a WAL in `/wal`.
    fn error(data_dirs: &[&str], flags: &[&str]) -> Option<String> {
        let disk = SimDisk::new();
        for dir in data_dirs {
            disk.create_dir_all(&Paths::new(Path::new(dir), None).snap).unwrap();
        }
        disk.create_dir_all(Path::new("/wal")).unwrap();
        disk.open(Path::new("/wal/0.wal"), OpenMode::Truncate).unwrap();

        let config = config::from_flags(flags.iter().copied()).unwrap();
        check(&config, &disk).err().map(|error| error.to_string())
    }

    #[test]
    fn stray_characters_are_refused_only_beside_the_member() {
        for value in [
            "/o'a/data\r",
            "/o'a/data ",
            " /o'a/data",
            "/o'a/data/\r",
            "/o'a\r/data\r",
            "\"/o'a/data\"",
            "'/o'a/data'\r",
            "\u{201c}/o'a/data\u{201d}",
            "/o'a/data\u{a0}",
            "/o'a/data # fast/disk",
            "\"/o'a/data\"\t#fast",
        ] {
            let flag = format!("--data-dir={value}");
            let refused = error(&["/o'a/data"], &[&flag]).expect(value);
            assert!(refused.contains("holds no member, but \"/o'a/data"), "{refused}");

            assert_eq!(error(&[], &[&flag]), None, "{value:?}");
            assert_eq!(error(&["/o'a/data", value], &[&flag]), None, "{value:?}");
        }
    }

    #[test]
    fn other_names_are_other_directories() {
        for value in ["/data2", "/data#2", "/data 2", "/data/2", "/da ta"] {
            assert_eq!(error(&["/data"], &[&format!("--data-dir={value}")]), None, "{value}");
        }
    }

    #[test]
    fn removal_of_stray_characters_is_refused_too() {
        let refused = error(&["/data\r"], &["--data-dir=/data"]).unwrap();
        assert!(refused.contains(r#"but "/data\r" does"#), "{refused}");
    }

    #[test]
    fn default_directory_is_found_from_a_stray_name_or_an_empty_value() {
        for flag in ["--name=a\r", "--name=\"a\"", "--name=a # first"] {
            assert!(error(&["a.etcd"], &[flag]).expect(flag).contains("--name"));
        }
        assert!(error(&["default.etcd"], &["--data-dir=\"\""]).is_some());
    }

    #[test]
    fn wal_directory_is_checked_likewise() {
        let refused = error(&[], &["--wal-dir=/wal\r"]).unwrap();
        assert!(refused.contains("holds no WAL") && refused.contains("--wal-dir"), "{refused}");

        for flag in ["--wal-dir=/wal", "--wal-dir=/other\r"] {
            assert_eq!(error(&[], &[flag]), None, "{flag}");
        }
    }
}
