//! The flags that select a backup's keys, timeline and point.

use backup::layout::Identities;
use backup::store::{Location, Remote};
use backup::{Catalog, Target, newest};
use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag};
use display::shell_word;
use kv_cli::changes::time_of;
use offline::continuous::source::Source;
use offline::error::{IoContext as _, Result};
use offline::progress::check_interrupt;

use crate::flags::{path_flag, path_of};

pub const IDENTITY_FILE: Flag<Bytes> = Flag::new(
    "identity-file",
    "a file with the age private keys of an encrypted backup (oxetcd only)",
);
pub const TIMELINE: Flag<String> = Flag::new(
    "timeline",
    "use only this timeline of the backup; `snapshot list` shows them (oxetcd only)",
);
pub const TO_REVISION: Flag<i64> =
    Flag::new("to-revision", "restore a continuous backup to this revision (oxetcd only)");
pub const TO_TIME: Flag<String> = Flag::new(
    "to-time",
    "restore it to this time: RFC 3339, or a duration ago such as 15m (oxetcd only)",
);
pub const TO_INDEX: Flag<u64> = Flag::new(
    "to-index",
    "restore it to this raft index, as printed by an earlier restore (oxetcd only)",
);

/// The target that the flags name.
pub fn target(arguments: &Arguments) -> Result<Target> {
    let revision = arguments.get(TO_REVISION);
    match (arguments.changed(TO_REVISION), arguments.changed(TO_TIME), arguments.changed(TO_INDEX))
    {
        (false, false, false) => Ok(Target::Newest),
        (true, false, false) if revision > 0 => Ok(Target::Revision(revision)),
        (true, false, false) => Err(Failure::arguments("--to-revision must be at least 1")),
        (false, true, false) => time_of(arguments, TO_TIME).map(Target::Time),
        (false, false, true) => Ok(Target::Index(arguments.get(TO_INDEX))),
        _ => Err(Failure::arguments("set only one of --to-revision, --to-time and --to-index")),
    }
}

/// Opens the backup at a URL, without keys. Sends no request.
pub fn source_at(url: &[u8]) -> Result<Source> {
    let text = str::from_utf8(url).map_err(|_| "it is not UTF-8".to_owned());
    let location = text.and_then(Location::parse).map_err(|reason| {
        Failure::arguments(format!("invalid backup URL: {reason}")).with_hint(hint_for_path(url))
    })?;
    location.check_profile().map_err(|reason| {
        let hint = "`aws configure export-credentials --format env` prints the profile's keys.";
        Failure::arguments(reason).with_hint(Some(hint))
    })?;

    let guard = Box::new(|| check_interrupt().err().map(|it| it.message().to_owned()));
    Ok(Source::over(Box::new(Remote::for_restore(location.clone(), guard)?), location))
}

/// What to do if the argument in place of a URL is an existing path.
fn hint_for_path(argument: &[u8]) -> Option<String> {
    let path = path_of(argument).canonicalize().ok()?;
    Some(if path.is_dir() {
        let url = shell_word(format!("file://{}", path.display()));
        format!("If this directory holds a continuous backup, use {url}.")
    } else {
        format!("To check a snapshot file, run `etcdutl snapshot status {}`.", shell_word(argument))
    })
}

/// The backup at `url`, with the keys of `--identity-file`.
pub fn source(url: &[u8], arguments: &Arguments) -> Result<Source> {
    let source = source_at(url)?;
    let Some(path) = path_flag(arguments, IDENTITY_FILE) else { return Ok(source) };
    Ok(source.with_keys(Identities::read(&path).context("read --identity-file", &path)?))
}

/// The outlines of all timelines, or of the one of `--timeline`.
pub fn catalogs(source: &Source, arguments: &Arguments) -> Result<Vec<Catalog>> {
    source.catalogs(timeline(arguments).as_deref())
}

/// Each restore adds a timeline, and each timeline has a newest point. Keeps only the timeline that an
/// automatic restore would choose, if there is one.
pub fn keep_current(source: &Source, catalogs: &mut Vec<Catalog>) -> Result<()> {
    if catalogs.len() > 1
        && let Ok(Some(current)) = newest::choose(catalogs, source.choice()?.as_ref())
    {
        let current = current.timeline;
        catalogs.retain(|catalog| catalog.timeline == current);
    }
    Ok(())
}

/// The same timelines with all their objects, which show old gaps too.
pub fn complete_catalogs(source: &Source, arguments: &Arguments) -> Result<Vec<Catalog>> {
    let load = |timeline| source.list(|store| Catalog::load(store, timeline));
    source.timelines(timeline(arguments).as_deref())?.into_iter().map(load).collect()
}

fn timeline(arguments: &Arguments) -> Option<String> {
    if arguments.changed(TIMELINE) { Some(arguments.get(TIMELINE)) } else { None }
}
