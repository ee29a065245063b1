//! The backups of a log file: their names, their compression and their removal.
//!
//! A backup of `etcd.log` is `etcd-2026-11-24T02-17-54.123.log`, and ends in `.gz` once it is
//! compressed. Files with other names are never touched.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use telemetry::Rotation;
use time::{Date, OffsetDateTime, PrimitiveDateTime};

use super::copy_access;

const GZIP: &str = ".gz";

/// The backups of one log file.
#[derive(Clone)]
pub(crate) struct Backups {
    pub log: PathBuf,
    pub settings: Rotation,
    /// The parts of a backup's name before and after the time.
    prefix: String,
    extension: String,
}

impl Backups {
    pub fn new(log: &Path, settings: Rotation) -> Self {
        let name = log.file_name().unwrap_or_default().to_string_lossy();
        let (stem, extension) = name.split_at(name.rfind('.').unwrap_or(name.len()));
        let prefix = format!("{stem}-");
        let extension = extension.to_owned();
        Self { log: Path::new(".").join(log), settings, prefix, extension }
    }

    /// An unused path for a backup that is made now.
    pub fn next_path(&self) -> PathBuf {
        let mut time = self.now();
        loop {
            let path = self.path(time, "");
            if !path.exists() && !self.path(time, GZIP).exists() {
                return path;
            }
            time += Duration::from_millis(1);
        }
    }

    /// Removes the backups that are too many or too old, and compresses the rest. Logs failures.
    pub fn clean_up(&self) {
        let Rotation { age_max, backups_max, compress, .. } = self.settings;
        let report = |path: &Path, result: io::Result<()>| {
            if let Err(error) = result {
                tracing::warn!(path = %path.display(), %error, "failed to clean up log backups");
            }
        };

        let backups = match self.list() {
            Ok(backups) => backups,
            Err(error) => return report(&self.log, Err(error)),
        };

        let now = self.now();
        // Oldest first, so that space is freed before compression needs it.
        for (older, (time, paths)) in backups.iter().enumerate() {
            let is_expired = backups_max.is_some_and(|max| backups.len() - older > max)
                || age_max.is_some_and(|max| now - *time > max);
            let plain = self.path(*time, "");
            if is_expired {
                paths.iter().for_each(|path| report(path, fs::remove_file(path)));
            } else if compress && paths.contains(&plain) {
                report(&plain, replace_with_gzip(&plain, &self.path(*time, GZIP)));
            }
        }
    }

    /// Whether a file name is that of a backup.
    pub fn has_name(&self, name: &str) -> bool {
        self.time_of(name).is_some()
    }

    /// The files of each backup. An interrupted compression leaves two.
    fn list(&self) -> io::Result<BTreeMap<PrimitiveDateTime, Vec<PathBuf>>> {
        let mut backups = BTreeMap::<_, Vec<_>>::new();
        for entry in fs::read_dir(self.log.parent().unwrap_or(&self.log))? {
            let entry = entry?;
            if let Some(time) = entry.file_name().to_str().and_then(|name| self.time_of(name))
                && !entry.file_type()?.is_dir()
            {
                backups.entry(time).or_default().push(entry.path());
            }
        }
        Ok(backups)
    }

    /// The time in the zone of the backups' names.
    fn now(&self) -> PrimitiveDateTime {
        let local = self.settings.local_time.then(OffsetDateTime::now_local).and_then(Result::ok);
        let now = local.unwrap_or_else(OffsetDateTime::now_utc);
        PrimitiveDateTime::new(now.date(), now.time())
    }

    fn path(&self, time: PrimitiveDateTime, suffix: &str) -> PathBuf {
        self.log.with_file_name(self.name(time) + suffix)
    }

    fn name(&self, time: PrimitiveDateTime) -> String {
        let Self { prefix, extension, .. } = self;
        let year = time.year();
        let month = u8::from(time.month());
        let day = time.day();
        let (hour, minute, second, milli) = time.as_hms_milli();
        let clock = format!("{hour:02}-{minute:02}-{second:02}.{milli:03}");
        format!("{prefix}{year:04}-{month:02}-{day:02}T{clock}{extension}")
    }

    /// The time in a backup's name; `None` for any other name.
    fn time_of(&self, name: &str) -> Option<PrimitiveDateTime> {
        let mut parts = name.strip_prefix(&self.prefix)?.split(['-', 'T', '.']);
        let year = parts.next()?.parse().ok()?;
        let mut next = || parts.next()?.parse::<u8>().ok();
        let date = Date::from_calendar_date(year, next()?.try_into().ok()?, next()?).ok()?;
        let hour = next()?;
        let minute = next()?;
        let second = next()?;
        let time = date.with_hms_milli(hour, minute, second, parts.next()?.parse().ok()?).ok()?;
        // Formatting the time again rejects other spellings, and checks the extension.
        matches!(name.strip_prefix(&self.name(time))?, "" | GZIP).then_some(time)
    }
}

/// Removes `plain` only after its compressed copy is durable.
fn replace_with_gzip(plain: &Path, compressed: &Path) -> io::Result<()> {
    let mut source = File::open(plain)?;
    let target =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(compressed)?;
    copy_access(&source.metadata()?, &target);
    let mut encoder = GzEncoder::new(target, Compression::default());
    let written = io::copy(&mut source, &mut encoder).and_then(|_| encoder.finish()?.sync_all());
    let removed = fs::remove_file(if written.is_ok() { plain } else { compressed });
    written.and(removed)
}
